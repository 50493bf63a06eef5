//! Compares the hashes that compactions derive with those of all rows.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use api::ids::{LeaseId, Revision};
use backend::{Bucket, Op, mem::MemBackend, schema::key};
use bytes::Bytes;
use mvcc::HashKv;

use super::{Member, Random};
use crate::common::key_range;

fn name(number: usize) -> String {
    format!("{number:05}")
}

/// Writes a transaction that changes neighbouring or scattered keys, some of them twice.
fn write(member: &mut Member, random: &mut Random, keys: usize) {
    let first = random.below(keys);
    let spread = [2, 20, keys][random.below(3)];
    member.write(|txn| {
        for _ in 0..=random.below(6) {
            let number = (first + random.below(spread)) % keys;
            if random.chance(5) {
                let count = if random.chance(40) { keys / 3 } else { 1 };
                let _ = txn.delete_range(&key_range(&name(number), &name(number + count)));
            } else {
                let value = vec![number as u8; random.below(300)];
                let _ = txn.put(name(number).into(), value.into(), LeaseId(0));
            }
        }
    });
}

/// Installs the snapshot of a leader that has written and compacted more.
fn install_snapshot(member: &Member, random: &mut Random, keys: usize) {
    let rows_of = |member: &Member| {
        member.flush();
        let mut rows = Vec::new();
        for bucket in Bucket::ALL {
            let mut add = |key: &[u8], value: &[u8]| {
                let [key, value] = [key, value].map(Bytes::copy_from_slice);
                rows.push(Op::Put { bucket, key, value });
                ControlFlow::Continue(())
            };
            member.backend.read().unwrap().scan(bucket, b"", &mut add).unwrap();
        }
        rows
    };

    let backend = Arc::new(MemBackend::new());
    backend::Backend::commit(&*backend, &rows_of(member)).unwrap();
    let mut leader = Member::open(backend);
    write(&mut leader, random, keys);
    if leader.compact(leader.store.revision()).is_ok() && random.chance(2) {
        leader.settle();
    }

    let rows = rows_of(&leader).into_iter().map(Ok);
    member.store.replace(rows, |ops| member.backend.replace(ops)).unwrap();
}

/// Returns the number of hashes that it has compared.
fn run(seed: u64, keys: usize, batch_limit: usize) -> usize {
    let random = &mut Random::new(seed);
    let mut member = Member::open(Arc::new(MemBackend::new()));
    (0..keys).for_each(|number| member.put(&name(number * 7 % keys), "first"));

    let mut expected = BTreeMap::new();
    let mut compared = 0;
    for _ in 0..40 {
        // A burst exceeds the number of compactions that can wait.
        for _ in 0..if random.chance(30) { 14 } else { 1 } {
            (0..=random.below(5)).for_each(|_| write(&mut member, random, keys));
            let revision = member.store.revision() - random.below(3) as i64;
            member.store.hash_compactions(!random.chance(30));
            if member.compact(revision).is_ok() {
                // Before the compaction has begun, this reads all rows.
                expected.insert(revision, member.store.hash_kv(revision).unwrap());
            }
        }

        member.flush();
        let steps = if random.chance(4) { random.below(8) } else { usize::MAX };
        let is_flushed = !random.chance(5);
        for _ in (0..steps).take_while(|_| !member.step(batch_limit)).filter(|_| is_flushed) {
            member.flush();
        }

        for hash in member.store.compaction_hashes() {
            let Some(expected) = expected.remove(&hash.revision) else { continue };
            assert_eq!(hash, expected, "seed {seed}");
            if random.chance(4) {
                assert_eq!(member.store.hash_kv(hash.revision).unwrap(), expected, "seed {seed}");
            }
            compared += 1;
        }

        match random.below(25) {
            0 => member = Member::open(member.backend.clone()),
            1 => install_snapshot(&member, random, keys),
            _ => {}
        }
    }
    compared
}

#[test]
fn derived_hashes_equal_those_of_all_rows_with_small_spans() {
    let run = |seed| run(seed, [3, 30, 100][seed as usize % 3], 1 + seed as usize % 8);
    assert!((0..24).map(run).sum::<usize>() > 600);
}

#[test]
fn derived_hashes_equal_those_of_all_rows_with_shipped_spans() {
    assert!((0..2).map(|seed| run(seed, 3000, thresholds::COMPACTION_BATCH)).sum::<usize>() > 50);
}

/// Writes a key and compacts. Returns the hash that the compaction has computed.
fn compact(member: &mut Member) -> HashKv {
    member.put("hot", "");
    member.compact(member.store.revision()).unwrap();
    member.settle();
    member.store.compaction_hashes().pop().unwrap()
}

/// Returns an intact member, and one in which an old row has changed since its last compaction.
fn intact_and_altered() -> [Member; 2] {
    let members = [(); 2].map(|()| {
        let mut member = Member::open(Arc::new(MemBackend::new()));
        (0..100).for_each(|number| member.put(&name(number), "old"));
        compact(&mut member);
        member
    });
    let row = key::RevisionKey::new(Revision { main: 20, sub: 0 }, false).to_bytes();
    members[1].backend.commit(&[key::put(&row, "altered".into())]).unwrap();
    members
}

#[test]
fn a_request_for_a_derived_hash_reads_the_rows() {
    let [mut intact, mut altered] = intact_and_altered();
    let hash = compact(&mut intact);
    assert_eq!(compact(&mut altered), hash);

    assert_eq!(intact.store.hash_kv(hash.revision).unwrap(), hash);
    assert_ne!(altered.store.hash_kv(hash.revision).unwrap(), hash);
    assert_ne!(compact(&mut altered), compact(&mut intact));
}

#[test]
fn after_a_late_request_the_next_compaction_reads_the_rows() {
    let [intact, altered] = intact_and_altered().map(|mut member| {
        let hash = compact(&mut member);
        compact(&mut member);
        assert_eq!(member.store.hash_kv(hash.revision).unwrap(), hash);
        compact(&mut member)
    });
    assert_ne!(intact, altered);
}

#[test]
fn every_compaction_can_be_made_to_read_the_rows() {
    let [mut intact, mut altered] = intact_and_altered();
    altered.store.read_all_rows_in_compactions();
    assert_ne!(compact(&mut altered), compact(&mut intact));
}
