//! The structural check of the store.
//!
//! Its *rows* are those that the backend will have once the window is committed. The index and the
//! ring must agree with them between any two operations, even in the middle of a compaction.

use std::{collections::BTreeMap, ops::ControlFlow, sync::atomic::Ordering};

use api::{
    event::EventKind,
    ids::{LeaseId, Revision},
    kv::KeyValue,
};
use backend::{
    Bucket, Op, ReadTx, Window,
    schema::{key, revision},
};
use bytes::Bytes;
use invariant::{Checked, Violation, ensure};
use prost::Message;

use super::Store;
use crate::index::Version;

/// What both the `key` and the `revision` bucket record about a change.
#[derive(Debug, PartialEq)]
struct Row {
    key: Bytes,
    version: Version,
    lease: LeaseId,
}

type Rows = BTreeMap<Revision, Row>;

impl Store {
    /// Checks the store against its backend and the `window` that has its uncommitted operations.
    pub fn check_invariants(&self, window: &Window) -> Checked {
        let pruned = self.pruned.load(Ordering::Acquire);
        let marks = [pruned, self.oldest_retained(), self.compact_revision(), self.revision()];
        ensure!(marks.is_sorted(), "a revision is compacted before it is removed", marks);

        self.index.read().check_invariants()?;
        self.recent.read().check_invariants(self.revision())?;
        self.compaction.check_invariants(self.compact_revision(), &self.removing.lock())?;

        let queued = window.queued_rows();
        let tx = self.backend.read()?;
        let rows = rows_of(&*tx, &queued, Bucket::Revision)?;
        let values = rows_of(&*tx, &queued, Bucket::Key)?;
        let differing = rows.values().zip(values.values()).find(|(row, value)| row != value);
        ensure!(
            rows.len() == values.len() && differing.is_none(),
            "both buckets describe the same changes",
            differing
        );

        self.sizes.lock().check_invariants(rows.len() as u64)?;
        self.check_ring(&rows, &queued)?;
        self.check_index(rows)?;
        drop(tx);
        self.check_derived_hash()
    }

    /// Returns the live keys that have a lease. It blocks writers, so it is only for checks.
    pub fn attachments(&self) -> Vec<(LeaseId, Bytes)> {
        let index = self.index.read();
        let live = index.all_entries().filter_map(|entry| Some((entry.current()?.lease, entry)));
        live.filter(|(lease, _)| lease.0 != 0).map(|(lease, it)| (lease, it.key().into())).collect()
    }

    fn check_ring(&self, rows: &Rows, queued: &[Op]) -> Checked {
        let recent = self.recent.read();
        let mut puts =
            queued.iter().filter(|op| op.bucket() == Bucket::Key && op.value().is_some());
        if let Some((first, _)) = puts.next().and_then(|op| key::decode(op.key())) {
            ensure!(!recent.is_committed(first.main), "the backend has what is committed", first);
        }

        for event in recent.since(self.compact_revision() + 1).flat_map(|it| it.events.iter()) {
            let row = rows.get(&event.revision).map(|row| (&row.key, row.version.deleted));
            let expected = (&event.key, event.kind == EventKind::Delete);
            ensure!(row == Some(expected), "a recent event has its row", event.revision, row);
        }
        Ok(())
    }

    fn check_index(&self, mut rows: Rows) -> Checked {
        let newest = rows.last_key_value().map_or(1, |(revision, _)| revision.main);
        let restarted = newest.max(self.compact_revision());
        ensure!(restarted == self.revision(), "a start would find the current revision", restarted);

        let finished = self.compacting().is_none().then(|| self.compact_revision());
        let mut buffer = Vec::new();
        for entry in self.index.read().all_entries() {
            let key = entry.key_in(&mut buffer);
            let kept_from = finished.and_then(|main| entry.kept_from(main));
            let mut lease = None;
            for version in entry.versions() {
                let revision = version.revision();
                let row =
                    rows.remove(&revision).filter(|it| it.key == key && it.version == version);
                ensure!(row.is_some(), "a version has its row", version);
                ensure!(kept_from <= Some(revision), "a compaction leaves nothing behind", version);
                lease = row.map(|row| row.lease);
            }

            let current = entry.current();
            ensure!(
                current.is_none_or(|it| Some(it.lease) == lease),
                "a key knows its lease",
                current
            );
        }

        for removed in self.removing.lock().iter() {
            rows.remove(&removed.revision());
        }
        ensure!(rows.is_empty(), "a row is in the index or being deleted", rows.first_key_value());
        Ok(())
    }
}

/// Returns the rows that a bucket has after the `queued` operations.
fn rows_of(tx: &dyn ReadTx, queued: &[Op], bucket: Bucket) -> Checked<Rows> {
    let mut stored = Vec::new();
    tx.scan(bucket, b"", &mut |key, value| {
        stored.push(decode(bucket, key, value));
        ControlFlow::Continue(())
    })?;
    let mut rows = stored.into_iter().collect::<Checked<Rows>>()?;

    for op in queued.iter().filter(|op| op.bucket() == bucket) {
        let Some(value) = op.value() else {
            let (revision, deleted) = key::decode(op.key()).ok_or_else(|| undecodable(op.key()))?;
            let existed = rows.remove(&revision).is_some_and(|it| it.version.deleted == deleted);
            ensure!(existed, "a row is deleted once", revision);
            continue;
        };
        let (revision, row) = decode(bucket, op.key(), value)?;
        ensure!(rows.insert(revision, row).is_none(), "a row is written once", revision);
    }
    Ok(rows)
}

fn decode(bucket: Bucket, stored: &[u8], value: &[u8]) -> Checked<(Revision, Row)> {
    let (revision, deleted) = key::decode(stored).ok_or_else(|| undecodable(stored))?;
    let (key, create, version, lease) = if bucket == Bucket::Key {
        let kv = KeyValue::decode(value)?;
        (kv.key, kv.create_revision, kv.version, kv.lease)
    } else {
        let record = revision::decode(value).ok_or_else(|| undecodable(stored))?;
        (Bytes::copy_from_slice(record.key), record.create_revision, record.version, record.lease)
    };

    let version = Version { deleted, ..Version::put(revision, create, version) };
    Ok((revision, Row { key, version, lease: LeaseId(lease) }))
}

fn undecodable(stored: &[u8]) -> Violation {
    Violation { invariant: "a row decodes", evidence: vec![stored.escape_ascii().to_string()] }
}

#[cfg(test)]
mod tests;
