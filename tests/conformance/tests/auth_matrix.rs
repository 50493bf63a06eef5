//! Calls every method with different credentials, and compares the results with those of a real
//! etcd.
//!
//! `transcripts/auth_matrix.txt` has the results of etcd 3.7.1. To record it, run
//! `OXETCD_BIN=/path/to/etcd-3.7 UPDATE=1 cargo test -p conformance auth_matrix::`.

use std::{collections::BTreeMap, path::PathBuf};

use anyhow::{Context, Result};
use conformance::{
    authentication::matrix::{self, CALLERS, Matrix},
    member::{Binary, Member},
};

/// Makes password hashes cheap.
const ARGUMENTS: [&str; 1] = ["--bcrypt-cost=4"];

fn transcript() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("transcripts/auth_matrix.txt")
}

#[tokio::test]
async fn every_call_is_authorized_as_in_etcd_3_7() -> Result<()> {
    let member = Member::under_test(&ARGUMENTS).await;
    let found = matrix::text(&matrix::run(&member).await?);
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(transcript(), &found)?;
    }
    let expected = std::fs::read_to_string(transcript()).context("read the transcript")?;
    let differing = differences(&expected, &found);
    assert!(differing.is_empty(), "etcd 3.7.1 (-) and this (+):\n{}", differing.join("\n"));
    Ok(())
}

fn differences(expected: &str, found: &str) -> Vec<String> {
    let calls = |text: &str| -> BTreeMap<String, String> {
        let mut calls = BTreeMap::new();
        let mut call = String::new();
        for line in text.lines() {
            if line.starts_with(' ') {
                *calls.entry(call.clone()).or_insert_with(String::new) += line;
            } else {
                call = line.to_owned();
            }
        }
        calls
    };
    let expected = calls(expected);
    let found = calls(found);
    let all: std::collections::BTreeSet<_> = expected.keys().chain(found.keys()).collect();
    all.into_iter()
        .filter(|call| expected.get(*call) != found.get(*call))
        .map(|call| format!("{call}\n  -{:?}\n  +{:?}", expected.get(call), found.get(call)))
        .collect()
}

/// The calls, by prefix, for which older releases intentionally differ, each with the first release
/// that no longer does, and the reason.
const OF_OLDER: &[(&str, (u32, u32), &str)] = &[
    ("Auth/AuthStatus", (3, 7), "root's alone before 3.7, everyone's since"),
    ("KV/RangeStream", (3, 7), "came with 3.7"),
    ("Maintenance/Defragment", (3, 6), "3.5 shows errors inside the server, with no code"),
    ("Maintenance/Hash", (3, 6), "the same, also for HashKV"),
    ("Maintenance/Snapshot", (3, 6), "the same"),
    ("Maintenance/Status", (3, 6), "root's alone in 3.5, any user's in 3.6"),
    ("Watch/Watch from work on", (3, 7), "GHSA-xg4h-6gfc-h4m8: 3.5.30 lets an open end pass"),
];

#[tokio::test]
#[ignore = "needs etcd"]
async fn only_known_responses_differ_from_etcd() -> Result<()> {
    let reference = Member::start(&Binary::reference()?, &ARGUMENTS).await?;
    let theirs = matrix::run(&reference).await?;
    let member = Member::under_test(&ARGUMENTS).await;
    let ours = matrix::run(&member).await?;
    let release = reference.binary.release();
    let excused = OF_OLDER.iter().filter(|(_, fixed, _)| release < *fixed);
    let unknown: Vec<_> = differing_cells(&ours, &theirs)
        .into_iter()
        .filter(|(call, _)| !excused.clone().any(|(known, ..)| call.starts_with(known)))
        .map(|(call, text)| format!("{call}: {text}"))
        .collect();
    assert!(unknown.is_empty(), "{}", unknown.join("\n"));
    Ok(())
}

fn differing_cells(ours: &Matrix, theirs: &Matrix) -> Vec<(String, String)> {
    let mut cells = Vec::new();
    for (call, responses) in ours {
        for (at, caller) in CALLERS.iter().enumerate() {
            let ours = &responses[at];
            let theirs = &theirs[call][at];
            if ours != theirs {
                cells.push((call.clone(), format!("{caller}: {ours:?}, etcd: {theirs:?}")));
            }
        }
    }
    cells
}
