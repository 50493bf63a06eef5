//! Tests that every reader of whole buckets notices missing rows, and only those.

use std::{fs::File, os::unix::fs::FileExt};

use super::{
    sample::{self, PAGE, Places, compaction, version},
    *,
};
use crate::{
    Defragmented,
    engine::{
        layout::{ENTRIES_START, ENTRY, HEADER, OFFSETS_END, u16_at},
        page_size,
    },
    scrub::{self, Position},
};

/// Scrubs in small steps, and calls `between` after each. Returns the number of findings.
pub(super) fn scrub_all(backend: &dyn Backend, mut between: impl FnMut()) -> Result<u64, Error> {
    let mut corrupt = 0;
    let mut next = Some(Position::default());
    while let Some(at) = next {
        let step = scrub::step(backend, &at, 6000)?;
        corrupt += step.corrupt;
        next = step.next;
        between();
    }
    Ok(corrupt)
}

fn defragment(backend: &dyn Backend) -> Result<(), Error> {
    while backend.defragment(8000)? != Defragmented::Done {}
    Ok(())
}

/// Drops the last row of a leaf. If `is_tidy`, it drops the one that was stored last, and leaves a
/// valid page, as a lost write can.
fn hide_row(page: &mut [u8], is_tidy: bool) {
    let end = u16_at(page, OFFSETS_END);
    page[OFFSETS_END..][..2].copy_from_slice(&(end - 2).to_le_bytes());
    if is_tidy {
        let mut offsets =
            Vec::from_iter((HEADER..end.into()).step_by(2).map(|at| u16_at(page, at)));
        offsets.retain(|offset| *offset != u16_at(page, ENTRIES_START));
        let start = offsets.iter().copied().min().unwrap_or(PAGE as u16);
        let bytes = Vec::from_iter([start].into_iter().chain(offsets).flat_map(u16::to_le_bytes));
        page[ENTRIES_START..][..bytes.len()].copy_from_slice(&bytes);
    }
}

#[test]
fn a_row_that_vanishes_from_any_leaf_fails_snapshots_scrubs_and_defragmentations() {
    let dir = tempfile::tempdir().unwrap();
    let intact = sample::create(dir.path());
    let file = File::options().write(true).open(dir.path().join(DATA_NAME)).unwrap();
    let leaves = Places::of(&intact).leaves.into_iter().filter(|(name, _)| name.ends_with('\''));

    for ((name, at), is_tidy) in leaves.flat_map(|leaf| [(leaf.clone(), false), (leaf, true)]) {
        let case = format!("{name} at {at}, tidy: {is_tidy}");
        let backend = LmdbBackend::open(dir.path(), options()).unwrap();
        let mut page = intact[at..][..PAGE].to_vec();
        hide_row(&mut page, is_tidy);
        file.write_all_at(&page, at as u64).unwrap();

        assert!(defragment(&backend).is_err_and(|it| it.is_corruption()), "{case}");
        assert!(!backend.take_corrupt_rows().is_empty(), "{case}");
        assert!(scrub_all(&backend, || {}).unwrap() > 0, "{case}");

        let tx = backend.read().unwrap();
        let visit = &mut |_: &[u8], _: &[u8]| ControlFlow::Continue(());
        let read = match &name[..] {
            "revision'" => tx.scan_revisions(Bucket::Revision, 0, visit),
            "checkpoint'" => tx.scan(Bucket::Checkpoint, b"", visit),
            _ => DbSnapshot::plan_with_v2(&*tx).map(drop),
        };
        assert!(read.is_err_and(|it| it.is_corruption()), "{case}");
        file.write_all_at(&intact[at..][..PAGE], at as u64).unwrap();
    }
}

#[test]
fn an_offset_that_leads_into_an_outdated_copy_of_its_page_fails_reads() {
    // The first leaf has the records of all trees.
    for (tree, key) in [("", "meta"), ("meta", "row")] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(DATA_NAME);
        page_size::create(&path, PAGE).unwrap();
        let backend = LmdbBackend::open(dir.path(), options()).unwrap();
        let [old, new] = [b"old", b"new"].map(|value| {
            backend.commit(&[put(Bucket::Meta, b"row", value)]).unwrap();
            fs::read(&path).unwrap()
        });

        let leaf = |file| Places::of(file).leaves.iter().rfind(|it| it.0 == tree).unwrap().1;
        let page = &new[leaf(&new)..][..PAGE];
        let has_key =
            |at: &usize| page[usize::from(u16_at(page, *at)) + ENTRY..].starts_with(key.as_bytes());
        let at = (HEADER..).step_by(2).find(has_key).unwrap();
        let beyond = u16_at(page, at) + u16::try_from(new.len() - leaf(&new)).unwrap();

        let file = File::options().write(true).open(&path).unwrap();
        file.write_all_at(&old[leaf(&old)..][..PAGE], new.len() as u64).unwrap();
        file.write_all_at(&beyond.to_le_bytes(), (leaf(&new) + at) as u64).unwrap();

        let tx = backend.read().unwrap();
        let found = tx.get(Bucket::Meta, b"row");
        assert!(found.as_ref().is_err_and(|it| it.is_corruption()), "{key}: {found:?}");
        let scanned = tx.scan(Bucket::Meta, b"", &mut |_, _| ControlFlow::Continue(()));
        assert!(scanned.is_err_and(|it| it.is_corruption()), "{key}");
    }
}

#[test]
fn a_revision_that_one_bucket_lacks_fails_a_start_and_a_scrub() {
    for bucket in [Bucket::Key, Bucket::Revision] {
        for main in [1, 30, 54] {
            let dir = tempfile::tempdir().unwrap();
            sample::create(dir.path());
            let backend = LmdbBackend::open(dir.path(), options()).unwrap();
            backend.commit(&[delete(bucket, &revision(main))]).unwrap();
            assert!(scrub_all(&backend, || {}).unwrap() > 0);

            // A start with a checkpoint reads only the newest rows.
            for from in [0, 53] {
                let tx = backend.read().unwrap();
                let read = tx
                    .scan_revisions(Bucket::Revision, from, &mut |_, _| ControlFlow::Continue(()));
                assert!(matches!(read, Err(Error::CorruptRow(row)) if row.bucket == bucket));
            }
        }
    }
}

#[test]
fn a_scrub_finds_nothing_during_writes_compactions_and_defragmentations() {
    let dir = tempfile::tempdir().unwrap();
    sample::create(dir.path());
    let backend = LmdbBackend::open(dir.path(), options()).unwrap();
    let write = || {
        for main in 55..255 {
            let lease = put(Bucket::Lease, &[main as u8 % 40; 8], &vec![1; main as usize * 9]);
            let ops = [&version(main, 900)[..], &compaction(main * 7 % 250), &[lease]].concat();
            backend.commit(&ops).unwrap();
        }
    };

    std::thread::scope(|scope| {
        let writer = scope.spawn(write);
        while !writer.is_finished() {
            let found = scrub_all(&backend, || _ = backend.defragment(20_000).unwrap());
            assert_eq!(found.unwrap(), 0);
        }
    });
    assert_eq!(backend.take_corrupt_rows(), []);
}
