//! Compares a store that is opened from a checkpoint with one that is opened from all rows.

#![allow(clippy::disallowed_methods, reason = "tests may use threads")]

use std::{path::Path, sync::Arc};

use api::ids::{LeaseId, RaftIndex, Term};
use backend::{
    Backend, Bucket, Op,
    engine::{LmdbBackend, LmdbOptions},
    mem::MemBackend,
};
use bytes::Bytes;
use mvcc::{
    CheckpointDir, CheckpointError, CheckpointRules, CheckpointStep, Checkpointer, Origin,
    RecentLimits,
};
use vfs::{
    Fs, OpenMode,
    fault::{Fault, FaultFs, Operation},
    mem::MemFs,
};

use super::{Member, Random};

const UNLIMITED_SPACE: u64 = u64::MAX;

/// A member that writes checkpoints once it has 20 versions.
struct Node {
    member: Member,
    fs: MemFs,
    faults: FaultFs,
    checkpointer: Checkpointer,
}

impl Node {
    /// Opens a store with and without the checkpoint, and compares the two.
    fn open(backend: Arc<dyn Backend>, fs: MemFs, chunk_keys: usize) -> Node {
        let faults = FaultFs::new(Arc::new(fs.clone()));
        let two_threads = mvcc::Threads::new(|work| {
            std::thread::scope(|scope| {
                scope.spawn(work);
                work();
            });
        });
        let dir = CheckpointDir::new(Arc::new(faults.clone()), "/".into()).opened_on(two_threads);
        let member = Member::open_from(backend.clone(), RecentLimits::default(), Some(&dir));
        let rebuilt = Member::open(backend);
        assert!(member.store.has_index_of(&rebuilt.store), "{:?}", member.store.origin);
        assert_eq!(member.attachments, rebuilt.attachments);
        let rules = CheckpointRules::small(20, chunk_keys);
        Node { checkpointer: Checkpointer::new(&member.store, dir, rules), member, fs, faults }
    }

    /// Returns a member with 30 keys and a sealed checkpoint.
    fn sealed(backend: impl Backend + 'static, prefix: &str) -> Node {
        let mut node = Node::open(Arc::new(backend), MemFs::new(), 8);
        node.fill(prefix);
        node.seal();
        node
    }

    fn fill(&mut self, prefix: &str) {
        (0..30).for_each(|number| self.member.put(&format!("{prefix}{number:02}"), "v"));
    }

    /// Runs steps until one does not write a block.
    fn run(&mut self, free_bytes: u64) -> Result<CheckpointStep, CheckpointError> {
        loop {
            match self.checkpointer.step(&self.member.store, free_bytes)? {
                CheckpointStep::Wrote { .. } => {}
                last => return Ok(last),
            }
        }
    }

    fn seal(&mut self) {
        self.member.settle();
        assert!(matches!(self.run(UNLIMITED_SPACE), Ok(CheckpointStep::Sealed { .. })));
    }

    /// Reopens the store after a simulated power loss.
    fn restarted(&self) -> Node {
        Node::open(self.member.backend.clone(), self.fs.crash_clone(1), 8)
    }

    fn origin(&self) -> &Origin {
        &self.member.store.origin
    }

    fn has_nothing(&self) -> bool {
        self.fs.list(Path::new("/")).unwrap().is_empty() && self.rows(Bucket::Checkpoint).is_empty()
    }

    fn rows(&self, bucket: Bucket) -> Vec<Op> {
        backend::mem::dump(&*self.member.backend, &[bucket]).unwrap()
    }

    /// Replaces the store with the leader's, as a snapshot does.
    fn install(&self, leader: &Node) {
        let Member { store, backend, window, applied, .. } = &self.member;
        let rows = [Bucket::Key, Bucket::Revision, Bucket::Meta].map(|bucket| leader.rows(bucket));
        let replace = || {
            store.replace(rows.concat().into_iter().map(Ok), |rows| backend.replace(rows))?;
            Ok(((), store.revision()))
        };
        window.replace((RaftIndex(*applied), Term(1)), replace).unwrap();
    }

    /// Applies a random entry, and sometimes runs a checkpoint step in the middle of it.
    fn change(&mut self, random: &mut Random, keys: usize) {
        let Member { store, window, applied, .. } = &mut self.member;
        let mut ops = Vec::new();
        let mut txn = store.write(&mut ops);
        for _ in 0..=random.below(2 + keys / 100) {
            let number = random.below(keys);
            let key = format!("/{}/{number}{}", number % 3, "-long".repeat(number % 4));
            let end = if random.chance(10) { format!("{key}9") } else { String::new() };
            if random.chance(3) {
                txn.delete_range(&crate::common::key_range(&key, &end));
            } else {
                txn.put(key.into(), Bytes::new(), LeaseId(random.pick(&[0, 0, 7, -1])));
            }
            if random.chance(8) {
                self.checkpointer.step(store, UNLIMITED_SPACE).unwrap();
            }
        }
        txn.end();
        *applied += 1;
        window.append(ops, (RaftIndex(*applied), Term(1)), store.revision());
    }
}

/// Runs writes, compactions, commits, checkpoints and power losses in random order. Returns the
/// number of starts that both added versions to a checkpoint and removed some.
fn run(seed: u64, backend: Arc<dyn Backend>) -> usize {
    let mut random = Random::new(seed);
    let (keys, chunk_keys) = [(10, 2), (60, 5), (200, 30), (1500, usize::MAX)][seed as usize % 4];
    let mut node = Node::open(backend, MemFs::new(), chunk_keys);
    let mut updated_starts = 0;
    for turn in 0..800 {
        match random.below(200) {
            0..70 => node.change(&mut random, keys),
            70..125 => drop(node.checkpointer.step(&node.member.store, UNLIMITED_SPACE).unwrap()),
            125..160 => drop(node.member.step(1 + random.below(4 + keys / 10))),
            160..182 => node.member.flush(),
            182..189 => {
                let revision = node.member.store.revision() - random.pick(&[0, 1, 5, 20]);
                let _or_compacted = node.member.compact(revision.max(1));
            }
            189 => {
                node.member.flush();
                node.install(&node);
            }
            _ => {
                let next =
                    Node::open(node.member.backend.clone(), node.fs.crash_clone(turn), chunk_keys);
                assert!(
                    !matches!(next.origin(), Origin::Refused(_)),
                    "{seed}: {:?}",
                    next.origin()
                );
                updated_starts += usize::from(matches!(
                    next.origin(),
                    Origin::Checkpoint { added: 1.., removed: 1.., .. }
                ));
                if random.chance(3) {
                    node.member.check_invariants();
                    node = next;
                }
            }
        }
    }
    updated_starts
}

#[test]
fn a_start_at_any_moment_uses_the_checkpoint_and_finds_the_index_of_the_rows() {
    let seeds = std::env::var("CHECKPOINT_SEEDS").map_or(24, |seeds| seeds.parse().unwrap());
    let updated_starts: usize = (0..seeds).map(|seed| run(seed, Arc::new(MemBackend::new()))).sum();
    assert!(updated_starts > 100, "{updated_starts}");
    let dir = tempfile::tempdir().unwrap();
    assert!(run(1, Arc::new(LmdbBackend::open(dir.path(), LmdbOptions::default()).unwrap())) > 0);
}

fn delete_and_compact(member: &mut Member) {
    member.delete("a07", "");
    member.put("b", "v");
    member.compact(member.store.revision()).unwrap();
    member.settle();
}

#[test]
fn a_key_whose_delete_is_compacted_away_stays_deleted() {
    let mut node = Node::sealed(MemBackend::new(), "a");
    delete_and_compact(&mut node.member);
    node = node.restarted();
    assert!(matches!(node.origin(), Origin::Checkpoint { revision: 31, added: 1, removed: 2 }));
    assert_eq!(node.run(UNLIMITED_SPACE).unwrap(), CheckpointStep::Current);
    node.fill("c");
    node.seal();
    assert_eq!(node.rows(Bucket::Checkpoint).len(), 1, "notes go with the next checkpoint");
}

#[test]
fn a_compaction_that_recorded_no_removals_is_detected() {
    let mut node = Node::sealed(MemBackend::new(), "a");
    delete_and_compact(&mut Member::open(node.member.backend.clone()));
    node = node.restarted();
    assert!(matches!(node.origin(), Origin::Refused(CheckpointError::Outdated { .. })));
    node.seal();
    assert!(matches!(node.restarted().origin(), Origin::Checkpoint { added: 0, .. }));
}

#[test]
fn a_corrupt_truncated_or_missing_file_is_rejected() {
    let node = Node::sealed(MemBackend::new(), "a");
    let path = Path::new("/index.0");
    let whole = node.fs.read(path).unwrap();
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 1 << (at % 8);
        for content in [&flipped[..], &whole[..at]] {
            let file = node.fs.open(path, OpenMode::Truncate).unwrap();
            file.append(content).and_then(|()| file.sync_data()).unwrap();
            assert!(matches!(
                node.restarted().origin(),
                Origin::Refused(CheckpointError::Mismatch)
            ));
        }
    }
    let without = Node::open(node.member.backend, MemFs::new(), 8);
    assert!(matches!(without.origin(), Origin::Refused(CheckpointError::File(_))));
}

#[test]
fn a_copied_backend_uses_only_its_own_checkpoint() {
    let backend = MemBackend::new();
    let mut node = Node::sealed(backend.clone(), "a");
    let alike = Node::sealed(MemBackend::new(), "b").member.backend;
    assert!(matches!(Node::open(alike, node.fs.clone(), 8).origin(), Origin::Refused(_)));
    let earlier = Arc::new(backend.fork());
    for is_overwritten in [false, true] {
        node.fill("c");
        node.seal();
        let opened = Node::open(earlier.clone(), node.fs.clone(), 8);
        assert_eq!(matches!(opened.origin(), Origin::Refused(_)), is_overwritten);
    }
}

#[test]
fn a_checkpoint_waits_for_the_commit_and_does_not_outlive_a_replacement() {
    let mut node = Node::sealed(MemBackend::new(), "a");
    node.fill("b");
    assert_eq!(node.run(UNLIMITED_SPACE).unwrap(), CheckpointStep::Waiting);
    assert!(matches!(node.restarted().origin(), Origin::Checkpoint { revision: 31, .. }));
    let mut leader = Node::sealed(MemBackend::new(), "x");
    leader.fill("y");
    leader.member.flush();
    node.install(&leader);
    assert!(matches!(node.restarted().origin(), Origin::Rows));
    node.seal();
    assert!(matches!(node.restarted().origin(), Origin::Checkpoint { revision: 61, .. }));
}

#[test]
fn a_corrupt_seal_or_removal_record_is_rejected_and_replaced() {
    for row in 0..2 {
        let backend = MemBackend::new();
        let mut node = Node::sealed(backend.clone(), "a");
        delete_and_compact(&mut node.member);
        backend.corrupt_row(Bucket::Checkpoint, node.rows(Bucket::Checkpoint)[row].key());
        node = node.restarted();
        assert!(matches!(node.origin(), Origin::Refused(CheckpointError::Storage(_))));
        node.seal();
        assert!(matches!(node.restarted().origin(), Origin::Checkpoint { .. }));
    }
}

#[test]
fn a_disk_error_or_full_disk_removes_the_checkpoint_until_the_next_is_due() {
    use Operation::{Open, Sync, SyncDir, Truncate, Write};
    for failing in [Some(Open), Some(Write), Some(Truncate), Some(Sync), Some(SyncDir), None] {
        let mut node = Node::sealed(MemBackend::new(), "a");
        if let Some(operation) = failing {
            node.fill("b");
            node.faults.fail(operation, 1, Fault::ShortWrite(3));
        }
        assert!(node.run(if failing.is_some() { UNLIMITED_SPACE } else { 100 << 20 }).is_err());
        assert_eq!(node.run(UNLIMITED_SPACE).unwrap(), CheckpointStep::Unused);
        assert!(node.has_nothing());
        node.fill("c");
        node.seal();
        assert!(matches!(node.restarted().origin(), Origin::Checkpoint { added: 0, .. }));
    }
}

#[test]
fn a_store_that_has_become_small_removes_its_checkpoint() {
    let mut node = Node::sealed(MemBackend::new(), "a");
    node.member.delete("a", "b");
    for _ in 0..2 {
        delete_and_compact(&mut node.member);
        assert_eq!(node.run(UNLIMITED_SPACE).unwrap(), CheckpointStep::Unused);
        assert!(node.has_nothing());
    }
}

#[test]
fn writing_hurries_only_when_changes_overtake_it() {
    let mut node = Node::sealed(MemBackend::new(), "a").restarted();
    let step =
        |node: &mut Node| node.checkpointer.step(&node.member.store, UNLIMITED_SPACE).unwrap();
    node.fill("b");
    (0..2).for_each(|_| assert!(!step(&mut node).pause(Default::default()).is_zero()));
    node.fill("c");
    assert!(step(&mut node).pause(Default::default()).is_zero());
}

/// A compaction joins the chunk at which the checkpoint continues with its predecessor, so the next
/// block begins in the middle of a chunk.
#[test]
fn the_default_rules_write_a_checkpoint_while_a_compaction_joins_chunks() {
    let mut node = Node::open(Arc::new(MemBackend::new()), MemFs::new(), 8);
    let dir = CheckpointDir::new(Arc::new(node.fs.clone()), "/".into());
    let rules = CheckpointRules::default().starting_at(20);
    node.checkpointer = Checkpointer::new(&node.member.store, dir, rules);
    // Four blocks of the default size.
    for number in 0..4000 {
        node.member.put(&format!("{number:04}/{}", "k".repeat(500)), "v");
    }
    node.member.flush();
    for _begin_and_first_block in 0..2 {
        let step = node.checkpointer.step(&node.member.store, UNLIMITED_SPACE).unwrap();
        assert!(matches!(step, CheckpointStep::Wrote { .. }));
    }
    for hundred in 0..40 {
        node.member.delete(&format!("{hundred:02}02"), &format!("{hundred:02}99~"));
    }
    node.member.put("last", "v");
    node.member.compact(node.member.store.revision()).unwrap();
    node.seal();
    assert!(matches!(node.restarted().origin(), Origin::Checkpoint { removed: 1.., .. }));
}

#[test]
fn writes_hurry_a_checkpoint_but_a_compaction_does_not() {
    for is_compacted in [false, true] {
        let mut node = Node::sealed(MemBackend::new(), "k");
        node.fill("k");
        node.checkpointer.step(&node.member.store, UNLIMITED_SPACE).unwrap();
        if is_compacted {
            node.member.compact(node.member.store.revision()).unwrap();
            node.member.settle();
        } else {
            node.fill("k");
        }
        let step = node.checkpointer.step(&node.member.store, UNLIMITED_SPACE).unwrap();
        assert_eq!(step, CheckpointStep::Wrote { is_late: !is_compacted });
    }
}

#[test]
fn a_start_reads_all_rows_rather_than_hold_very_many_removals() {
    let mut node = Node::sealed(MemBackend::new(), "a");
    for (records, is_used) in [(10_u64, true), (600, false)] {
        // Each record has 1,000 removals of revisions that came after the checkpoint.
        let record = |number: u64| {
            let key = [2, number, 0].map(u64::to_be_bytes).concat().into();
            Op::Put { bucket: Bucket::Checkpoint, key, value: vec![100; 2000].into() }
        };
        node.member.backend.commit(&Vec::from_iter((0..records).map(record))).unwrap();
        let restarted = node.restarted();
        assert_eq!(matches!(restarted.origin(), Origin::Checkpoint { .. }), is_used);
        assert_eq!(matches!(restarted.origin(), Origin::Rows), !is_used);
    }

    // A checkpoint that must keep those records is replaced once their compaction has finished.
    node.fill("b");
    node.seal();
    node.member.compact(2).unwrap();
    node.seal();
    assert!(matches!(node.restarted().origin(), Origin::Checkpoint { removed: 0, .. }));
}

/// Commit d4a580e1 wrote the fixture for the same history.
#[test]
fn a_checkpoint_has_the_bytes_of_format_1_and_is_loaded() {
    let mut node = Node::open(Arc::new(MemBackend::new()), MemFs::new(), 8);
    node.fill("a");
    for number in 0..200 {
        match number % 7 {
            0 => node.member.delete("a00", "a03"),
            _ => node.member.put(&format!("a0{}", number % 2), "v"),
        }
    }
    node.seal();

    let written = node.fs.read(Path::new("/index.0")).unwrap();
    assert!(written == include_bytes!("../../testdata/d4a580e1.index"));
    assert!(matches!(node.restarted().origin(), Origin::Checkpoint { added: 0, .. }));
}
