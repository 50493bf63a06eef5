//! Tests a server log that is not being read. The member keeps serving, later reports how many
//! lines it has lost, and still stops on SIGTERM.

use std::{
    fs::File,
    io::{BufRead as _, BufReader},
    path::Path,
    time::{Duration, Instant},
};

use anyhow::Result;
use conformance::{PATIENCE, member::Member, plain::ask};
use rustix::fs::{CWD, Mode, mkfifoat};

/// The test's log lines with keys of this size overflow both the pipe and the log queue.
const KEY_BYTES: usize = 20_000;

/// Creates a named pipe and keeps it open, so that the member can open it although nothing reads
/// from it.
fn pipe(path: &Path) -> File {
    mkfifoat(CWD, path, Mode::RUSR | Mode::WUSR).expect("the pipe is created");
    File::options().read(true).write(true).open(path).expect("a pipe")
}

#[tokio::test]
async fn a_member_serves_while_its_log_is_not_read() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("log");
    let unread = pipe(&path);
    let outputs = format!("--log-outputs={}", path.display());
    // Every put causes a warning that contains its key.
    let (mut member, mut client) =
        Member::with_client(&[&outputs, "--warning-apply-duration=1ns"]).await;
    for number in 0..120 {
        client.put(format!("{number}{}", "x".repeat(KEY_BYTES)), "value").await?;
    }
    let lost: u64 = member.metric("oxetcd_log_lines_lost_total").await?;
    assert!(lost > 0);
    assert_eq!(ask(&member, "GET /health", &[], "").await?.status, 200);

    let reader = BufReader::new(unread.try_clone()?);
    let missing = std::thread::spawn(move || {
        let lines = reader.lines().map(|line| line.expect("text"));
        lines
            .map(|line| serde_json::from_str::<serde_json::Value>(&line).expect("whole lines"))
            .filter_map(|line| line["lines"].as_u64())
            // Lines are lost in several gaps if the writer stalls before the pipe is full.
            .scan(0, |sum, lines| {
                *sum += lines;
                Some(*sum)
            })
            .find(|sum| *sum >= lost)
    });
    let deadline = Instant::now() + PATIENCE;
    while !missing.is_finished() {
        assert!(Instant::now() < deadline, "the log does not report all {lost} lost lines");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(missing.join().expect("the log is valid JSON").is_some());

    // A full pipe must not block the shutdown.
    for number in 0..120 {
        client.put(format!("{number}{}", "y".repeat(KEY_BYTES)), "value").await?;
    }
    member.terminate().await
}
