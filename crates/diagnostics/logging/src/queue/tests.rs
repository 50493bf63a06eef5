//! Tests of the queue with slow, blocked and failing outputs.

use std::fs::{File, OpenOptions};
use std::io::{BufRead as _, BufReader, PipeReader};
use std::os::fd::OwnedFd;
use std::sync::mpsc;

use super::*;
use crate::line_file::LineFile;

fn pipe() -> (Queue, PipeReader) {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    let file = File::from(OwnedFd::from(writer));
    (Queue::new(Output::File(LineFile::new(file))), reader)
}

fn emit(queue: &Queue, severity: Severity, text: impl std::fmt::Display) {
    queue.push(Entry::new(severity, None, format!("{text}\n")), Format::Json);
}

/// Returns the count in a warning about dropped lines.
fn lost(line: &str) -> Option<u64> {
    let line: serde_json::Value = serde_json::from_str(line).ok()?;
    line["lines"].as_u64()
}

#[test]
fn an_unread_pipe_does_not_block_logging_and_dropped_lines_are_reported_in_order() {
    let (queue, reader) = pipe();
    let pad = "x".repeat(1000);
    let logged = 5_000_u64;
    for number in 0..logged {
        emit(&queue, Severity::Info, format!("{number} {pad}"));
    }
    assert!(queue.0.state().bytes <= BYTES_MAX);
    emit(&queue, Severity::Fatal, "the end");
    let mut lines = BufReader::new(reader).lines().map(|line| line.expect("text"));
    let mut next = 0;
    let missing = loop {
        let line = lines.next().expect("a line");
        if let Some(lines) = lost(&line) {
            break lines;
        }
        assert_eq!(line, format!("{next} {pad}"), "lines keep their order");
        next += 1;
    };
    assert!(next > 500, "{next}");
    assert_eq!(next + missing, logged);
    assert!(lines_lost() >= missing);
    assert_eq!(lines.next().as_deref(), Some("the end"), "a fatal line is never dropped");
    emit(&queue, Severity::Info, "after");
    assert_eq!(lines.next().as_deref(), Some("after"));
}

#[test]
fn dropped_lines_are_reported_without_another_line_being_logged() {
    let (queue, reader) = pipe();
    let line = "x".repeat(10_000);
    let logged = 200;
    (0..logged).for_each(|_| emit(&queue, Severity::Info, &line));
    let lines = BufReader::new(reader).lines().map(|line| line.expect("text"));
    let mut passed = 0;
    let missing = lines.inspect(|_| passed += 1).find_map(|line| lost(&line));
    assert_eq!(missing, Some(logged - (passed - 1)));
}

#[test]
fn waiting_for_a_stuck_output_times_out_only_once() {
    let (queue, reader) = pipe();
    // The first line exceeds the pipe, so no write completes between the two waits.
    emit(&queue, Severity::Info, "x".repeat(200_000));
    (1..100).for_each(|_| emit(&queue, Severity::Info, "x".repeat(1000)));
    queue.wait_written(Instant::now() + Duration::from_millis(20));
    assert!(queue.0.state().bytes > 0);
    // If this waited again, the test would not finish.
    queue.wait_written(Instant::now() + Duration::from_secs(24 * 60 * 60));
    let (sender, report) = mpsc::channel();
    std::thread::spawn(move || sender.send(BufReader::new(reader).lines().count()));
    drop(queue);
    assert_eq!(report.recv(), Ok(100), "queued lines are written once the pipe is read");
}

#[test]
fn a_full_disk_drops_lines_and_the_warning_has_the_error() {
    let full = OpenOptions::new().write(true).open("/dev/full").expect("Linux has it");
    let queue = Queue::new(Output::File(LineFile::new(full)));
    for _ in 0..3 {
        emit(&queue, Severity::Info, "lost");
        queue.wait_written(Instant::now() + Duration::from_secs(60));
    }
    let mut state = queue.0.state();
    assert_eq!((state.lost, state.bytes), (3, 0));
    state.report_lost();
    let report = state.lines.pop_front().expect("a line").text;
    assert_eq!(lost(&report), Some(3));
    assert!(report.ends_with("\"error\":\"no space left on device\"}\n"), "{report}");
}
