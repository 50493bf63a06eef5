//! Runs the same drawn requests on a young and on an old store, and compares what they allocate,
//! read and visit. Background work on the old store must stay within fixed bounds.

mod compaction;
mod cost;

use std::{collections::BTreeMap, sync::Arc};

use api::ids::LeaseId;
use backend::engine::{LmdbBackend, LmdbOptions};
use mvcc::{
    CheckpointDir, CheckpointRules, CheckpointStep, Checkpointer, Meter, Origin, RangeQuery,
    RecentLimits, SizeStep, SortOrder,
};
use tempfile::TempDir;

use self::cost::{Counted, measure};
use super::{Member, Random};
use crate::common::key_range;

const YOUNG: usize = 2000;
/// More versions than one round of a compaction removes.
const OLD: usize = 140_000;
/// Without the ring, committed values are read from the backend and take no memory.
const NO_RING: RecentLimits = RecentLimits { bytes: 1 << 20, revisions: 0 };
const CHECKPOINT_STEP_BYTES: usize = 16 << 10;

/// What the history of a store consists of. Every store has 100 live keys under `/nodes/`.
#[derive(Clone, Copy, Debug)]
enum Shape {
    /// Overwrites of this many of those keys.
    Heartbeats(usize),
    /// Keys that were put and deleted.
    Queue,
}

struct Aged {
    member: Member,
    checkpoints: CheckpointDir,
    _dir: TempDir,
}

fn node(number: usize) -> String {
    format!("/nodes/{number:02}")
}

impl Aged {
    fn new(shape: Shape, versions: usize) -> Aged {
        let dir = tempfile::tempdir().unwrap();
        let backend = Counted(LmdbBackend::open(dir.path(), LmdbOptions::default()).unwrap());
        let mut member = Member::open_with(Arc::new(backend), NO_RING);
        (0..100).for_each(|number| member.put(&node(number), "up"));

        for number in 0..versions {
            match shape {
                Shape::Heartbeats(keys) => member.put(&node(number % keys), "up"),
                Shape::Queue if number % 2 == 0 => member.put(&format!("/queue/{number:07}"), ""),
                Shape::Queue => member.delete(&format!("/queue/{:07}", number - 1), ""),
            }
            if number % 2000 == 0 {
                member.flush();
            }
        }
        member.flush();

        let checkpoints = CheckpointDir::new(Arc::new(vfs::os::OsFs), dir.path().into());
        Aged { member, checkpoints, _dir: dir }
    }

    fn checkpointer(&self) -> Checkpointer {
        let rules = CheckpointRules::default().starting_at(1).in_steps_of(CHECKPOINT_STEP_BYTES);
        Checkpointer::new(&self.member.store, self.checkpoints.clone(), rules)
    }

    fn rows(&self) -> u64 {
        self.member.backend.read().unwrap().count_revisions().unwrap()
    }
}

/// Runs a drawn request, and returns its kind and the number of keys that it has visited.
fn request(member: &mut Member, random: &mut Random) -> (&'static str, usize) {
    let key = node(random.below(100) * random.below(2));
    let one = RangeQuery::new(key_range(&key, ""));
    let all = RangeQuery::new(key_range("/", "0"));
    let past = member.store.revision() * (1 + random.below(9) as i64) / 10;
    let read = |query: RangeQuery| {
        let mut meter = Meter::up_to(usize::MAX);
        assert!(member.store.range_within(&query, &mut meter).unwrap().unwrap().count > 0);
        meter.keys
    };

    match random.below(10) {
        0 => ("get", read(one)),
        1 => ("old get", read(RangeQuery { revision: past, ..one })),
        2 => ("list", read(all)),
        3 => ("old list", read(RangeQuery { revision: past, range: key_range("/n", "/o"), ..all })),
        4 => ("count", read(RangeQuery { count_only: true, ..all })),
        5 => ("last key", read(RangeQuery { limit: 1, order: SortOrder::Descend, ..all })),
        6 => ("revisions", member.store.revisions_of(key.as_bytes(), past, 3).len()),
        7 => {
            assert!(member.write(|txn| txn.all_current(&all.range, |meta| meta.version > 0)).0);
            ("comparison", member.store.entries_in(&all.range))
        }
        8 => {
            member.write(|txn| txn.put(key.into(), "up".into(), LeaseId(0)));
            ("put", 1)
        }
        _ => {
            let prefix = random.pick(&["/jobs/1", "/queue"]);
            let range = key_range(&format!("{prefix}/"), &format!("{prefix}0"));
            member.put(&format!("{prefix}/job"), "");
            assert_eq!(member.write(|txn| txn.delete_range(&range)).0, 1);
            ("prefix deletion", 1)
        }
    }
}

/// Returns the most bytes, rows and keys that one request of each kind has needed. A checkpoint
/// holds chunks meanwhile, as readers on other threads do.
fn dearest_requests(shape: Shape, versions: usize) -> BTreeMap<&'static str, [i64; 3]> {
    let mut aged = Aged::new(shape, versions);
    let mut checkpointer = aged.checkpointer();
    let mut random = Random::new(85);
    let mut dearest = BTreeMap::<_, [i64; 3]>::new();
    for turn in 0..300 {
        if turn % 20 == 0 {
            aged.member.flush();
            checkpointer.step(&aged.member.store, u64::MAX).unwrap();
        }

        let ((kind, keys), cost) = measure(|| request(&mut aged.member, &mut random));
        let counts = [cost.allocated, cost.rows, keys as i64];
        for (most, count) in dearest.entry(kind).or_default().iter_mut().zip(counts) {
            *most = count.max(*most);
        }
    }
    dearest
}

fn compare_requests(shape: Shape) {
    // A request may meet one more chunk, and copy it.
    let allowed = [("bytes", 16 << 10), ("rows", 1), ("keys", 255)];
    let [young, old] = [YOUNG, 20 * YOUNG].map(|versions| dearest_requests(shape, versions));
    assert_eq!(old.len(), 10);
    for kind in old.keys() {
        for (at, (unit, more)) in allowed.into_iter().enumerate() {
            let young = young[kind][at];
            let old = old[kind][at];
            assert!(old <= young + more, "{shape:?}: a {kind} needs {old} {unit}, not {young}");
        }
    }
}

#[test]
fn requests_cost_no_more_next_to_long_histories() {
    compare_requests(Shape::Heartbeats(100));
    compare_requests(Shape::Heartbeats(1));
}

#[test]
fn requests_cost_no_more_next_to_many_tombstones() {
    compare_requests(Shape::Queue);
}

#[test]
fn a_version_takes_at_most_20_bytes() {
    for (keys, versions_per_key) in [(1, 20_000), (100, 200), (500, 40), (2000, 10), (5000, 3)] {
        let backend = Arc::new(backend::mem::MemBackend::new());
        let mut member = Member::open(backend.clone());
        let [first, all] = [1, versions_per_key - 1].map(|passes| {
            (0..keys * passes).for_each(|number| member.put(&node(number % keys), ""));
            member.flush();
            measure(|| Member::open(backend.clone())).1.retained as usize
        });

        let each = (all - first) / (keys * (versions_per_key - 1));
        assert!(each <= 20, "{each} bytes with {versions_per_key} versions of {keys} keys");
    }
}

/// Takes an old store through a count of its sizes and a compaction.
fn compact_with_sizes(shape: Shape) {
    let batch = thresholds::COMPACTION_BATCH;
    let mut aged = Aged::new(shape, OLD);
    let member = &mut aged.member;
    member.store.track_sizes([], 1 << 20);
    while member.store.count_sizes(batch).unwrap() != SizeStep::Done {}
    member.put(&node(0), "last");
    member.compact(member.store.revision()).unwrap();

    let ((), whole) = measure(|| {
        while member.store.compacting().is_some() {
            member.flush();
            let (_, step) = measure(|| member.step(batch));
            assert!(step.rows <= 2 * batch as i64, "{shape:?}: a step costs {step:?}");
        }
        member.flush();
    });

    assert!(whole.peak < 3 << 20, "{shape:?}: the compaction costs {whole:?}");
    let groups = member.store.sizes().groups(10).rows;
    assert_eq!(groups.iter().map(|(_, size)| size.versions).sum::<u64>(), 100);
    assert_eq!(aged.rows(), 100);
}

#[test]
fn a_compaction_of_long_histories_is_bounded_while_sizes_are_tracked() {
    compact_with_sizes(Shape::Heartbeats(3));
}

#[test]
fn a_compaction_of_tombstones_is_bounded_while_sizes_are_tracked() {
    compact_with_sizes(Shape::Queue);
}

#[test]
fn a_checkpoint_and_a_start_need_little_memory_besides_the_index() {
    let aged = Aged::new(Shape::Heartbeats(1), OLD);
    let Member { store, backend, .. } = &aged.member;
    let mut checkpointer = aged.checkpointer();
    let ((), writing) =
        measure(|| while checkpointer.step(store, u64::MAX).unwrap() != CheckpointStep::Current {});
    assert!(writing.peak < 8 * CHECKPOINT_STEP_BYTES as i64, "{writing:?}");

    for (dir, bytes_max) in [(Some(&aged.checkpoints), 300 << 10), (None, 4 << 20)] {
        let (opened, start) = measure(|| Member::open_from(backend.clone(), NO_RING, dir));
        assert_eq!(matches!(opened.store.origin, Origin::Checkpoint { .. }), dir.is_some());
        assert!(opened.store.has_index_of(store));
        assert!(start.peak - start.retained < bytes_max, "{start:?}");
    }
}
