//! Compares the keys of two states, and writes the differences in transactions that never overwrite
//! a concurrent write.
//!
//! A transaction has at most one object of each Kubernetes resource. The clients of kube-apiserver
//! resume a watch after the last revision that they saw, so they would miss the other objects with
//! that revision.

use std::{cmp::Ordering, collections::HashSet};

use api::{
    etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest},
    kv::KeyValue,
};
use bytes::Bytes;
use client::kv::{delete_op, put_op, txn, written_at};
use go_flags::exit::{Failure, Outcome};
use key_view::decode::is_kubernetes;
use prost::Message;

use crate::source::Keys;

/// The maximum size of the keys and values in one transaction. It is well below etcd's request
/// limit.
const BYTES_MAX: usize = 1 << 20;

/// A key in both states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its current version, if it exists.
    pub now: Option<KeyValue>,
    /// Its version in the other state, if it exists there.
    pub then: Option<KeyValue>,
}

impl Change {
    pub fn key(&self) -> &Bytes {
        &self.now.as_ref().or(self.then.as_ref()).expect("a key is in one of the states").key
    }

    pub fn differs(&self) -> bool {
        let (now, then) = self.values();
        now != then
    }

    /// Returns the current value and that in the other state.
    pub fn values(&self) -> (Option<&[u8]>, Option<&[u8]>) {
        (self.now.as_ref().map(|kv| &kv.value[..]), self.then.as_ref().map(|kv| &kv.value[..]))
    }

    /// Returns the part of the key that all objects of its resource share, if it holds a Kubernetes
    /// object. That is the key without the namespace and the name. All cluster-scoped resources of
    /// a group count as one, because an encrypted value does not show whether it has a namespace.
    fn resource(&self) -> Option<&[u8]> {
        let kv = self.then.iter().chain(&self.now).find(|kv| is_kubernetes(&kv.value))?;
        Some(kv.key.rsplitn(3, |byte| *byte == b'/').nth(2).unwrap_or_default())
    }

    fn bytes(&self) -> usize {
        // The key is in the comparison and in the write.
        2 * self.key().len() + self.then.as_ref().map_or(0, |kv| kv.value.len())
    }
}

/// Returns the next key that is in either range, whether or not its values differ.
pub fn next_pair(now: &mut Keys<'_>, then: &mut Keys<'_>) -> Result<Option<Change>, Failure> {
    let order = match (now.peek()?, then.peek()?) {
        (None, None) => return Ok(None),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (Some(now), Some(then)) => now.key.cmp(&then.key),
    };
    let now = if order.is_le() { now.pop()? } else { None };
    let then = if order.is_ge() { then.pop()? } else { None };
    Ok(Some(Change { now, then }))
}

/// The progress of [`write`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// The number of changes that were committed.
    pub count: usize,
    /// The keys that were skipped because another client wrote them after they were read.
    pub conflicts: Vec<Bytes>,
}

/// Writes the changes in order, at most `ops_max` in a transaction. `commit` returns whether the
/// comparisons of a transaction held. If not, the transaction is halved until the modified keys are
/// found, and all others are still written.
pub fn write(
    changes: &[Change],
    ops_max: usize,
    commit: &mut dyn FnMut(TxnRequest) -> Result<bool, Failure>,
    written: &mut Written,
) -> Outcome {
    let mut rest = changes;
    while !rest.is_empty() {
        let mut bytes = 0;
        let mut resources = HashSet::new();
        let fitting = rest.iter().take(ops_max).take_while(|&change| {
            bytes += change.bytes();
            bytes <= BYTES_MAX && change.resource().is_none_or(|of| resources.insert(of))
        });
        let count = fitting.count().max(1);
        let (batch, others) = rest.split_at(count);
        rest = others;
        match (commit(transaction(batch))?, batch) {
            (true, _) => written.count += count,
            (false, [change]) => written.conflicts.push(change.key().clone()),
            (false, _) => write(batch, count.div_ceil(2), commit, written)?,
        }
    }
    Ok(())
}

/// Returns a transaction that needs the same permissions as the changes, but whose comparison never
/// holds.
pub fn probe(batch: &[Change]) -> TxnRequest {
    let put =
        |change: &Change| put_op(PutRequest { key: change.key().clone(), ..PutRequest::default() });
    let delete = |change: &Change| {
        delete_op(DeleteRangeRequest { key: change.key().clone(), ..Default::default() })
    };
    let writes = batch.iter().map(|of| if of.then.is_some() { put(of) } else { delete(of) });
    let never = batch.iter().take(1).map(|change| written_at(change.key().clone(), -1));
    txn(never.collect(), writes.collect(), Vec::new())
}

/// Returns the largest transaction that [`write`] would send, but with a comparison that never
/// holds.
pub fn largest_probe(changes: &[Change], ops_max: usize) -> Result<Option<TxnRequest>, Failure> {
    let mut largest = TxnRequest::default();
    let mut bytes = 0;
    let mut measure = |request: TxnRequest| {
        if request.encoded_len() > bytes {
            bytes = request.encoded_len();
            largest = request;
        }
        Ok(true)
    };
    write(changes, ops_max, &mut measure, &mut Written::default())?;
    let Some(first) = largest.compare.first_mut() else { return Ok(None) };
    *first = written_at(first.key.clone(), -1);
    Ok(Some(largest))
}

fn transaction(batch: &[Change]) -> TxnRequest {
    let compare = batch.iter().map(|change| {
        let revision = change.now.as_ref().map_or(0, |kv| kv.mod_revision);
        written_at(change.key().clone(), revision)
    });
    let write = batch.iter().map(|change| match &change.then {
        None => delete_op(DeleteRangeRequest { key: change.key().clone(), ..Default::default() }),
        Some(then) => put_op(PutRequest {
            key: then.key.clone(),
            value: then.value.clone(),
            // An existing key keeps its current lease. The earlier lease is never restored.
            ignore_lease: change.now.is_some(),
            ..PutRequest::default()
        }),
    });
    txn(compare.collect(), write.collect(), Vec::new())
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::{compare::TargetUnion, request_op::Request};

    use super::*;

    fn kv(key: &str, value: &str, mod_revision: i64) -> Option<KeyValue> {
        let key = key.to_owned().into();
        let value = value.to_owned().into();
        Some(KeyValue { key, value, mod_revision, ..KeyValue::default() })
    }

    fn missing(keys: &str, value: &str) -> Vec<Change> {
        keys.split(' ').map(|key| Change { now: None, then: kv(key, value, 1) }).collect()
    }

    #[test]
    fn a_key_is_written_only_if_it_is_as_it_was_read() {
        let request = transaction(&[
            Change { now: kv("b", "new", 6), then: kv("b", "old", 3) },
            Change { now: kv("c", "", 7), then: None },
            Change { now: None, then: kv("d", "1", 4) },
        ]);
        let revisions: Vec<_> = request.compare.iter().map(|of| of.target_union.clone()).collect();
        assert_eq!(revisions, [6, 7, 0].map(|of| Some(TargetUnion::ModRevision(of))));
        assert!(matches!(request.success[1].request, Some(Request::RequestDeleteRange(_))));
        for (at, value, keeps_lease) in [(0, "old", true), (2, "1", false)] {
            let Some(Request::RequestPut(put)) = &request.success[at].request else { panic!() };
            assert_eq!((&put.value[..], put.ignore_lease), (value.as_bytes(), keeps_lease));
        }
    }

    #[test]
    fn a_concurrent_write_skips_only_its_own_key() {
        let mut stored = Vec::new();
        let mut written = Written::default();
        let mut commit = |request: TxnRequest| {
            let keys: Vec<Bytes> = request.compare.into_iter().map(|of| of.key).collect();
            let holds = !keys.iter().any(|key| key == "c" || key == "g");
            stored.extend(keys.into_iter().filter(|_| holds));
            Ok(holds)
        };
        write(&missing("a b c d e f g", "1"), 5, &mut commit, &mut written).unwrap();
        assert_eq!(stored, ["a", "b", "d", "e", "f"]);
        assert_eq!(written, Written { count: 5, conflicts: vec!["c".into(), "g".into()] });
    }

    #[test]
    fn only_objects_of_one_kubernetes_resource_need_separate_transactions() {
        let object = r#"{"apiVersion":"v1","kind":"Any"}"#;
        let deleted = |key| Change { now: kv(key, object, 1), then: None };
        for (changes, expected) in [
            (missing("/r/pods/a/1 /r/pods/a/2 /r/pods/b/1", object), &[1, 1, 1][..]),
            (missing("/r/secrets/a/1 /r/secrets/b/1", "k8s:enc:aescbc:v1:key1:..."), &[1, 1]),
            (missing("/r/minions/1 /r/minions/2", object), &[1, 1]),
            (vec![deleted("/r/pods/a/1"), deleted("/r/pods/a/2")], &[1, 1]),
            (missing("/r/pods/a/1 /r/roles/a/1 /r/x.io/pods/a/1 /r/pods/a/2", object), &[3, 1]),
            (missing("/shop/prices/1 /shop/prices/2 /shop/prices/3", r#"{"kind":"tea"}"#), &[3]),
        ] {
            let mut sizes = Vec::new();
            let mut commit = |request: TxnRequest| {
                sizes.push(request.success.len());
                Ok(true)
            };
            write(&changes, 128, &mut commit, &mut Written::default()).unwrap();
            assert_eq!(sizes, expected, "{changes:?}");
        }
    }

    #[test]
    fn large_values_get_their_own_transactions_and_a_failure_keeps_the_count() {
        let mut sizes = Vec::new();
        let mut written = Written::default();
        let mut commit = |request: TxnRequest| {
            sizes.push(request.success.len());
            if sizes.len() < 3 { Ok(true) } else { Err(Failure::error("no leader")) }
        };
        let changes = missing("a b c d", &"x".repeat(BYTES_MAX / 2 + 1));
        assert!(write(&changes, 128, &mut commit, &mut written).is_err());
        assert_eq!((sizes, written.count), (vec![1, 1, 1], 2));
    }
}
