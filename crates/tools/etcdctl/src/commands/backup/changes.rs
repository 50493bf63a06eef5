//! What it takes to have keys as they were: the keys of two states side by side, and the transactions that
//! write the difference.

use std::{cmp::Ordering, collections::VecDeque};

use api::{
    etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest},
    kv::KeyValue,
};
use bytes::Bytes;
use client::kv::{delete_op, put_op, txn, written_at};
use go_flags::exit::Failure;

/// Keys that are read at once.
const PAGE: i64 = 1000;
/// Bytes of keys and values in one transaction, well below what etcd accepts.
const BYTES_MAX: usize = 1 << 20;

/// Keys that were read, and whether there are more.
type Page = Result<(Vec<KeyValue>, bool), Failure>;

/// A key that differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    /// What it is now, if it is there.
    pub(super) now: Option<KeyValue>,
    /// What it was, if it was there.
    pub(super) then: Option<KeyValue>,
}

impl Change {
    /// The key.
    pub(super) fn key(&self) -> Bytes {
        let kv = self.now.as_ref().or(self.then.as_ref());
        kv.map(|kv| kv.key.clone()).unwrap_or_default()
    }

    /// Whether the key was created since.
    pub(super) fn is_newer(&self) -> bool {
        self.then.is_none()
    }

    fn bytes(&self) -> usize {
        self.key().len() + self.then.as_ref().map_or(0, |kv| kv.value.len())
    }
}

/// The keys of a range in their order, read page by page with `read`.
pub(super) struct Keys<R> {
    request: RangeRequest,
    read: R,
    page: VecDeque<KeyValue>,
    is_done: bool,
}

impl<R: FnMut(&RangeRequest) -> Page> Keys<R> {
    /// Those that `request` asks for.
    pub(super) fn new(request: RangeRequest, read: R) -> Keys<R> {
        let request = RangeRequest { limit: PAGE, ..request };
        Keys { request, read, page: VecDeque::new(), is_done: false }
    }

    fn peek(&mut self) -> Result<Option<&KeyValue>, Failure> {
        if self.page.is_empty() && !self.is_done {
            let (kvs, has_more) = (self.read)(&self.request)?;
            if let Some(last) = kvs.last() {
                self.request.key = [&last.key[..], &[0]].concat().into();
            }
            self.is_done = !has_more || kvs.is_empty();
            self.page = kvs.into();
        }
        Ok(self.page.front())
    }
}

/// The keys whose values differ, in their order.
pub(super) fn changes<N, T>(now: &mut Keys<N>, then: &mut Keys<T>) -> Result<Vec<Change>, Failure>
where
    N: FnMut(&RangeRequest) -> Page,
    T: FnMut(&RangeRequest) -> Page,
{
    let mut changes = Vec::new();
    loop {
        let order = match (now.peek()?, then.peek()?) {
            (None, None) => return Ok(changes),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(now), Some(then)) => now.key.cmp(&then.key),
        };
        let now = if order.is_le() { now.page.pop_front() } else { None };
        let then = if order.is_ge() { then.page.pop_front() } else { None };
        let value = |kv: &Option<KeyValue>| kv.as_ref().map(|kv| kv.value.clone());
        if value(&now) != value(&then) {
            changes.push(Change { now, then });
        }
    }
}

/// Transactions of at most `ops_max` changes each, with the number of them. One fails as a whole if a key
/// is not as it was read.
pub(super) fn transactions(changes: &[Change], ops_max: usize) -> Vec<(TxnRequest, usize)> {
    let mut transactions = Vec::new();
    let mut rest = changes;
    while !rest.is_empty() {
        let mut bytes = 0;
        let fits = |change: &&Change| {
            bytes += change.bytes();
            bytes <= BYTES_MAX
        };
        let count = rest.iter().take(ops_max).take_while(fits).count().max(1);
        let (batch, others) = rest.split_at(count);
        rest = others;
        let compare = batch.iter().map(|change| {
            let revision = change.now.as_ref().map_or(0, |kv| kv.mod_revision);
            written_at(change.key(), revision)
        });
        let write = batch.iter().map(|change| match &change.then {
            None => delete_op(DeleteRangeRequest { key: change.key(), ..Default::default() }),
            Some(then) => put_op(PutRequest {
                key: then.key.clone(),
                value: then.value.clone(),
                // The lease that it had is over. One that it has now stays.
                ignore_lease: change.now.is_some(),
                ..PutRequest::default()
            }),
        });
        transactions.push((txn(compare.collect(), write.collect(), Vec::new()), count));
    }
    transactions
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::{compare::TargetUnion, request_op::Request};

    use super::*;

    fn kv(key: &str, value: &str, mod_revision: i64) -> KeyValue {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        KeyValue { key, value, mod_revision, ..KeyValue::default() }
    }

    /// Pages of two keys.
    fn keys(kvs: Vec<KeyValue>) -> Keys<impl FnMut(&RangeRequest) -> Page> {
        Keys::new(RangeRequest::default(), move |request: &RangeRequest| {
            let rest: Vec<_> = kvs.iter().filter(|kv| kv.key >= request.key).cloned().collect();
            Ok((rest.iter().take(2).cloned().collect(), rest.len() > 2))
        })
    }

    #[test]
    fn only_what_differs_is_written_and_only_if_it_is_as_it_was_read() {
        let now = vec![kv("a", "1", 5), kv("b", "new", 6), kv("c", "", 7), kv("e", "1", 8)];
        let then = vec![kv("a", "1", 2), kv("b", "old", 3), kv("d", "1", 4), kv("e", "1", 4)];
        let found = changes(&mut keys(now), &mut keys(then)).unwrap();
        let short: Vec<_> = found.iter().map(|of| (of.key(), of.is_newer())).collect();
        let expected = [("b", false), ("c", true), ("d", false)];
        assert_eq!(short, expected.map(|(key, is_newer)| (Bytes::from(key), is_newer)));

        let written = transactions(&found, 2);
        assert_eq!(written.iter().map(|(_, count)| *count).collect::<Vec<_>>(), [2, 1]);
        let (first, second) = (&written[0].0, &written[1].0);
        let revisions: Vec<_> = first.compare.iter().map(|of| of.target_union.clone()).collect();
        assert_eq!(revisions, [6, 7].map(|of| Some(TargetUnion::ModRevision(of))));
        assert!(matches!(first.success[1].request, Some(Request::RequestDeleteRange(_))));
        let Some(Request::RequestPut(put)) = &second.success[0].request else { panic!() };
        assert_eq!((&put.key[..], &put.value[..], put.ignore_lease), (&b"d"[..], &b"1"[..], false));
        assert_eq!(second.compare[0].target_union, Some(TargetUnion::ModRevision(0)));
    }

    #[test]
    fn large_values_have_transactions_of_their_own() {
        let large = "x".repeat(BYTES_MAX / 2 + 1);
        let then = |key| Change { now: None, then: Some(kv(key, &large, 1)) };
        let written = transactions(&[then("a"), then("b"), then("c")], 128);
        assert_eq!(written.len(), 3);
        assert!(transactions(&[], 128).is_empty());
    }
}
