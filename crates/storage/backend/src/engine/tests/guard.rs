//! Tests that no write enters a corrupt page, and that the other pages can be copied.

use std::{collections::BTreeMap, fs::File, os::unix::fs::FileExt, path::Path};

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    missing::scrub_all,
    sample::{self, PAGE, Places, compaction, version},
    *,
};
use crate::{
    Defragmented,
    engine::{layout::*, page_size},
    scrub::{self, Row},
};

/// Each start syncs the file, which costs nothing in memory.
fn directory() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

fn zero(dir: &Path, page: usize) {
    let file = File::options().write(true).open(dir.join(DATA_NAME)).unwrap();
    file.write_all_at(&[0; PAGE], page as u64).unwrap();
}

fn leaves(file: &[u8], name: &str) -> Vec<usize> {
    let all = Places::of(file).leaves.into_iter();
    all.filter(|(tree, _)| tree == name).map(|(_, at)| at).collect()
}

#[test]
fn no_commit_enters_a_corrupt_leaf_or_rebalances_with_it() {
    // Long keys give a small tree four levels, and its branches few children.
    let key = |number: usize| [&number.to_be_bytes()[..], &[7; 450]].concat();
    let dir = directory();
    let path = dir.path().join(DATA_NAME);
    page_size::create(&path, PAGE).unwrap();
    let row = |number| put(Bucket::Key, &key(number), &vec![1; number % 5 * 100]);
    let backend = LmdbBackend::open(dir.path(), options()).unwrap();
    backend.commit(&Vec::from_iter((0..600).map(row))).unwrap();
    drop(backend);
    let intact = fs::read(&path).unwrap();
    let leaves = leaves(&intact, "key");

    let mut rng = StdRng::seed_from_u64(1);
    let mut outcomes = BTreeMap::new();
    for &leaf in &leaves {
        fs::write(&path, &intact).unwrap();
        let backend = LmdbBackend::open(dir.path(), options()).unwrap();
        zero(dir.path(), leaf);
        let first = leaf + usize::from(u16_at(&intact, leaf + HEADER)) + ENTRY;
        let first = usize::from_be_bytes(*intact[first..].first_chunk().unwrap());
        for op in [delete(Bucket::Key, &key(first)), row(first)] {
            assert!(backend.commit(&[op]).is_err_and(|it| it.is_corruption()));
        }

        for _ in 0..30 {
            let from = (first + rng.random_range(0..160)).saturating_sub(100);
            let share = [0.5, 0.9, 1.0][rng.random_range(0..3)];
            let numbers = (from..from + rng.random_range(1..60)).filter(|_| rng.random_bool(share));
            let ops = Vec::from_iter(numbers.map(|number| delete(Bucket::Key, &key(number))));
            let is_safe = backend.check_commit(&ops).is_ok();
            match backend.commit(&ops) {
                Ok(()) => assert!(is_safe),
                Err(error) => assert!(!is_safe && error.is_corruption(), "{error}"),
            }
            *outcomes.entry(is_safe).or_insert(0) += 1;
        }

        // With the page back in its place, nothing is missing.
        drop(backend);
        let file = File::options().write(true).open(&path).unwrap();
        file.write_all_at(&intact[leaf..][..PAGE], leaf as u64).unwrap();
        check_pages(dir.path(), &mut |what| panic!("{what}")).unwrap();
    }
    assert!(outcomes.values().all(|count| *count > 500) && outcomes.len() == 2, "{outcomes:?}");
}

#[test]
fn a_commit_fails_at_a_corrupt_page_of_any_tree_or_value() {
    let dir = directory();
    let intact = sample::create(dir.path());
    let mut ops = Vec::from_iter((1..55).flat_map(compaction));
    ops.extend((0..12).map(|id| delete(Bucket::Lease, &[id; 8])));
    ops.extend(Bucket::ALL[2..].iter().map(|bucket| put(*bucket, b"a", b"second")));
    ops.push(delete(Bucket::AuthUsers, &[b'n'; 600]));

    let places = Places::of(&intact);
    let leaves = places.leaves.iter().filter(|(name, _)| name.ends_with('\'')).map(|it| it.1);
    let headers = places.headers.iter().map(|header| header.start).filter(|at| at % PAGE == 0);
    for page in leaves.chain(headers.filter(|at| u16_at(&intact, at + KIND) == OVERFLOW)) {
        fs::write(dir.path().join(DATA_NAME), &intact).unwrap();
        let backend = LmdbBackend::open(dir.path(), options()).unwrap();
        zero(dir.path(), page);
        assert!(backend.commit(&ops).is_err_and(|it| it.is_corruption()), "{page}");
        assert!(!backend.take_corrupt_rows().is_empty());
    }
}

#[test]
fn no_commit_uses_a_free_list_that_a_scrub_has_rejected() {
    let dir = directory();
    let intact = sample::create(dir.path());
    let backend = LmdbBackend::open(dir.path(), options()).unwrap();
    zero(dir.path(), leaves(&intact, "")[0]);
    assert!(scrub_all(&backend, || {}).unwrap() > 0);
    assert!(backend.commit(&version(60, 10)).is_err_and(|it| it.is_corruption()));
}

#[test]
fn a_snapshot_replaces_contents_with_a_corrupt_leaf() {
    let dir = directory();
    let intact = sample::create(dir.path());
    for leaf in leaves(&intact, "key'") {
        fs::write(dir.path().join(DATA_NAME), &intact).unwrap();
        zero(dir.path(), leaf);
        let open = || LmdbBackend::open(dir.path(), options()).unwrap();
        open().replace(&mut version(70, 10).into_iter().map(Ok)).unwrap();

        let backend = open();
        assert_eq!(entries(&*backend.read().unwrap(), Bucket::Key, b"").len(), 1);
        assert_eq!(scrub_all(&backend, || {}).unwrap(), 0);
        while backend.defragment(1 << 20).unwrap() != Defragmented::Done {}
        backend.replace(&mut version(71, 10).into_iter().map(Ok)).unwrap();
        drop(backend);
        check_pages(dir.path(), &mut |what| panic!("{what}")).unwrap();
    }
}

#[test]
fn a_corrupt_outline_of_former_contents_only_asks_for_a_defragmentation() {
    let dir = directory();
    let intact = sample::create(dir.path());
    let open = || LmdbBackend::open(dir.path(), options()).unwrap();
    let backend = open();
    zero(dir.path(), leaves(&intact, "lease'")[0]);
    backend.replace(&mut version(70, 10).into_iter().map(Ok)).unwrap();
    assert!(backend.size().unwrap().has_corrupt_spare);
    drop(backend);

    let backend = open();
    assert!(backend.size().unwrap().has_corrupt_spare);
    assert_eq!(scrub_all(&backend, || {}).unwrap(), 0);
    while backend.defragment(1 << 20).unwrap() != Defragmented::Done {}
    assert!(!backend.size().unwrap().has_corrupt_spare);
    backend.replace(&mut version(71, 10).into_iter().map(Ok)).unwrap();
}

#[test]
fn both_meta_pages_lead_to_the_contents_of_a_snapshot() {
    for page in [0, PAGE] {
        let dir = directory();
        sample::create(dir.path());
        let open = || LmdbBackend::open(dir.path(), options()).unwrap();
        open().replace(&mut version(70, 10).into_iter().map(Ok)).unwrap();
        zero(dir.path(), page);
        LostMeta::find(dir.path()).unwrap().unwrap().repair().unwrap();
        assert_eq!(entries(&*open().read().unwrap(), Bucket::Key, b"").len(), 1);
    }
}

#[test]
fn a_copy_has_a_corrupt_row_for_each_one_of_a_lost_leaf() {
    let dir = directory();
    let intact = sample::create(dir.path());
    let [keys, records] = ["key'", "revision'"].map(|name| leaves(&intact, name));
    let of_keys = keys.iter().map(|leaf| (Bucket::Key, *leaf));
    for (bucket, leaf) in of_keys.chain(records.iter().map(|leaf| (Bucket::Revision, *leaf))) {
        fs::write(dir.path().join(DATA_NAME), &intact).unwrap();
        zero(dir.path(), leaf);
        let copy = directory();
        page_size::create(&copy.path().join(DATA_NAME), PAGE).unwrap();
        copy_readable(dir.path(), copy.path()).unwrap();
        check_pages(copy.path(), &mut |what| panic!("{what}")).unwrap();

        let backend = LmdbBackend::open(copy.path(), options()).unwrap();
        let mut counts = [0, 0];
        let mut count = |row: Row<'_>| counts[usize::from(matches!(row, Row::Corrupt(_)))] += 1;
        scrub::scan(&*backend.read().unwrap(), bucket, &mut count).unwrap();
        let lost = (usize::from(u16_at(&intact, leaf + OFFSETS_END)) - HEADER) / 2;
        assert_eq!(counts, [51 - lost, lost]);

        // Only this revision is in pieces.
        let has_head = backend.read().unwrap().get(Bucket::Key, &revision(51)).is_ok();
        let file = fs::read(copy.path().join(DATA_NAME)).unwrap();
        assert_eq!(!leaves(&file, "pieces'").is_empty(), has_head);
    }

    // Without both rows of a revision, its key is unknown.
    zero(dir.path(), *keys.last().unwrap());
    assert!(copy_readable(dir.path(), directory().path()).is_err_and(|it| it.is_corruption()));
}
