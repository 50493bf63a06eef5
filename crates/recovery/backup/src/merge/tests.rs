//! Merges are bounded, and copy each byte once.

use api::ids::{RaftIndex, Term};

use super::*;

fn segment(at: u64, time_ms: u64) -> Segment {
    let first = RaftIndex(at);
    let last = RaftIndex(at);
    Segment { first, last, term: Term(1), crc: 0, revision: 1, time_ms }
}

/// Does all merges that are due, and returns the bytes that they copied.
fn merge_all(chain: &mut Vec<(Segment, u64)>, policy: &Policy) -> u64 {
    let mut copied = 0;
    while let Some(run) = choose(chain, policy) {
        let (parts, sizes): (Vec<Segment>, Vec<u64>) = chain[run.clone()].iter().copied().unzip();
        let bytes: u64 = sizes.iter().sum();
        assert!(parts.len() <= policy.count && bytes < 2 * policy.full_bytes);
        copied += bytes;
        chain.splice(run, [(name(&parts).unwrap(), bytes)]);
    }
    copied
}

#[test]
fn each_byte_is_merged_once_at_any_rate() {
    let policy = Policy::default();
    for (every_ms, bytes) in [(10_000, 1_000), (10_000, 4 << 20), (500, 1 << 20), (900_000, 100)] {
        let mut chain = Vec::new();
        let mut copied = 0;
        for at in 1..=1000 {
            chain.push((segment(at, at * every_ms), bytes));
            copied += merge_all(&mut chain, &policy);
        }
        assert!((bytes * 800..=bytes * 1000).contains(&copied), "{every_ms} {bytes}: {copied}");
    }
}

#[test]
fn a_backlog_is_merged_in_bounded_steps_whatever_the_clock_shows() {
    for time_ms in [|at| at * 500, |_| 0, |at| u64::MAX - at] {
        let mut chain: Vec<_> = (1..=5000).map(|at| (segment(at, time_ms(at)), 100)).collect();
        merge_all(&mut chain, &Policy::default());
        assert!(chain.len() <= 513, "{}", chain.len());
    }
}

#[test]
fn a_merge_never_crosses_a_gap() {
    let chain = [1, 2, 3, 5, 6].map(|at| (segment(at, at), 1));
    assert_eq!(choose(&chain, &Policy::default()), Some(1..3));
}
