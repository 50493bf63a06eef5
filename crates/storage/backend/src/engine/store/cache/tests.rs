//! Counts the bytes that reads take from the disk when the file does not fit into memory.

use std::{fs, ops::ControlFlow, sync::Arc};

use api::ids::Revision;
use rand::{Rng, SeedableRng, rngs::StdRng, seq::SliceRandom};

use super::*;
use crate::{
    Backend, Bucket, Op,
    engine::LmdbOptions,
    schema::key::{self, RevisionKey},
};

/// These sizes are stored in leaves, on overflow pages, and in pieces.
const VALUE_BYTES: [usize; 3] = [1900, 12_000, 42_000];
const ALL_BYTES: usize = 3 * SCANNED_BYTES;

/// Returns a file of which nothing is in memory and whose rows lie in no order, and its revisions.
fn scattered(value_bytes: usize) -> (Arc<DataFile>, Vec<Revision>, tempfile::TempDir) {
    // The usual temporary directory may have no disk.
    let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
    let options = LmdbOptions { compress: false, cache_bytes: Some(0), ..LmdbOptions::default() };
    let file = DataFile::open(dir.path(), options).unwrap();
    let mut random = StdRng::seed_from_u64(1);
    let mut revisions =
        Vec::from_iter((1..).map(|main| Revision { main, sub: 0 }).take(ALL_BYTES / value_bytes));
    revisions.shuffle(&mut random);
    let mut value = vec![0; value_bytes];
    random.fill_bytes(&mut value);
    let value = bytes::Bytes::from(value);
    let put = |revision: &Revision| {
        key::put(&RevisionKey::new(*revision, false).to_bytes(), value.clone())
    };
    file.commit(&Vec::from_iter(revisions.iter().map(put))).unwrap();
    file.map().unwrap().unmap(&(0..file.cache.file_bytes()));
    file.advise_file(0..file.cache.file_bytes(), Advice::DontNeed);
    revisions.shuffle(&mut random);
    // This loads the pages that every transaction needs.
    assert_eq!(file.first_uncached(&mut revisions.iter().copied()), Some(revisions[0]));
    (file, revisions, dir)
}

/// Returns the bytes that `work` reads from the disk, and its faults on pages that it had not
/// requested.
fn cost(work: impl FnOnce()) -> (usize, usize) {
    let counts = || {
        let bytes = vfs::memory::field(&vfs::memory::read, "/proc/thread-self/io", "read_bytes:");
        let stat = fs::read_to_string("/proc/thread-self/stat").unwrap();
        let faults = stat.rsplit(')').next().unwrap().split_whitespace().nth(9).unwrap();
        (bytes.unwrap() as usize, faults.parse::<usize>().unwrap())
    };
    let before = counts();
    work();
    let after = counts();
    (after.0 - before.0, after.1 - before.1)
}

fn cached_bytes(file: &DataFile) -> usize {
    let all = file.cache.file_bytes();
    all - file.map().unwrap().missing(&(0..all)).iter().map(Extent::len).sum::<usize>()
}

/// Runs a check for each size of value. Some hosts evict pages although memory is free, so a check
/// that fails while the kernel evicts is repeated. It must pass within ten attempts.
fn for_sizes(sizes: &[usize], check: fn(usize)) {
    let evicted = || vfs::memory::field(&vfs::memory::read, "/proc/vmstat", "pgsteal_file");
    for &value_bytes in sizes {
        for attempt in 1.. {
            let before = evicted();
            let Err(failure) = std::panic::catch_unwind(|| check(value_bytes)) else { break };
            if attempt == 10 || evicted() == before {
                std::panic::resume_unwind(failure);
            }
        }
    }
}

#[test]
fn a_load_reads_all_pages_of_its_values_and_a_check_reads_none() {
    for_sizes(&VALUE_BYTES, |value_bytes| {
        let (file, revisions, _dir) = scattered(value_bytes);
        let wanted = &revisions[..80];
        let before = cached_bytes(&file);
        assert_eq!(file.load(wanted, Access::Lookup), wanted.len());
        let loaded = cached_bytes(&file);
        assert!(
            loaded - before < wanted.len() * (value_bytes + 3 * file.page_bytes),
            "{value_bytes}"
        );
        assert_eq!(file.first_uncached(&mut wanted.iter().copied()), None);
        let uncached =
            revisions.iter().filter_map(|it| file.first_uncached(&mut [*it].into_iter()));
        assert!(uncached.count() > revisions.len() * 8 / 10);
        for revision in wanted {
            let view = file.read().unwrap();
            assert!(view.get(Bucket::Key, &RevisionKey::new(*revision, false)).unwrap().is_some());
        }
        // LMDB may have looked at its other meta page, and at the leaf after a value's last piece.
        let others = 1 + if value_bytes > thresholds::WHOLE_BYTES_MAX { wanted.len() } else { 0 };
        assert!(cached_bytes(&file) <= loaded + others * file.page_bytes, "{value_bytes}");
        assert!(file.load(&revisions, Access::Lookup) < revisions.len() / 4);
    });
}

#[test]
fn a_scan_reads_ahead_once_and_keeps_only_what_was_in_memory() {
    for_sizes(&VALUE_BYTES, |value_bytes| {
        let (file, revisions, _dir) = scattered(value_bytes);
        let hot = &revisions[..file.load(&revisions[..50], Access::Lookup)];
        let mut rows = 0;
        let before = cached_bytes(&file);
        let mut count = |_: &[u8], _: &[u8]| {
            rows += 1;
            ControlFlow::Continue(())
        };
        let (bytes, faults) =
            cost(|| file.read().unwrap().scan(Bucket::Key, b"", &mut count).unwrap());
        assert_eq!(rows, revisions.len());
        assert!(
            (ALL_BYTES / 2..file.cache.file_bytes() * 5 / 4).contains(&bytes),
            "{value_bytes}: {bytes}"
        );
        assert!(faults < bytes / file.page_bytes / 4, "{value_bytes}: {faults}");
        assert!(cached_bytes(&file) < before + SCANNED_BYTES * 5 / 4, "{value_bytes}");
        assert_eq!(file.first_uncached(&mut hot.iter().copied()), None);
    });
}

#[test]
fn deletions_read_only_their_rows() {
    for_sizes(&[12_000], |value_bytes| {
        let (file, revisions, _dir) = scattered(value_bytes);
        let ops: Vec<Op> =
            revisions[..2000].iter().flat_map(|it| key::delete(*it, false)).collect();
        let (bytes, _) = cost(|| file.commit(&ops).unwrap());
        assert!(bytes < 2000 * 16_000, "{bytes}");
        assert!(cached_bytes(&file) < SCANNED_BYTES * 9 / 8);
    });
}

#[test]
fn a_file_is_trusted_from_the_start_only_if_all_of_it_is_in_memory() {
    for_sizes(&VALUE_BYTES[..1], |value_bytes| {
        let (file, _, dir) = scattered(value_bytes);
        drop(file);
        let start = Instant::now();
        let doubts = |pause: Duration| {
            let file = DataFile::open(dir.path(), LmdbOptions::default()).unwrap();
            (0..SAMPLE)
                .filter(|read| file.cache.is_in_doubt(|| start + pause * u32::from(*read + 1)))
                .count()
        };
        assert_eq!(doubts(Duration::ZERO), SAMPLE.into());
        fs::read(dir.path().join(crate::engine::DATA_NAME)).unwrap();
        assert_eq!(doubts(Duration::ZERO), 1);
        assert_eq!(doubts(ANSWER_LIFETIME), SAMPLE.into(), "rare reads always ask");
    });
}
