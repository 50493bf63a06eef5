//! Flips each bit of every header in a small file, zeroes each block, and reads everything.
//!
//! It runs a seeded sample, or all cases with `OXETCD_FULL_SWEEP=1`. A child process runs them,
//! because a corrupt page can end it, and is started again after such a case.

use std::{
    collections::BTreeMap, env, fs::File, os::unix::fs::FileExt, path::Path, process::Command,
};

use rand::{SeedableRng, rngs::StdRng, seq::SliceRandom};

use super::{
    missing::scrub_all,
    sample::{self, PAGE, Places},
    *,
};
use crate::engine::layout::{HEADER, KIND, PAGE_BYTES, TRANSACTION};

const SAMPLE_CASES: usize = 500;
/// The variables that give a child its directory and the number of its first case.
const DIR: &str = "OXETCD_SWEEP_DIR";
const FIRST: &str = "OXETCD_SWEEP_FIRST";
/// The start of the line on which a child prints an outcome.
const OUTCOME: &str = "outcome: ";
/// A case that takes longer than this hangs.
const CASE_SECONDS: u32 = 120;

#[derive(Clone, Copy, Debug, PartialEq)]
enum When {
    BeforeStart,
    WhileOpen,
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    Flip { at: usize, bit: u8 },
    Zero { at: usize },
}

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

fn cases(file: &[u8]) -> Vec<Damage> {
    let bytes = Places::of(file).headers.into_iter().flatten();
    let mut cases =
        Vec::from_iter(bytes.flat_map(|at| (0..8).map(move |bit| Damage::Flip { at, bit })));
    if env::var("OXETCD_FULL_SWEEP").as_deref() != Ok("1") {
        cases = cases.partial_shuffle(&mut StdRng::seed_from_u64(1), SAMPLE_CASES).0.to_vec();
    }
    cases.extend((0..file.len()).step_by(PAGE).map(|at| Damage::Zero { at }));
    cases
}

/// Whether damage from this byte on may make one meta page unrecognizable.
fn loses_meta_page(at: usize) -> bool {
    at < 2 * PAGE
        && [0..1, KIND..KIND + 2, HEADER..HEADER + 8].iter().any(|it| it.contains(&(at % PAGE)))
}

/// Repairs a meta page as a start with a complete WAL does.
fn repair_meta(dir: &Path) -> Result<(), Error> {
    LostMeta::find(dir)?.map_or(Ok(()), |lost| lost.check().and_then(|_| lost.repair()))
}

/// What the reads of one case have returned. Each must be right by itself, or fail.
#[derive(Default)]
struct Reads {
    has_failed: bool,
    is_wrong: bool,
    /// Whether a lookup has not found its row.
    has_missed: bool,
}

impl Reads {
    fn judge(&mut self, is_right: Result<bool, Error>) {
        self.has_failed |= is_right.is_err();
        self.is_wrong |= matches!(is_right, Ok(false));
    }

    fn of(backend: &dyn Backend, expected: &[Rows]) -> Reads {
        let mut reads = Reads::default();
        for (bucket, rows) in Bucket::ALL.into_iter().zip(expected) {
            reads.judge(scan(backend, bucket, usize::MAX).map(|found| found == *rows));
            if rows.len() > 10 {
                reads.judge(scan(backend, bucket, 10).map(|found| found == *rows));
            }
        }
        reads
    }

    fn look_up(&mut self, backend: &dyn Backend, expected: &[Rows]) {
        for (bucket, rows) in Bucket::ALL.into_iter().zip(expected) {
            let Ok(tx) = backend.read() else { return self.has_failed = true };
            for (key, value) in rows {
                match tx.get(bucket, key).transpose() {
                    Some(found) => self.judge(found.map(|found| *found == **value)),
                    None => self.has_missed = true,
                }
            }
        }
    }
}

/// Reads a bucket with one transaction for every `step` rows.
fn scan(backend: &dyn Backend, bucket: Bucket, step: usize) -> Result<Rows, Error> {
    let mut rows = Rows::new();
    loop {
        let from = rows.last().map_or(Vec::new(), |(key, _)| [key, &[0][..]].concat());
        let mut left = step;
        let visit = &mut |key: &[u8], value: &[u8]| {
            rows.push((key.to_vec(), value.to_vec()));
            left -= 1;
            if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        match (bucket, step) {
            (Bucket::Revision, usize::MAX) => backend.read()?.scan_revisions(bucket, 0, visit)?,
            _ => backend.read()?.scan(bucket, &from, visit)?,
        }
        if left > 0 {
            return Ok(rows);
        }
    }
}

/// The state of a child process.
struct Child {
    when: When,
    places: Places,
    expected: Vec<Rows>,
    /// The rows before the last commit.
    previous: Vec<Rows>,
}

impl Child {
    fn run(when: When, dir: &Path, first: usize) {
        let _explained = explain_signals(dir, "rebuild it");
        let intact = fs::read(dir.join("intact")).unwrap();
        let file = File::create(dir.join(DATA_NAME)).unwrap();
        file.write_all_at(&intact, 0).unwrap();
        let open =
            || LmdbBackend::open(dir, LmdbOptions { cache_bytes: Some(1 << 30), ..options() });

        let backend = open().unwrap();
        let expected =
            Bucket::ALL.map(|bucket| scan(&backend, bucket, usize::MAX).unwrap()).to_vec();
        let mut previous = expected.clone();
        previous[Bucket::Meta as usize].retain(|(key, _)| key != b"last");
        let child = Child { when, places: Places::of(&intact), expected, previous };
        let running = (when == When::WhileOpen).then_some(backend);

        for damage in cases(&intact).into_iter().skip(first) {
            // SAFETY: The call has no preconditions. Its signal ends the process.
            unsafe { libc::alarm(CASE_SECONDS) };
            let (at, bytes) = match damage {
                Damage::Flip { at, bit } => (at, vec![intact[at] ^ 1 << bit]),
                Damage::Zero { at } => (at, vec![0; PAGE]),
            };
            file.write_all_at(&bytes, at as u64).unwrap();

            let outcome = match &running {
                Some(backend) => child.read(backend, at),
                None => match repair_meta(dir).and_then(|()| open()) {
                    Ok(backend) => child.read(&backend, at),
                    Err(_) if loses_meta_page(at) => "FAULT: refused despite the other meta page",
                    Err(_) => "refused",
                },
            };
            println!("\n{OUTCOME}{outcome}");
            file.set_len(intact.len() as u64).unwrap();
            file.write_all_at(&intact, 0).unwrap();
        }
    }

    fn read(&self, backend: &dyn Backend, at: usize) -> &'static str {
        let mut reads = Reads::of(backend, &self.expected);
        let is_reported = !matches!(scrub_all(backend, || {}), Ok(0));
        // A lookup cannot find a row whose key has changed. A member knows from its index which
        // revisions exist, and scans all other buckets at its start.
        let has_other_key = reads.has_failed && self.places.key_lengths.contains(&at);
        reads.look_up(backend, &self.expected);
        reads.is_wrong |= reads.has_missed && !has_other_key;

        // The other meta page is used if one is invalid, or has a wrong number of its transaction.
        // It has the state of a crash before the last commit, which the WAL brings up to date.
        let is_previous = || {
            let reads = Reads::of(backend, &self.previous);
            let is_page_size =
                (HEADER + PAGE_BYTES..HEADER + PAGE_BYTES + 4).contains(&(at % PAGE));
            at < 2 * PAGE
                && (loses_meta_page(at) || is_page_size || at % PAGE >= HEADER + TRANSACTION)
                && !reads.is_wrong
                && !reads.has_failed
        };
        // Only a start or a scrub can tell a valid page from the one that was meant.
        let is_pointer = self.places.pointers.iter().any(|pointer| pointer.contains(&at));
        match (reads.is_wrong, self.when) {
            (true, When::BeforeStart) if is_previous() => "the previous commit",
            (true, When::WhileOpen) if is_pointer && is_reported => "another page until the scrub",
            (true, _) => "FAULT: wrong data",
            _ if reads.has_failed && !is_reported => "FAULT: the scrub misses what fails a read",
            _ if reads.has_missed => "a scan fails, and a lookup misses the changed key",
            _ if reads.has_failed => "a read fails",
            _ if is_reported => "right data, and the scrub reports it",
            _ => "right data",
        }
    }
}

/// Runs the cases from `first` on in a child, and returns their outcomes until it ends.
fn run_child(test: &str, dir: &Path, first: usize) -> Vec<String> {
    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--exact", &format!("engine::tests::sweep::{test}"), "--nocapture"]);
    let output =
        child.env(DIR, dir).env(FIRST, first.to_string()).current_dir(dir).output().unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));

    let printed = stdout.lines().filter_map(|line| line.strip_prefix(OUTCOME));
    let mut outcomes = Vec::from_iter(printed.map(str::to_owned));
    if stderr.contains("; rebuild it") {
        outcomes.push("exit with a message".to_owned());
    } else if !output.status.success() {
        outcomes.push(format!("FAULT: {}: {stderr}", output.status));
    }
    assert!(!outcomes.is_empty(), "{stdout}");
    outcomes
}

fn sweep(test: &str, when: When) {
    if let (Ok(dir), Ok(first)) = (env::var(DIR), env::var(FIRST)) {
        return Child::run(when, Path::new(&dir), first.parse().unwrap());
    }

    // Each start syncs the file, which costs nothing in memory.
    let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let intact = sample::create(dir.path());
    fs::write(dir.path().join("intact"), &intact).unwrap();
    let cases = cases(&intact);
    let mut outcomes = Vec::new();
    while outcomes.len() < cases.len() {
        outcomes.extend(run_child(test, dir.path(), outcomes.len()));
    }

    let mut counts = BTreeMap::new();
    for (damage, outcome) in cases.iter().zip(&outcomes) {
        *counts.entry(outcome.as_str()).or_insert(0) += 1;
        if outcome.starts_with("FAULT") {
            println!("{when:?}, {damage:?}: {outcome}");
        }
    }
    println!("{when:?}, {} cases: {counts:#?}", cases.len());
    assert!(!counts.keys().any(|outcome| outcome.starts_with("FAULT")));
    assert!(counts.contains_key("right data") && counts.contains_key("a read fails"));
}

#[test]
fn corruption_before_a_start_is_never_silent() {
    sweep("corruption_before_a_start_is_never_silent", When::BeforeStart);
}

#[test]
fn corruption_of_an_open_file_is_never_silent() {
    sweep("corruption_of_an_open_file_is_never_silent", When::WhileOpen);
}
