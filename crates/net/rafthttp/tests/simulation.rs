//! Runs the shipped transport, with its shipped timeouts and limits, on a simulated network under
//! seeded faults. See `docs/internals/transport-simulation.md`.

mod cluster;
mod faults;
mod host;
mod ledger;
mod scenario;
mod socket;
mod traffic;
mod world;

use std::{collections::BTreeMap, ops::Range};

/// Selects one seed (`17`), whose trace is printed, or a range of seeds (`100..200`).
const SEEDS: &str = "OXETCD_TRANSPORT_SEEDS";
const DEFAULT_SEEDS: Range<u64> = 0..24;
/// The events that the default seeds must reach, so that the checks have something to check.
const REQUIRED_EVENTS: [&str; 18] = [
    "crash",
    "cut while reading",
    "cut while writing",
    "disk error",
    "inbox full",
    "link stalled",
    "partition",
    "peer removed",
    "peer updated",
    "post served",
    "queue full by bytes",
    "queue full by count",
    "snapshot arrived but failed",
    "snapshot discarded",
    "snapshot failed",
    "snapshot succeeded",
    "socket stalled",
    "stream requested",
];

fn parse_seeds(text: &str) -> Option<Range<u64>> {
    let seeds = match text.split_once("..") {
        Some((start, end)) => start.parse().ok()?..end.parse().ok()?,
        None => text.parse().ok().and_then(|seed: u64| Some(seed..seed.checked_add(1)?))?,
    };
    (!seeds.is_empty()).then_some(seeds)
}

#[test]
fn the_transport_keeps_its_guarantees_under_faults() {
    let seeds = std::env::var(SEEDS).map_or(DEFAULT_SEEDS, |text| {
        parse_seeds(&text).unwrap_or_else(|| panic!("invalid {SEEDS} {text:?}: expected N or A..B"))
    });
    let is_single = seeds.end - seeds.start == 1;
    let mut counts = BTreeMap::<&str, u64>::new();
    for seed in seeds.clone() {
        let (trace, result) = scenario::run(seed);
        if is_single {
            trace.iter().for_each(|event| println!("{event}"));
        }
        if let Err(violation) = result {
            panic!("seed {seed}: {violation}\nset {SEEDS}={seed} to print its trace");
        }
        trace.iter().for_each(|event| *counts.entry(event.kind).or_default() += 1);
    }
    println!("{counts:#?}");
    if seeds == DEFAULT_SEEDS {
        let missing = REQUIRED_EVENTS.into_iter().filter(|kind| !counts.contains_key(kind));
        assert_eq!(missing.collect::<Vec<_>>(), [""; 0], "no default seed reached these events");
    }
}

#[test]
fn a_seed_always_gives_the_same_trace() {
    let seeds = std::env::var(SEEDS).ok().and_then(|text| parse_seeds(&text));
    for seed in seeds.unwrap_or(0..4) {
        // Two threads have different random states in tokio, and interleave their task IDs.
        let other = std::thread::spawn(move || scenario::run(seed).0);
        let first = scenario::run(seed).0;
        let second = other.join().unwrap();
        for (first, second) in first.iter().zip(&second) {
            assert_eq!(first, second, "seed {seed}");
        }
        assert_eq!(first.len(), second.len(), "seed {seed}");
    }
}
