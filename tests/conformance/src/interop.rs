//! Tests oxetcd with a real etcd, the real etcdctl, and the clients of other languages.
//!
//! `cargo xtask interop` fetches these programs into `target/peers`. Every check has servers of its
//! own and mostly waits, so the checks of a group run at the same time.

mod clients;
mod ctl;
mod normalise;
mod server;
mod transcripts;
mod upstream;

use std::{
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use cluster::rollback::Programs;

use crate::member::Binary;

/// Requests per second during a rollback. Three unoptimized members must keep up with them on two
/// cores.
const ROLLBACK_RATE: u32 = 150;

/// The pauses of a transcript in its first attempt and in its repetitions.
///
/// A command in the background does not show when it is ready, so a transcript pauses for it. On a
/// busy machine the pause can be too short, or a remaining TTL can differ by a second. A real
/// difference fails every attempt.
const FIRST_PAUSE: Duration = Duration::from_millis(800);
const LONGER_PAUSES: [Duration; 2] = [Duration::from_millis(2500), Duration::from_secs(8)];

/// What a check runs with.
struct Attempt<'a> {
    oxetcd: &'a Binary,
    pause: Duration,
}

/// The part that selects a check, its name, and its function, which returns a line for the report.
type Check = (&'static str, &'static str, fn(&Attempt<'_>) -> Result<String>);

const ROLLBACKS: &[Check] = &[
    ("way-back", "an export of all members", |it| rollback(it, Programs::all_at_once)),
    ("way-back", "a migration and its rollback", |it| {
        rollback(it, |programs| programs.migrate_and_roll_back(ROLLBACK_RATE))
    }),
];

/// Runs the checks of these parts. It stops after the first group in which a check fails.
pub fn run(parts: &[String]) -> Result<()> {
    let groups: [(&[Check], &[Duration]); 4] = [
        (clients::CHECKS, &[]),
        (transcripts::CHECKS, &LONGER_PAUSES),
        (ROLLBACKS, &[]),
        (upstream::CHECKS, &[]),
    ];
    for part in parts {
        let mut checks = groups.iter().flat_map(|(checks, _)| *checks);
        ensure!(checks.any(|(known, ..)| known == part), "unknown part {part:?}");
    }
    let oxetcd = Binary::under_test()?;
    for (checks, repetitions) in groups {
        let wanted = checks.iter().filter(|(part, ..)| parts.iter().any(|wanted| wanted == part));
        run_group(&Vec::from_iter(wanted), &oxetcd, repetitions)?;
    }
    Ok(())
}

/// Runs checks concurrently. Those that fail are then repeated one at a time, with each of `pauses`
/// until they pass. A crash of a server panics, and is not repeated.
fn run_group(checks: &[&Check], oxetcd: &Binary, pauses: &[Duration]) -> Result<()> {
    let first = Attempt { oxetcd, pause: FIRST_PAUSE };
    let passed: Vec<bool> = thread::scope(|scope| {
        let threads = Vec::from_iter(checks.iter().map(|it| scope.spawn(|| passes(it, &first))));
        threads.into_iter().map(|thread| thread.join().expect("a check has panicked")).collect()
    });
    for (check, _) in checks.iter().zip(passed).filter(|(_, has_passed)| !has_passed) {
        let (part, name, _) = check;
        let repeat = |&pause: &Duration| {
            println!("{part}: {name}: repeating it alone, with pauses of {pause:?}");
            passes(check, &Attempt { oxetcd, pause })
        };
        ensure!(pauses.iter().any(repeat), "a check of the part {part} failed: {name}");
    }
    Ok(())
}

/// Runs a check once, and prints its result.
fn passes((part, name, check): &Check, attempt: &Attempt<'_>) -> bool {
    let began = Instant::now();
    let result = check(attempt);
    let seconds = began.elapsed().as_secs();
    match &result {
        Ok(line) => println!("{part}: {name} ({seconds} s): {line}"),
        Err(error) => println!("{part}: {name} ({seconds} s) FAILED: {error:#}"),
    }
    result.is_ok()
}

/// Runs a test of the rollback with the reference etcd.
fn rollback(attempt: &Attempt<'_>, test: fn(&Programs) -> Result<()>) -> Result<String> {
    let programs = Programs { etcd: Binary::reference()?, oxetcd: attempt.oxetcd.clone() };
    test(&programs)?;
    Ok(format!("passed with {}", programs.etcd.describe()))
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this is tests/conformance")
}

/// Returns the path of something that `xtask/src/peers.rs` has fetched.
fn peer(name: &str) -> Result<PathBuf> {
    let path = root().join("target/peers").join(name);
    let advice = || format!("{} is missing: run `cargo xtask interop`", path.display());
    path.metadata().with_context(advice)?;
    Ok(path)
}
