//! Rejects a transaction that puts a key twice, or both puts and deletes it.
//!
//! Deletes may overlap. The branches of a nested transaction exclude each other, so both may put
//! the same key. etcd has two gaps that clients may rely on. An open-ended delete (a `range_end` of
//! one zero byte) overlaps nothing. And a put in a nested transaction is compared with the deletes
//! of the enclosing level and of earlier nested transactions, but not of later ones.

use std::collections::{BTreeMap, BTreeSet};

use api::{
    error::Error,
    etcdserverpb::{DeleteRangeRequest, RequestOp, request_op::Request},
};

pub(super) fn check(ops: &[RequestOp]) -> Result<(), Error> {
    changes(ops).map(|_| ())
}

/// The keys that a branch changes.
#[derive(Default)]
struct Changed<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Deletes,
}

fn changes(ops: &[RequestOp]) -> Result<Changed<'_>, Error> {
    let mut all = Changed::default();
    for op in ops {
        if let Some(Request::RequestDeleteRange(delete)) = &op.request {
            all.deletes.add_request(delete);
        }
    }

    for op in ops {
        let Some(Request::RequestTxn(txn)) = &op.request else { continue };
        let success = changes(&txn.success)?;
        let failure = changes(&txn.failure)?;
        for &key in &success.puts {
            all.add_put(key)?;
        }
        // Only one branch runs, so both may put the same key.
        for &key in failure.puts.difference(&success.puts) {
            all.add_put(key)?;
        }
        all.deletes.add(success.deletes);
        all.deletes.add(failure.deletes);
    }

    for op in ops {
        if let Some(Request::RequestPut(put)) = &op.request {
            all.add_put(&put.key)?;
        }
    }
    Ok(all)
}

impl<'a> Changed<'a> {
    fn add_put(&mut self, key: &'a [u8]) -> Result<(), Error> {
        if !self.deletes.contains(key) && self.puts.insert(key) {
            return Ok(());
        }
        Err(Error::DuplicateKey)
    }
}

/// Disjoint ranges of deleted keys, as a map from start to exclusive end.
#[derive(Default)]
pub(crate) struct Deletes(BTreeMap<Vec<u8>, Vec<u8>>);

impl Deletes {
    pub(crate) fn add_request(&mut self, request: &DeleteRangeRequest) {
        let start = request.key.to_vec();
        let end = if request.range_end.is_empty() {
            // The smallest key after `key`.
            [&request.key[..], &[0]].concat()
        } else {
            request.range_end.to_vec()
        };
        self.add_span(start, end);
    }

    fn add(&mut self, other: Deletes) {
        for (start, end) in other.0 {
            self.add_span(start, end);
        }
    }

    /// Adds a span, and merges it with those that it touches. An empty span is ignored, and an
    /// open-ended delete looks like one.
    fn add_span(&mut self, mut start: Vec<u8>, mut end: Vec<u8>) {
        if end <= start {
            return;
        }
        while let Some((met_start, met_end)) = self.last_before(&end) {
            if met_end < start {
                break;
            }
            self.0.remove(&met_start);
            start = start.min(met_start);
            end = end.max(met_end);
        }
        self.0.insert(start, end);
    }

    /// Returns the last span that starts at or before `key`.
    fn last_before(&self, key: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
        let (start, end) = self.0.range(..=key.to_vec()).next_back()?;
        Some((start.clone(), end.clone()))
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.last_before(key).is_some_and(|(_, end)| key < &end[..])
    }
}
