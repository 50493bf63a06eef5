//! Reads whole, torn and damaged copies of a backend's file.

use std::{fs, ops::Range};

use api::ids::{RaftIndex, Revision, Term};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tempfile::{NamedTempFile, TempDir};

use super::*;
use crate::{
    Defragmented,
    engine::{
        DATA_NAME, LmdbBackend, LmdbOptions, copy_readable,
        tests::{delete, entries, options, put, revision},
    },
    schema::{key, meta},
};

type State = Vec<Vec<(Vec<u8>, Vec<u8>)>>;

fn state(backend: &dyn Backend) -> State {
    let view = backend.read().unwrap();
    let buckets = Bucket::ALL.into_iter().filter(|bucket| logical::is_counted(*bucket));
    buckets.map(|bucket| entries(&*view, bucket, b"")).collect()
}

/// Returns whether a copy with these bytes is proven, and its rows.
fn read(bytes: &[u8]) -> Result<(bool, State), Error> {
    let copy = NamedTempFile::new().unwrap();
    fs::write(&copy, bytes).unwrap();
    BackendFile::open(copy.path()).map(|file| (file.is_proven, state(&file)))
}

fn puts(revisions: Range<i64>, value: &[u8]) -> impl Iterator<Item = Op> {
    revisions.flat_map(move |main| {
        [put(Bucket::Key, &revision(main), value), put(Bucket::Revision, &revision(main), b"r")]
    })
}

struct Member {
    backend: LmdbBackend,
    dir: TempDir,
}

impl Member {
    /// Returns a backend with rows that are plain, compressed, on overflow pages, in pieces and
    /// under a long key.
    fn new() -> Member {
        let member = Member::open(tempfile::tempdir().unwrap());
        let mut random = StdRng::seed_from_u64(0);
        let noise = Vec::from_iter((0..40_000).map(|_| random.random_range(0..=u8::MAX)));
        let values = [&noise[..], &noise[..9000], &[7; 9000], b"value"];
        let mut ops = Vec::from_iter((1..).zip(values).flat_map(|(at, it)| puts(at..at + 1, it)));
        ops.extend([&b"u"[..], b"u2"].map(|name| put(Bucket::AuthUsers, name, &noise)));
        ops.push(put(Bucket::AuthUsers, &[b'u'; 600], b"long"));
        ops.extend((0..60).map(|lease| put(Bucket::Lease, &[lease], &[0; 100])));
        ops.extend(meta::put_consistent(RaftIndex(1), Term(1)));
        member.backend.commit(&ops).unwrap();
        member
    }

    fn open(dir: TempDir) -> Member {
        let backend = LmdbBackend::open(dir.path(), LmdbOptions { compress: true, ..options() });
        Member { backend: backend.unwrap(), dir }
    }

    fn restart(self) -> Member {
        drop(self.backend);
        Member::open(self.dir)
    }

    fn bytes(&self) -> Vec<u8> {
        fs::read(self.dir.path().join(DATA_NAME)).unwrap()
    }

    /// Leaves the record without its sum, as 0.1.0 writes it.
    fn drop_sum(&self) {
        let file = self.backend.file();
        let dropped = file.write(|txn| {
            let totals = file.totals(txn, 0)?.unwrap();
            file.set_totals(txn, 0, logical::Totals { sum: None, ..totals })
        });
        dropped.unwrap();
    }

    #[track_caller]
    fn assert_copied(&self, is_proven: bool) {
        assert!(read(&self.bytes()).unwrap() == (is_proven, state(&self.backend)));
    }

    /// Makes drawn commits, and returns the file and the rows after each.
    fn work(&self, random: &mut StdRng) -> (Vec<Vec<u8>>, Vec<State>) {
        let mut revisions = 1..5;
        let percent_of_puts = random.random_range(0..100);
        let commit = |index: u8| {
            let mut ops = Vec::from(meta::put_consistent(RaftIndex(index.into()), Term(1)));
            ops.push(put(Bucket::Lease, &[random.random_range(0..60)], &[index; 100]));
            if random.random_range(0..100) < percent_of_puts {
                let value = vec![index; [10, 500, 30_000][random.random_range(0..3)]];
                ops.extend(puts(revisions.end..revisions.end + 1, &value));
                ops.extend(key::delete(Revision { main: revisions.start, sub: 0 }, false));
                revisions = revisions.start + 1..revisions.end + 1;
            }
            self.backend.commit(&ops).unwrap();
            (self.bytes(), state(&self.backend))
        };
        (2..22).map(commit).unzip()
    }
}

/// Returns what a sequential copy sees if commits pass between its reads.
fn splice(files: &[Vec<u8>], random: &mut StdRng) -> Vec<u8> {
    const READ_BYTES: usize = 4096;
    let mut commit = random.random_range(0..files.len());
    let percent = random.random_range(1..30);
    let mut copy = Vec::new();
    while let Some(part) = files[commit].get(copy.len()..copy.len() + READ_BYTES) {
        copy.extend_from_slice(part);
        if random.random_range(0..100) < percent {
            commit = (commit + 1).min(files.len() - 1);
        }
    }
    copy
}

/// Returns how many torn copies had a state that existed, were refused, and had other rows.
fn tear(has_sum: bool) -> [usize; 3] {
    let mut counts = [0; 3];
    for seed in 0..10 {
        let mut random = StdRng::seed_from_u64(seed);
        let member = Member::new();
        if !has_sum {
            member.drop_sum();
        }
        let (files, states) = member.work(&mut random);

        for copy in (0..100).map(|_| splice(&files, &mut random)).filter(|it| !files.contains(it)) {
            match read(&copy) {
                Ok((_, state)) if states.contains(&state) => counts[0] += 1,
                Err(Error::CorruptPages { .. } | Error::MixedCommits) => counts[1] += 1,
                Ok(_) => counts[2] += 1,
                Err(error) => panic!("seed {seed}: {error}"),
            }
        }
    }
    counts
}

#[test]
fn a_torn_copy_has_the_rows_of_one_commit_or_is_refused() {
    let [existed, refused, mixed] = tear(true);
    assert!(existed > 0 && refused > 0 && mixed == 0, "{existed}, {refused}, {mixed}");
}

#[test]
fn without_the_sum_a_torn_copy_can_pass_all_other_checks() {
    let [_, _, mixed] = tear(false);
    assert!(mixed > 0);
}

#[test]
fn the_sum_survives_overwrites_a_defragmentation_a_snapshot_and_a_salvage() {
    let member = Member::new();
    member.assert_copied(true);
    let user = |name: &[u8]| put(Bucket::AuthUsers, name, b"other");
    let ops = [user(b"u"), user(&[b'u'; 600]), delete(Bucket::AuthUsers, b"u2")];
    member.backend.commit(&ops).unwrap();
    member.work(&mut StdRng::seed_from_u64(1));
    member.assert_copied(true);

    while member.backend.defragment(4096).unwrap() != Defragmented::Done {}
    member.assert_copied(true);
    let index = meta::put_consistent(RaftIndex(99), Term(1));
    member.backend.replace(&mut puts(7..900, b"new").chain(index).map(Ok)).unwrap();
    member.assert_copied(true);

    let salvaged = tempfile::tempdir().unwrap();
    drop(member.backend);
    copy_readable(member.dir.path(), salvaged.path()).unwrap();
    Member::open(salvaged).assert_copied(true);
}

#[test]
fn a_file_without_a_sum_is_read_and_gets_one_at_its_next_start() {
    let member = Member::new();
    member.drop_sum();
    member.work(&mut StdRng::seed_from_u64(1));
    member.assert_copied(false);
    member.restart().assert_copied(true);
}

#[test]
fn a_corrupt_row_is_refused_but_leaves_no_wrong_sum_once_it_is_deleted() {
    for (bucket, key) in [(Bucket::Lease, Bytes::from_static(&[3])), (Bucket::Key, revision(4))] {
        let member = Member::new();
        let file = member.backend.file();
        file.write(|txn| file.buckets(0)[bucket as usize].put(txn, &key, b"corrupt")).unwrap();
        drop(file);
        let error = read(&member.bytes()).unwrap_err().to_string();
        assert!(error.contains("fails its checksum"), "{error}");

        member.backend.commit(&[delete(bucket, &key), delete(Bucket::Revision, &key)]).unwrap();
        member.assert_copied(false);
        member.restart().assert_copied(true);
    }
}

#[test]
fn a_damaged_or_truncated_copy_has_the_rows_of_a_commit_or_is_refused() {
    let member = Member::new();
    // Both meta pages then lead to the same rows.
    member.backend.commit(&[]).unwrap();
    let intact = member.bytes();
    let expected = state(&member.backend);

    for page in (0..intact.len()).step_by(4096) {
        let flipped = [0, 10, 12, 14, 16, 40, 4090].map(|at| {
            let mut bytes = intact.clone();
            bytes[page + at] ^= 0x10;
            bytes
        });
        for bytes in flipped.iter().map(Vec::as_slice).chain([&intact[..page]]) {
            match read(bytes) {
                Ok((_, state)) => assert!(state == expected, "page at {page}"),
                Err(error) => assert!(error.is_corruption(), "page at {page}: {error}"),
            }
        }
    }
}

#[test]
fn pages_that_are_reused_after_the_proof_are_not_read() {
    let member = Member::new();
    let file = BackendFile::open(&member.dir.path().join(DATA_NAME)).unwrap();
    for main in 5..15 {
        member.backend.commit(&Vec::from_iter(puts(main..main + 1, b"later"))).unwrap();
    }
    let scanned =
        file.read().unwrap().scan(Bucket::Key, b"", &mut |_, _| ControlFlow::Continue(()));
    let error = scanned.unwrap_err().to_string();
    assert!(error.contains("has changed while the file was read"), "{error}");
}
