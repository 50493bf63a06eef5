//! Compares estimates with real copies.

use rand::{Rng, SeedableRng, rngs::SmallRng};

use crate::{
    Backend, Bucket, Defragmented, Op,
    engine::{DATA_NAME, LmdbBackend, LmdbOptions, limits::LARGE_PAGE_BYTES, page_size},
};

/// Writes rows, deletes a random half, and defragments, from each page size to each. `shape` gets a
/// row's number and a random number, and returns how many random bytes and zeros its value has.
fn check(rows: usize, shape: fn(usize, usize) -> (usize, usize)) {
    let mut random = SmallRng::seed_from_u64(1);
    let mut puts = Vec::new();
    let mut deletes = Vec::new();
    for number in 0..rows {
        let (noise, zeros) = shape(number, random.next_u32() as usize);
        let mut value = vec![0; noise + zeros];
        random.fill_bytes(&mut value[..noise]);
        let key = || number.to_be_bytes().to_vec().into();
        puts.push(Op::Put { bucket: Bucket::Key, key: key(), value: value.into() });
        if random.next_u32().is_multiple_of(2) {
            deletes.push(Op::Delete { bucket: Bucket::Key, key: key() });
        }
    }

    for page_bytes in [thresholds::PAGE_BYTES, LARGE_PAGE_BYTES] {
        for large_pages_from in [u64::MAX, 0] {
            let dir = tempfile::tempdir().unwrap();
            page_size::create(&dir.path().join(DATA_NAME), page_bytes).unwrap();
            let options =
                LmdbOptions { large_pages_from, cache_bytes: Some(1 << 30), ..Default::default() };
            let backend = LmdbBackend::open(dir.path(), options).unwrap();
            backend.commit(&puts).unwrap();
            backend.commit(&deletes).unwrap();
            compare(&backend);
        }
    }
}

fn compare(backend: &LmdbBackend) {
    let old = backend.size().unwrap();
    let estimate = backend.estimate_copy().unwrap();
    while backend.defragment(32 << 20).unwrap() != Defragmented::Done {}
    let new = backend.size().unwrap();

    assert_eq!(estimate.page_bytes, new.page_bytes);
    // Every file has a few pages for its own records.
    let tolerance = new.allocated / 20 + 10 * new.page_bytes as u64;
    for bytes in [estimate.bytes, backend.estimate_copy().unwrap().bytes] {
        assert!(bytes.abs_diff(new.allocated) <= tolerance, "{bytes}: {old:?} became {new:?}");
    }
}

#[test]
fn short_values_are_estimated() {
    check(20_000, |_, random| (random % 500, 0));
}

#[test]
fn encrypted_values_are_estimated() {
    check(3000, |_, random| (2000 + random % 4000, 0));
}

#[test]
fn compressed_values_are_estimated() {
    check(3000, |_, random| (500 + random % 3000, 4000));
}

#[test]
fn values_just_above_half_a_page_are_estimated() {
    check(1000, |number, _| ([2100, 8300][number % 2], 0));
}

#[test]
fn values_in_pieces_are_estimated() {
    check(150, |_, random| (17_000 + random % 80_000, 0));
}

#[test]
fn a_run_of_long_values_among_short_ones_is_estimated() {
    check(8000, |number, _| (if number / 200 == 7 { 16_000 } else { 900 }, 0));
}
