//! Sizes by prefix, compared with a full count of the rows.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use api::{kv::RawKeyValue, prefix};
use backend::{Bucket, mem::MemBackend};
use bytes::Bytes;
use mvcc::{Size, SizeStep};

use crate::common::Member;

const TENANTS: &[u8] = b"/t/*/";

fn track(member: &Member, literal: &str, table_bytes: usize) {
    member.store.track_sizes([TENANTS.into(), literal.to_owned().into()], table_bytes);
}

/// Finishes all background work, and returns the exact size of each tenant.
fn settle(member: &Member) -> BTreeMap<Bytes, Size> {
    member.settle();
    while member.store.count_sizes(500).unwrap() != SizeStep::Done {}
    member.check_invariants();

    let mut sizes = BTreeMap::<Bytes, Size>::new();
    let mut add = |stored: &[u8], value: &[u8]| {
        let key = RawKeyValue(Bytes::copy_from_slice(value)).decode().unwrap().key;
        let size = sizes.entry(key.slice_ref(prefix::group(&key))).or_default();
        size.bytes += (16 + stored.len() + value.len()) as u64;
        size.versions += 1;
        ControlFlow::Continue(())
    };
    member.backend.read().unwrap().scan(Bucket::Key, b"", &mut add).unwrap();
    sizes
}

#[test]
fn sizes_equal_a_full_count_however_counting_and_compaction_interleave() {
    for seed in 1..=40_u64 {
        let mut state = seed;
        let mut below = |bound: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % bound
        };
        let mut member = Member::open(Arc::new(MemBackend::new()));
        // In every other run, the tables have memory for only three tenants.
        let table_bytes = if seed % 2 == 0 { 1 << 20 } else { 260 };
        for _ in 0..600 {
            let key = format!("/t/{}/{}", below(6), below(5));
            match below(100) {
                0..40 => member.put(&key, &"v".repeat(below(300) as usize)),
                40..48 => member.delete(&key, &format!("/t/{}", below(6))),
                48..52 => drop(member.compact(member.store.revision() - below(10) as i64)),
                52..66 => drop(member.step(1 + below(4) as usize)),
                66..78 => member.flush(),
                78..95 => drop(member.store.count_sizes(1 + below(12) as usize).unwrap()),
                95..98 => track(&member, &format!("/t/{}/", below(2)), table_bytes),
                98 => drop(member.store.refine_sizes()),
                _ if below(3) == 0 => member = Member::open(member.backend.clone()),
                _ => {}
            }
        }
        track(&member, "/t/0/", table_bytes);
        let exact = settle(&member);
        let sizes = member.store.sizes();
        let first = exact.get(&b"/t/0/"[..]).copied().unwrap_or_default();
        assert_eq!(sizes.of(b"/t/0/", b"/t/0/"), first, "seed {seed}");
        for listing in [sizes.groups(usize::MAX), sizes.matches(TENANTS, usize::MAX)] {
            assert!(
                listing.rows.iter().all(|(prefix, size)| exact[prefix] == *size),
                "seed {seed}"
            );
            let listed: u64 = listing.rows.iter().map(|(_, size)| size.bytes).sum();
            let total: u64 = exact.values().map(|size| size.bytes).sum();
            assert_eq!(listed + listing.others.bytes, total, "seed {seed}");
            assert!(seed % 2 == 1 || listing.others == Size::default(), "seed {seed}");
        }
    }
}

#[test]
fn a_large_prefix_is_found_among_more_small_ones_than_fit_in_memory() {
    let mut member = Member::open(Arc::new(MemBackend::new()));
    track(&member, "/x/", 4096);
    for number in 0..2000 {
        member.put(&format!("/t/{number}/key"), "small");
        if number > 1000 && number % 50 == 0 {
            member.put("/t/large/key", &"v".repeat(100));
        }
    }
    let exact = settle(&member);
    let coarse = member.store.sizes().groups(usize::MAX);
    assert!(coarse.rows.len() < 50 && coarse.rows.iter().all(|row| row.0 != "/t/large/"));
    // Tenants without a row of their own share one size, and so one limit.
    let shared = member.store.sizes().matches(TENANTS, 0).others;
    assert_eq!(member.store.sizes().of(TENANTS, b"/t/large/"), shared);
    assert!(member.store.refine_sizes());
    settle(&member);
    let expected = [(Bytes::from("/t/large/"), exact[&b"/t/large/"[..]])];
    assert_eq!(member.store.sizes().groups(1).rows, expected);
    assert_eq!(member.store.sizes().matches(TENANTS, 1).rows, expected);
    assert!(!member.store.refine_sizes());
}

#[test]
fn deleted_keys_next_to_live_ones_count_as_entries_until_they_are_compacted() {
    let mut member = Member::open(Arc::new(MemBackend::new()));
    for number in 0..3000 {
        member.put(&format!("{number:04}"), "");
    }
    member.delete("1000", "2000");
    let entries = |member: &Member| {
        [("0", "\0"), ("0500", "2001"), ("1500", ""), ("2", "1"), ("4", "\0")]
            .map(|(key, end)| member.store.entries_in(&crate::common::key_range(key, end)))
    };
    let skipped = 3 * (thresholds::INDEX_CHUNK_KEYS_MAX - 1);
    assert_eq!(entries(&member), [3000 - skipped, 1501 - skipped, 1, 0, 0]);
    member.put("0000", "");
    member.compact(member.store.revision()).unwrap();
    member.settle();
    assert_eq!(entries(&member), [2000, 501, 0, 0, 0]);
}
