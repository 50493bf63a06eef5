//! Lines before outputs that take them late, or not at all.

use std::fs::{File, OpenOptions};
use std::io::{BufRead as _, BufReader, PipeReader};
use std::os::fd::OwnedFd;
use std::sync::mpsc;

use super::*;
use crate::line_file::LineFile;

/// A queue before a pipe.
fn pipe() -> (Queue, PipeReader) {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    let file = File::from(OwnedFd::from(writer));
    (Queue::new(Output::File(LineFile::new(file))), reader)
}

fn say(queue: &Queue, severity: Severity, text: impl std::fmt::Display) {
    queue.push(Entry::new(severity, None, format!("{text}\n")), Format::Json);
}

/// The number in a line that tells of lost ones.
fn lost(line: &str) -> Option<u64> {
    let line: serde_json::Value = serde_json::from_str(line).ok()?;
    line["lines"].as_u64()
}

#[test]
fn a_pipe_that_nobody_reads_stops_nobody_and_what_it_lost_is_told_in_its_place() {
    let (queue, reader) = pipe();
    let pad = "x".repeat(1000);
    let said = 5_000_u64;
    for number in 0..said {
        say(&queue, Severity::Info, format!("{number} {pad}"));
    }
    assert!(queue.0.state().bytes <= BYTES_MAX);
    say(&queue, Severity::Fatal, "the end");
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
    assert_eq!(next + missing, said);
    assert!(lines_lost() >= missing);
    assert_eq!(lines.next().as_deref(), Some("the end"), "last words always fit");
    say(&queue, Severity::Info, "after");
    assert_eq!(lines.next().as_deref(), Some("after"));
}

#[test]
fn lost_lines_are_told_of_without_a_further_line() {
    let (queue, reader) = pipe();
    let line = "x".repeat(10_000);
    let said = 200;
    (0..said).for_each(|_| say(&queue, Severity::Info, &line));
    let lines = BufReader::new(reader).lines().map(|line| line.expect("text"));
    let mut passed = 0;
    let missing = lines.inspect(|_| passed += 1).find_map(|line| lost(&line));
    assert_eq!(missing, Some(said - (passed - 1)));
}

#[test]
fn waiting_for_a_stuck_output_has_an_end_and_is_not_repeated() {
    let (queue, reader) = pipe();
    // The first line exceeds the pipe, so no write completes between the two waits.
    say(&queue, Severity::Info, "x".repeat(200_000));
    (1..100).for_each(|_| say(&queue, Severity::Info, "x".repeat(1000)));
    queue.wait_written(Instant::now() + Duration::from_millis(20));
    assert!(queue.0.state().bytes > 0);
    // A day would not pass in a test.
    queue.wait_written(Instant::now() + Duration::from_secs(24 * 60 * 60));
    let (tell, told) = mpsc::channel();
    std::thread::spawn(move || tell.send(BufReader::new(reader).lines().count()));
    drop(queue);
    assert_eq!(told.recv(), Ok(100), "what waited is written once somebody reads");
}

#[test]
fn a_full_disk_loses_lines_and_the_next_one_tells_why() {
    let full = OpenOptions::new().write(true).open("/dev/full").expect("Linux has it");
    let queue = Queue::new(Output::File(LineFile::new(full)));
    for _ in 0..3 {
        say(&queue, Severity::Info, "lost");
        queue.wait_written(Instant::now() + Duration::from_secs(60));
    }
    let mut state = queue.0.state();
    assert_eq!((state.lost, state.bytes), (3, 0));
    state.tell_of_lost();
    let told = state.lines.pop_front().expect("a line").text;
    assert_eq!(lost(&told), Some(3));
    assert!(told.ends_with("\"error\":\"no space left on device\"}\n"), "{told}");
}
