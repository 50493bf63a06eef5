//! Compares the cost of a compaction next to few and to many keys that do not change.

use std::sync::Arc;

use backend::engine::{LmdbBackend, LmdbOptions};

use super::{
    Member, NO_RING,
    cost::{Cost, Counted, measure},
};

const KEYS: usize = 2000;
const CHANGES: usize = KEYS / 100;

/// Overwrites keys and compacts. Returns the compaction's number of steps and its cost.
fn compact_after(member: &mut Member, keys: impl Iterator<Item = usize>) -> (usize, Cost) {
    keys.for_each(|number| member.put(&format!("/pods/{number:05}"), "value"));
    member.compact(member.store.revision()).unwrap();
    member.flush();
    let measured = measure(|| (1..).find(|_| member.step(thresholds::COMPACTION_BATCH)).unwrap());
    member.flush();
    measured
}

#[test]
fn a_compaction_costs_no_more_next_to_ten_times_the_keys() {
    let [few, many] = [KEYS, 10 * KEYS].map(|keys| {
        let dir = tempfile::tempdir().unwrap();
        let backend = Counted(LmdbBackend::open(dir.path(), LmdbOptions::default()).unwrap());
        let member = &mut Member::open_with(Arc::new(backend), NO_RING);
        let (_, first) = compact_after(member, 0..keys);
        assert!(first.retained <= 2 * keys as i64, "{first:?} for {keys} keys");

        let neighbours = compact_after(member, 0..CHANGES);
        let scattered = compact_after(member, (50..keys).step_by(keys / CHANGES));
        [neighbours, scattered]
    });

    // A walk of the whole index would take more steps.
    for ((few_steps, few), (many_steps, many)) in few.into_iter().zip(many) {
        assert!(many_steps <= 2 * few_steps, "{many_steps} steps instead of {few_steps}");
        assert!(many.rows <= 2 * few.rows, "{many:?} instead of {few:?}");
        assert!(many.rows <= 20 * CHANGES as i64, "{many:?}");
    }
}
