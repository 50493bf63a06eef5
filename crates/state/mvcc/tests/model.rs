//! Compares the store with a naive model that keeps every change in a list.
//!
//! It runs random transactions, compactions, flushes and crashes, and between them compares random
//! reads, counts and histories.

mod age;
mod checkpoints;
mod hashes;
mod large;
mod naive;
mod sizes;

use std::sync::Arc;

use crate::common::Member;
use api::{
    event::{Event, EventKind},
    ids::LeaseId,
    range::KeyRange,
};
use backend::{
    engine::{LmdbBackend, LmdbOptions},
    mem::MemBackend,
};
use bytes::Bytes;
use mvcc::{RangeQuery, ReadError, RecentLimits, SortOrder, SortTarget};
use naive::{Action, Entry, Model, Outcome, counted_as, outcome};

/// A seeded generator, so that failures are reproducible.
struct Random(u64);

impl Random {
    fn new(seed: u64) -> Random {
        Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        ((self.0 >> 16) % bound as u64) as usize
    }

    fn chance(&mut self, one_in: usize) -> bool {
        self.below(one_in) == 0
    }

    fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.below(of.len())]
    }
}

/// A member, its model, and the entries that both have applied.
struct Pair {
    member: Member,
    model: Model,
    log: Vec<Entry>,
    random: Random,
    recent: RecentLimits,
    /// The keys to use, in order. Without any, keys have up to three letters.
    keys: Vec<Bytes>,
}

impl Pair {
    fn key(&mut self) -> Bytes {
        if !self.keys.is_empty() {
            return self.keys[self.random.below(self.keys.len())].clone();
        }
        let len = 1 + self.random.below(3);
        (0..len).map(|_| b"abcd"[self.random.below(4)]).collect::<Vec<u8>>().into()
    }

    fn key_range(&mut self) -> KeyRange {
        if !self.keys.is_empty() {
            let start = self.random.below(self.keys.len());
            let width = self.random.pick(&[1, 1, 2, 10, 10, 100, 300, 1100]);
            let end = self.keys.get(start + width).cloned().unwrap_or(Bytes::from_static(b"\0"));
            return KeyRange::new(self.keys[start].clone(), end);
        }
        let start = self.key();
        let end = self.key();
        match self.random.below(6) {
            0 => KeyRange::From(start),
            1 => KeyRange::Single(start),
            2 => KeyRange::From(Bytes::from_static(b"\0")),
            _ => KeyRange::Span(start, end),
        }
    }

    fn entry(&mut self) -> Entry {
        if self.random.chance(12) {
            let around = self.model.revision - self.random.below(30) as i64 + 2;
            return Entry::Compact(around);
        }
        let count = self.random.pick(&[0, 1, 1, 1, 1, 2, 5]);
        let actions = (0..count).map(|_| {
            if self.random.chance(4) {
                Action::Delete(self.key_range())
            } else {
                let value = vec![b'v'; self.random.below(4)];
                let lease = self.random.pick(&[0, 0, 7, -9]);
                Action::Put(self.key(), value.into(), lease)
            }
        });
        Entry::Txn(actions.collect())
    }

    /// Applies an entry to the member only.
    fn apply(member: &mut Member, entry: &Entry) -> Result<(), Outcome> {
        match entry {
            Entry::Compact(revision) => return outcome(member.compact(*revision)),
            Entry::Txn(actions) => {
                member.write(|txn| {
                    for action in actions {
                        match action {
                            Action::Put(key, value, lease) => {
                                txn.put(key.clone(), value.clone(), LeaseId(*lease));
                            }
                            Action::Delete(range) => {
                                txn.delete_range(range);
                            }
                        }
                    }
                });
            }
        }
        Ok(())
    }

    /// Applies an entry to the member and the model.
    fn commit(&mut self, entry: Entry) {
        let result = Pair::apply(&mut self.member, &entry);
        match &entry {
            Entry::Compact(revision) => assert_eq!(result, self.model.compact(*revision)),
            Entry::Txn(actions) => self.model.apply(actions),
        }
        self.log.push(entry);
        assert_eq!(self.member.store.revision(), self.model.revision);
        assert_eq!(self.member.store.compact_revision(), self.model.compacted);
    }

    fn step(&mut self) {
        let entry = self.entry();
        self.commit(entry);
        match self.random.below(8) {
            0 => self.member.flush(),
            1 => {
                self.member.step(1 + self.random.below(20));
            }
            2 => self.member.settle(),
            _ => {}
        }
    }

    /// Continues with a member that was opened after a crash, and applies the entries that it
    /// lacks.
    fn resume(&mut self, member: Member) {
        self.member = member;
        let applied = self.member.applied as usize;
        for entry in &self.log[applied..] {
            Pair::apply(&mut self.member, entry).ok();
        }
        assert_eq!(self.member.applied as usize, self.log.len());
        assert_eq!(self.member.store.revision(), self.model.revision);
        assert_eq!(self.member.store.compact_revision(), self.model.compacted);
    }

    /// Checks that a reopened store attaches keys to leases as the model does.
    fn check_attachments(&mut self) {
        self.member.flush();
        let member = Member::open(self.member.backend.clone());
        assert_eq!(member.attachments, self.model.attachments());
    }

    fn query(&mut self) -> RangeQuery {
        let revision = self.model.revision;
        let random = &mut self.random;
        let some = |random: &mut Random| match random.chance(8) {
            true => random.below(revision as usize + 1) as i64,
            false => 0,
        };
        let around = revision - random.below(40) as i64 + 1;
        RangeQuery {
            revision: random.pick(&[0, -1, around, around, revision]),
            limit: random.pick(&[0, 0, -1, 1, 2, 5, i64::MAX]),
            order: random.pick(&[SortOrder::None, SortOrder::Ascend, SortOrder::Descend]),
            target: random.pick(&[
                SortTarget::Key,
                SortTarget::Key,
                SortTarget::Version,
                SortTarget::Create,
                SortTarget::Mod,
                SortTarget::Value,
            ]),
            count_only: random.chance(5),
            uncounted: random.chance(5),
            keys_only: random.chance(4),
            with_leases: random.chance(2),
            min_mod_revision: some(random),
            max_mod_revision: some(random),
            min_create_revision: some(random),
            max_create_revision: some(random),
            ..RangeQuery::new(self.key_range())
        }
    }

    fn check_reads(&mut self, queries: usize) {
        for _ in 0..queries {
            let query = self.query();
            let got = outcome(self.member.store.range(&query));
            assert_eq!(got, counted_as(&got, &query, self.model.range(&query)), "{query:?}");
            let got = outcome(self.member.write(|txn| txn.range(&query)).0);
            self.log.push(Entry::Txn(Vec::new()));
            assert_eq!(got, counted_as(&got, &query, self.model.range(&query)), "{query:?}");
        }
        let range = self.key_range();
        let log = &mut self.log;
        log.push(Entry::Txn(Vec::new()));
        let (metas, _) = self.member.write(|txn| txn.metas(&range));
        let within = self.model.state(&range, self.model.revision);
        let got: Vec<_> = metas
            .iter()
            .map(|meta| (meta.create_revision, meta.modified.main, meta.version, meta.lease.0))
            .collect();
        let expected: Vec<_> = within
            .iter()
            .map(|kv| (kv.create_revision, kv.mod_revision, kv.version, kv.lease))
            .collect();
        assert_eq!(got, expected);
        for (meta, kv) in metas.iter().zip(within) {
            let value = self.member.store.values(&[meta.modified], 0).unwrap().remove(0);
            assert_eq!(value.unwrap().decode().unwrap(), kv);
        }
    }

    fn check_next_change(&self, from: i64) {
        let Model { history, revision, compacted, .. } = &self.model;
        let later = &history[history.partition_point(|it| it.revision.main < from)..];

        for key in history.iter().rev().step_by(7).take(5).map(|it| &it.kv.key) {
            for range in [KeyRange::Single(key.clone()), KeyRange::From(key.clone())] {
                let next = later.iter().find(|it| range.contains(&it.kv.key));
                let next = next.map_or(revision + 1, |it| it.revision.main);
                let found = |keys_max| self.member.store.next_change(&range, from, keys_max);

                assert_eq!(found(usize::MAX), (from >= *compacted).then_some(next));
                assert!(found(100).is_none_or(|found| found == next));
            }
        }
    }

    fn check_watched_events(&self, from: i64, revisions: usize, bytes: usize) {
        let store = &self.member.store;
        let is_watched = |key: &[u8]| key.last().is_some_and(|last| last % 2 == 0);
        let is_wanted = |it: &&Event| is_watched(&it.key) || it.kind == EventKind::Delete;

        let all = store.events(from, revisions, bytes).unwrap();
        let watched = store.watched_events(from, revisions, bytes, &is_watched, true).unwrap();
        assert_eq!(all.len(), watched.len());
        for (all, watched) in all.iter().zip(&watched) {
            assert_eq!(all.revision, watched.revision);
            assert!(
                all.events.iter().filter(is_wanted).eq(watched.events.iter().filter(is_wanted))
            );
            assert!(
                watched.events.iter().all(|it| is_wanted(&it) || store.is_in_memory(it.revision))
            );
        }
    }

    fn check_history(&mut self) {
        let from = (self.model.revision - self.random.below(60) as i64 + 1).max(0);
        self.check_next_change(from);
        if from < self.model.compacted {
            let result = self.member.store.events(from, 10, 1000);
            assert!(matches!(result, Err(ReadError::Compacted)));
            return;
        }
        let mut next = from;
        let mut got = Vec::new();
        loop {
            let revisions = 1 + self.random.below(5);
            let bytes = 1 + self.random.below(60);
            let piece = self.member.store.events(next, revisions, bytes).unwrap();
            assert!(piece.len() <= revisions);
            self.check_watched_events(next, revisions, bytes);
            let Some(last) = piece.last() else { break };
            assert!(last.revision >= next);
            next = last.revision + 1;
            for changes in &piece {
                self.member
                    .store
                    .each_page(changes, |events| got.extend_from_slice(events))
                    .unwrap();
            }
        }
        // At the compact revision itself, events that the compaction removes may or may not remain.
        let compacted = self.model.compacted;
        let got: Vec<_> = got.iter().filter(|event| event.revision.main > compacted).collect();
        let expected = self
            .model
            .history
            .iter()
            .filter(|change| change.revision.main >= from && change.revision.main > compacted);
        let expected: Vec<_> = expected.collect();
        assert_eq!(got.len(), expected.len());
        for (event, change) in got.into_iter().zip(expected) {
            assert_eq!((event.revision, event.kind), (change.revision, change.kind));
            assert_eq!(event.key, change.kv.key);
            let mut kv = change.kv.clone();
            kv.mod_revision = change.revision.main;
            assert_eq!(event.kv.decode().unwrap(), kv);
            assert_eq!(event.prev, self.model.before(change), "{change:?}");
        }
    }

    fn run(&mut self, steps: usize, crashes: bool) {
        for _ in 0..steps {
            for _ in 0..1 + self.random.below(6) {
                self.step();
            }
            self.check_reads(12);
            self.check_history();
            self.member.check_invariants();
            if crashes && self.random.chance(6) {
                self.resume(Member::open_with(self.member.backend.clone(), self.recent));
                self.check_reads(12);
                self.check_history();
            }
        }
        self.check_attachments();
    }
}

fn pair(member: Member, seed: u64, recent: RecentLimits) -> Pair {
    let random = Random::new(seed);
    Pair { member, model: Model::new(), log: Vec::new(), random, recent, keys: Vec::new() }
}

#[test]
fn in_memory() {
    for seed in 1..=12 {
        let recent = RecentLimits { bytes: usize::MAX, revisions: seed as usize * 3 };
        let member = Member::open_with(Arc::new(MemBackend::new()), recent);
        pair(member, seed, recent).run(40, true);
    }
}

#[test]
fn in_the_engine() {
    for seed in 101..=102 {
        let dir = tempfile::tempdir().unwrap();
        let options = LmdbOptions {
            map_size: 16 << 20,
            max_readers: 16,
            compress: true,
            cache_bytes: Some(0),
            ..LmdbOptions::default()
        };
        let backend = LmdbBackend::open(dir.path(), options).unwrap();
        let recent = RecentLimits { bytes: 500, revisions: 100 };
        pair(Member::open_with(Arc::new(backend), recent), seed, recent).run(15, true);
    }
}

/// Two members apply the same entries, but flush and compact at different times.
#[test]
fn hashes_do_not_depend_on_flushes_and_compaction() {
    for seed in 201..=206 {
        let mut one =
            pair(Member::open(Arc::new(MemBackend::new())), seed, RecentLimits::default());
        for _ in 0..150 {
            one.step();
        }
        let mut other = Member::open(Arc::new(MemBackend::new()));
        for entry in &one.log {
            Pair::apply(&mut other, entry).ok();
            if one.random.chance(9) {
                other.settle();
            }
        }
        // Reopening discards the cached compaction hashes, which depend on timing.
        one.member.flush();
        other.flush();
        let mut one = Member::open(one.member.backend.clone());
        let other = Member::open(other.backend.clone());
        let from = one.store.compact_revision();
        for revision in from.max(1)..=one.store.revision() {
            let hash = one.store.hash_kv(revision).unwrap();
            assert_eq!(hash, other.store.hash_kv(revision).unwrap());
        }
        one.settle();
        other.settle();
        let hash_all =
            |member: &Member| backend::hash_all(&*member.backend.read().unwrap()).unwrap();
        assert_eq!(hash_all(&one), hash_all(&other));
        one.put("last", "");
    }
}
