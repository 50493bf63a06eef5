//! Tests the choice of the page size, and conversions at the shipped thresholds.

use rand::{Rng, SeedableRng, rngs::SmallRng};

use super::*;
use crate::{
    Backend, Bucket, Defragmented, Op,
    engine::{DATA_NAME, LmdbBackend, LmdbOptions, check_pages},
    hash_all,
};

fn small() -> usize {
    rustix::param::page_size().min(PAGE_BYTES_MAX)
}

fn large() -> usize {
    LARGE_PAGE_BYTES.max(small())
}

fn put(number: u64, bytes: usize) -> Op {
    let mut value = vec![0; bytes];
    SmallRng::seed_from_u64(number).fill_bytes(&mut value);
    Op::Put { bucket: Bucket::Key, key: number.to_be_bytes().to_vec().into(), value: value.into() }
}

fn delete(number: u64) -> Op {
    Op::Delete { bucket: Bucket::Key, key: number.to_be_bytes().to_vec().into() }
}

/// Defragments, checks that the rows are unchanged, and returns the new page size.
fn convert(backend: &LmdbBackend) -> usize {
    let hash = || hash_all(&*backend.read().unwrap()).unwrap();
    let before = hash();
    let old = backend.size().unwrap();
    while backend.defragment(8 << 20).unwrap() != Defragmented::Done {}

    let new = backend.size().unwrap();
    assert_eq!((hash(), new.logical), (before, old.logical));
    assert_eq!(old.needs_other_pages, new.page_bytes != old.page_bytes);
    assert!(!new.needs_other_pages);
    new.page_bytes
}

#[test]
fn pages_are_large_only_in_a_large_backend_that_fits_into_memory() {
    let from_both = |mib: u64, memory_mib: u64| {
        let size = Size { logical: mib << 20, in_use: mib << 19, ..Size::default() };
        let large_from = LmdbOptions::default().large_pages_from;
        [small(), large()]
            .map(|page_bytes| wanted(Size { page_bytes, ..size }, memory_mib << 20, large_from))
    };
    assert_eq!(from_both(31, 1000), [small(), small()]);
    assert_eq!(from_both(63, 1000), [small(), large()]);
    assert_eq!(from_both(64, 1000), [large(), large()]);
    assert_eq!(from_both(64, 200), [small(), large()]);
    assert_eq!(from_both(502, 1000), [small(), large()]);
    assert_eq!(from_both(1502, 1000), [small(), small()]);
}

#[test]
fn a_conversion_needs_space_for_its_copy_whatever_the_pages_in_use() {
    let plan = |converted_mib: u64| {
        let size = Size { in_use: 900 << 20, free: 1 << 30, page_bytes: 4096, ..Size::default() };
        let estimate = |page_bytes| Ok(if page_bytes == 4096 { 400 } else { converted_mib } << 20);
        let copy = plan_copy(size, LARGE_PAGE_BYTES, estimate).unwrap();
        (copy.bytes >> 20, copy.page_bytes)
    };
    assert_eq!([600, 700].map(plan), [(600, LARGE_PAGE_BYTES), (400, 4096)]);
}

#[test]
fn a_defragmentation_converts_a_backend_that_has_grown_or_shrunk() {
    let dir = tempfile::tempdir().unwrap();
    let options = LmdbOptions { cache_bytes: Some(1 << 30), ..LmdbOptions::default() };
    let backend = LmdbBackend::open(dir.path(), options).unwrap();
    let row = |number| put(number, [100, 3000, 12_000, 17_000, 320_000][number as usize % 5]);
    backend.commit(&Vec::from_iter((0..1000).map(row))).unwrap();
    assert_eq!(convert(&backend), large());

    backend.commit(&Vec::from_iter((1000..1010).map(row))).unwrap();
    backend.commit(&Vec::from_iter((10..1000).map(delete))).unwrap();
    drop(backend);
    check_pages(dir.path(), &mut |fault| panic!("{fault}")).unwrap();
    assert_eq!(convert(&LmdbBackend::open(dir.path(), options).unwrap()), small());
}

#[test]
fn values_in_pieces_fill_large_pages() {
    for bytes in [17_000, 33_000, 100_000] {
        let dir = tempfile::tempdir().unwrap();
        create(&dir.path().join(DATA_NAME), LARGE_PAGE_BYTES).unwrap();
        let backend = LmdbBackend::open(dir.path(), LmdbOptions::default()).unwrap();
        backend.commit(&Vec::from_iter((0..100).map(|number| put(number, bytes)))).unwrap();
        let size = backend.size().unwrap();
        assert!(size.in_use < size.logical * 13 / 10, "{bytes}: {size:?}");
    }
}
