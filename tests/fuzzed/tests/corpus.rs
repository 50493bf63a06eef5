//! Runs the fuzz targets without libFuzzer: on the saved corpus, and on seeded random inputs.

use std::{collections::BTreeMap, env, fs, path::Path};

use fuzzed::{TARGETS, backup_listing, backup_segment, certificate, checkpoint};
use rand::{Rng, SeedableRng, rngs::SmallRng};

/// A run of random inputs stops after this many failures.
const FAILURES_MAX: usize = 20;

#[test]
fn every_kept_input_passes() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
    for &(name, target) in TARGETS {
        let entries = fs::read_dir(corpus.join(name)).expect("a directory of inputs");
        let mut paths: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
        paths.sort();
        assert!(paths.len() >= 5, "{name}: {} inputs", paths.len());
        for path in &paths {
            let input = fs::read(path).expect("an input");
            let outcome = std::panic::catch_unwind(|| target(&input));
            assert!(outcome.is_ok(), "{} fails", path.display());
        }
        target(b"");
        println!("{name}: {} inputs", paths.len());
    }
}

#[test]
fn each_target_has_a_binary_and_a_corpus() {
    let fuzz = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz");
    let names = |directory: &str| {
        let entries = fs::read_dir(fuzz.join(directory)).expect("a directory");
        let entries = entries.map(|entry| entry.expect("an entry").path());
        let stem = |path: std::path::PathBuf| {
            path.file_stem().expect("a name").to_string_lossy().into_owned()
        };
        let mut names: Vec<String> = entries.map(stem).collect();
        names.sort();
        names
    };
    let targets: Vec<&str> = TARGETS.iter().map(|(name, _)| *name).collect();
    assert_eq!(names("fuzz_targets"), targets);
    assert_eq!(names("corpus"), targets);
    // A binary that is only this call compiles whenever `TARGETS` does, so it needs no build here.
    let manifest = fs::read_to_string(fuzz.join("Cargo.toml")).expect("the manifest");
    for name in targets {
        let path = format!("fuzz_targets/{name}.rs");
        let expected = format!(
            "//! See `tests/fuzzed/src/{name}.rs`.\n\n#![no_main]\n\n\
             libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzzed::{name}::run(input));\n"
        );
        assert_eq!(fs::read_to_string(fuzz.join(&path)).expect("a binary's source"), expected);
        assert!(manifest.contains(&format!("name = \"{name}\"\npath = \"{path}\"")), "{name}");
    }
}

/// Runs a structure-aware target on `runs` seeded random inputs, times `FUZZ_SCALE`. They must
/// reach each of its outcomes. With `UPDATE=1`, the first input of each outcome is saved in the
/// corpus.
fn run_random_inputs(name: &str, target: fn(&[u8]) -> &'static str, outcomes: &[&str], runs: u64) {
    let number = |name| env::var(name).map_or(1, |text| text.parse::<u64>().expect("a number"));
    let mut random = SmallRng::seed_from_u64(number("PROPTEST_RNG_SEED"));
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus").join(name);
    let mut reached = BTreeMap::new();
    let mut failed = Vec::new();
    for run in 0..runs * number("FUZZ_SCALE") {
        let mut input = vec![0; 600];
        random.fill_bytes(&mut input);
        let Ok(outcome) = std::panic::catch_unwind(|| target(&input)) else {
            let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{run}"));
            fs::write(&path, &input).expect("the input is saved");
            failed.push(path);
            if failed.len() < FAILURES_MAX { continue } else { break }
        };
        if !reached.contains_key(outcome) && env::var_os("UPDATE").is_some() {
            fs::create_dir_all(&corpus).expect("a directory of inputs");
            fs::write(corpus.join(outcome), &input).expect("the input is saved");
        }
        *reached.entry(outcome).or_insert(0) += 1;
    }
    println!("{name}: {reached:?}");
    assert!(failed.is_empty(), "these inputs fail: {failed:#?}");
    assert_eq!(reached.into_keys().collect::<Vec<_>>(), outcomes);
}

#[test]
fn random_backup_listings_pass() {
    run_random_inputs("backup_listing", backup_listing::outcome, backup_listing::OUTCOMES, 2000);
}

#[test]
fn random_backup_segments_pass() {
    run_random_inputs("backup_segment", backup_segment::outcome, backup_segment::OUTCOMES, 2000);
}

#[test]
fn random_certificates_pass() {
    run_random_inputs("certificate", certificate::outcome, certificate::OUTCOMES, 200);
}

#[test]
fn random_checkpoints_pass() {
    run_random_inputs("checkpoint", checkpoint::outcome, checkpoint::OUTCOMES, 1000);
}
