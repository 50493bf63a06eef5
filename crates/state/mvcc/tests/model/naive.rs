//! A naive model of the store, which keeps every change in a list.

#![allow(unreachable_pub, reason = "a module of a test")]

use std::collections::BTreeMap;

use api::{
    event::EventKind,
    ids::{LeaseId, Revision},
    kv::KeyValue,
    range::KeyRange,
};
use bytes::Bytes;
use mvcc::{RangeQuery, RangeResult, ReadError, SortOrder, SortTarget};

/// A put or a delete. The key-value of a delete has only the key.
#[derive(Clone, Debug)]
pub struct Change {
    pub revision: Revision,
    pub kind: EventKind,
    pub kv: KeyValue,
}

/// A Raft entry, which is applied again after a crash.
#[derive(Clone, Debug)]
pub enum Entry {
    Txn(Vec<Action>),
    Compact(i64),
}

#[derive(Clone, Debug)]
pub enum Action {
    Put(Bytes, Bytes, i64),
    Delete(KeyRange),
}

#[derive(Clone)]
pub struct Model {
    pub history: Vec<Change>,
    /// The positions in `history` of each key's changes.
    keys: BTreeMap<Bytes, Vec<usize>>,
    pub revision: i64,
    pub compacted: i64,
}

impl Model {
    pub fn new() -> Model {
        Model { history: Vec::new(), keys: BTreeMap::new(), revision: 1, compacted: -1 }
    }

    fn last_before(&self, changes: &[usize], revision: Revision) -> Option<&Change> {
        changes.iter().map(|at| &self.history[*at]).rfind(|change| change.revision < revision)
    }

    /// Returns the key-values of a range at a main revision.
    pub fn state(&self, range: &KeyRange, main: i64) -> Vec<KeyValue> {
        let keys =
            self.keys.range(range.start().clone()..).take_while(|(key, _)| range.contains(key));
        let next = Revision { main: main + 1, sub: 0 };
        let last = keys.filter_map(|(_, changes)| self.last_before(changes, next));
        last.filter(|change| change.kind == EventKind::Put)
            .map(|change| change.kv.clone())
            .collect()
    }

    pub fn attachments(&self) -> Vec<(LeaseId, Bytes)> {
        let state = self.state(&KeyRange::From(Bytes::new()), self.revision).into_iter();
        state.filter(|kv| kv.lease != 0).map(|kv| (LeaseId(kv.lease), kv.key)).collect()
    }

    /// Counts the versions that remain after compaction: all later ones, and each key's last one up
    /// to the compact revision, unless that is an earlier delete.
    pub fn kept_versions(&self) -> u64 {
        let next = Revision { main: self.compacted + 1, sub: 0 };
        let last = self.keys.values().filter_map(|changes| self.last_before(changes, next));
        let kept =
            last.filter(|it| it.kind == EventKind::Put || it.revision.main == self.compacted);
        kept.chain(self.history.iter().filter(|change| change.revision >= next)).count() as u64
    }

    fn record(&mut self, main: i64, kind: EventKind, kv: KeyValue) {
        let last =
            self.history.last().map(|change| change.revision).filter(|last| last.main == main);
        let revision = Revision { main, sub: last.map_or(0, |last| last.sub + 1) };
        self.keys.entry(kv.key.clone()).or_default().push(self.history.len());
        self.history.push(Change { revision, kind, kv });
        self.revision = main;
    }

    pub fn apply(&mut self, actions: &[Action]) {
        let main = self.revision + 1;
        for action in actions {
            match action {
                Action::Put(key, value, lease) => {
                    let before = self.state(&KeyRange::Single(key.clone()), main).pop();
                    let kv = KeyValue {
                        key: key.clone(),
                        create_revision: before.as_ref().map_or(main, |kv| kv.create_revision),
                        mod_revision: main,
                        version: before.map_or(1, |kv| kv.version + 1),
                        value: value.clone(),
                        lease: *lease,
                    };
                    self.record(main, EventKind::Put, kv);
                }
                Action::Delete(range) => {
                    for KeyValue { key, .. } in self.state(range, main) {
                        self.record(
                            main,
                            EventKind::Delete,
                            KeyValue { key, ..KeyValue::default() },
                        );
                    }
                }
            }
        }
    }

    pub fn compact(&mut self, revision: i64) -> Result<(), Outcome> {
        if revision <= self.compacted {
            return Err(Outcome::Compacted);
        }
        if revision > self.revision {
            return Err(Outcome::Future);
        }
        self.compacted = revision;
        Ok(())
    }

    pub fn range(&self, q: &RangeQuery) -> Result<RangeResult, Outcome> {
        if q.revision > self.revision {
            return Err(Outcome::Future);
        }
        let at = if q.revision <= 0 { self.revision } else { q.revision };
        if at < self.compacted {
            return Err(Outcome::Compacted);
        }
        let mut kvs = self.state(&q.range, at);
        let mut result =
            RangeResult { count: kvs.len() as i64, revision: self.revision, ..Default::default() };
        if q.count_only {
            return Ok(result);
        }
        let filtered =
            [q.min_mod_revision, q.max_mod_revision, q.min_create_revision, q.max_create_revision]
                != [0; 4];
        let limit = usize::try_from(q.limit).ok().filter(|limit| *limit > 0);
        if let (Some(limit), SortOrder::None, false) = (limit, q.order, filtered) {
            kvs.truncate(limit.saturating_add(1));
        }
        kvs.retain(|kv| {
            (q.max_mod_revision == 0 || kv.mod_revision <= q.max_mod_revision)
                && (q.min_mod_revision == 0 || kv.mod_revision >= q.min_mod_revision)
                && (q.max_create_revision == 0 || kv.create_revision <= q.max_create_revision)
                && (q.min_create_revision == 0 || kv.create_revision >= q.min_create_revision)
        });
        kvs.sort_by(|a, b| {
            let order = match q.target {
                SortTarget::Key => a.key.cmp(&b.key),
                SortTarget::Version => a.version.cmp(&b.version),
                SortTarget::Create => a.create_revision.cmp(&b.create_revision),
                SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
                SortTarget::Value => a.value.cmp(&b.value),
            };
            if q.order == SortOrder::Descend { order.reverse() } else { order }
        });
        if let Some(limit) = limit {
            result.more = kvs.len() > limit;
            kvs.truncate(limit);
        }
        for kv in kvs.iter_mut().filter(|_| q.keys_only) {
            kv.value.clear();
            if q.target != SortTarget::Value && !q.with_leases {
                kv.lease = 0;
            }
        }
        result.kvs = kvs.iter().map(KeyValue::to_raw).collect();
        Ok(result)
    }

    /// Returns the revision of the key's previous put, unless the key was deleted or that put is
    /// compacted.
    pub fn before(&self, change: &Change) -> Option<Revision> {
        let last_before = |revision: Revision| {
            let last = self.last_before(&self.keys[&change.kv.key], revision);
            last.filter(|earlier| earlier.kind == EventKind::Put)
        };
        // If the same transaction made the previous change, the value from before the transaction
        // counts.
        let mut last = last_before(change.revision)?;
        if last.revision.main == change.revision.main {
            last = last_before(Revision { main: change.revision.main, sub: 0 })?;
        }
        let replaced_by = change.revision.main;
        (replaced_by > self.compacted).then_some(last.revision)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Compacted,
    Future,
}

pub fn outcome<T>(result: Result<T, ReadError>) -> Result<T, Outcome> {
    result.map_err(|error| match error {
        ReadError::Compacted => Outcome::Compacted,
        ReadError::Future => Outcome::Future,
        ReadError::Storage(error) => panic!("{error}"),
    })
}

/// Adjusts the expected count of an `uncounted` query. It must be 0 if the limit cuts the keys in
/// key order, and is otherwise either 0 or exact.
pub fn counted_as(
    got: &Result<RangeResult, Outcome>,
    query: &RangeQuery,
    mut wanted: Result<RangeResult, Outcome>,
) -> Result<RangeResult, Outcome> {
    if let (true, Ok(got), Ok(wanted)) = (query.uncounted, got, &mut wanted) {
        let is_cut = wanted.more && query.target == SortTarget::Key;
        if !query.count_only && (is_cut || got.count == 0) {
            wanted.count = 0;
        }
    }
    wanted
}
