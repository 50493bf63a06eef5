//! `--namespace`: adds a prefix to the keys in requests, and removes it from the keys in responses.

use api::{
    etcdserverpb::{
        RequestOp, ResponseOp, TxnRequest, TxnResponse, request_op::Request, response_op::Response,
    },
    kv::{KeyValue, RawKeyValue},
    mvccpb::Event,
    range::prefix_end,
};
use bytes::Bytes;

/// A key prefix. An empty one changes nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Namespace(Bytes);

impl Namespace {
    pub(crate) fn new(prefix: &str) -> Namespace {
        Namespace(Bytes::copy_from_slice(prefix.as_bytes()))
    }

    pub(crate) fn is_set(&self) -> bool {
        !self.0.is_empty()
    }

    /// Adds the prefix to a range. A range without an upper bound ends with the namespace.
    pub(crate) fn add_prefix(&self, key: &mut Bytes, end: &mut Bytes) {
        if !self.is_set() {
            return;
        }
        *key = self.prefixed(key);
        if end.as_ref() == b"\0" {
            *end = prefix_end(&self.0);
        } else if !end.is_empty() {
            *end = self.prefixed(end);
        }
    }

    fn prefixed(&self, key: &[u8]) -> Bytes {
        [&self.0, key].concat().into()
    }

    pub(crate) fn prefix_txn(&self, txn: &mut TxnRequest) {
        if !self.is_set() {
            return;
        }
        for compare in &mut txn.compare {
            self.add_prefix(&mut compare.key, &mut compare.range_end);
        }
        for op in txn.success.iter_mut().chain(&mut txn.failure) {
            self.prefix_op(op);
        }
    }

    fn prefix_op(&self, op: &mut RequestOp) {
        match &mut op.request {
            Some(Request::RequestRange(r)) => self.add_prefix(&mut r.key, &mut r.range_end),
            Some(Request::RequestPut(r)) => r.key = self.prefixed(&r.key),
            Some(Request::RequestDeleteRange(r)) => self.add_prefix(&mut r.key, &mut r.range_end),
            Some(Request::RequestTxn(txn)) => self.prefix_txn(txn),
            None => {}
        }
    }

    /// Removes the prefix from a key. Returns `None` if the key is outside the namespace.
    pub(crate) fn strip(&self, key: &Bytes) -> Option<Bytes> {
        key.starts_with(&self.0).then(|| key.slice(self.0.len()..))
    }

    pub(crate) fn strip_kvs<'a>(&self, kvs: impl IntoIterator<Item = &'a mut RawKeyValue>) {
        if !self.is_set() {
            return;
        }
        for raw in kvs {
            // The cluster returns only keys in the requested range, so they have the prefix.
            let Ok(kv) = raw.decode() else { continue };
            if let Some(key) = self.strip(&kv.key) {
                *raw = KeyValue { key, ..kv }.to_raw();
            }
        }
    }

    pub(crate) fn strip_txn(&self, response: &mut TxnResponse) {
        if self.is_set() {
            response.responses.iter_mut().for_each(|op| self.strip_op(op));
        }
    }

    fn strip_op(&self, op: &mut ResponseOp) {
        match &mut op.response {
            Some(Response::ResponseRange(r)) => self.strip_kvs(&mut r.kvs),
            Some(Response::ResponsePut(r)) => self.strip_kvs(&mut r.prev_kv),
            Some(Response::ResponseDeleteRange(r)) => self.strip_kvs(&mut r.prev_kvs),
            Some(Response::ResponseTxn(r)) => self.strip_txn(r),
            None => {}
        }
    }

    pub(crate) fn strip_events(&self, events: &mut [Event]) {
        self.strip_kvs(events.iter_mut().flat_map(|it| it.kv.iter_mut().chain(&mut it.prev_kv)));
    }
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::RangeResponse;
    use client::kv::{created_at, get, put_op, range_op, txn};

    use super::*;

    fn with_prefix(prefix: &str, key: &'static str, end: &'static [u8]) -> (Bytes, Bytes) {
        let mut key = Bytes::from(key);
        let mut end = Bytes::from(end);
        Namespace::new(prefix).add_prefix(&mut key, &mut end);
        (key, end)
    }

    #[test]
    fn ranges_stay_below_the_prefix() {
        assert_eq!(with_prefix("p/", "a", b""), ("p/a".into(), "".into()));
        assert_eq!(with_prefix("p/", "a", b"c"), ("p/a".into(), "p/c".into()));
        assert_eq!(with_prefix("p/", "a", b"\0"), ("p/a".into(), "p0".into()));
        assert_eq!(with_prefix("p/", "\0", b"\0"), ("p/\0".into(), "p0".into()));
        assert_eq!(with_prefix("", "a", b"\0"), ("a".into(), "\0".into()));
    }

    #[test]
    fn nested_transactions_are_prefixed_and_stripped() {
        let namespace = Namespace::new("p/");
        let inner = txn(vec![created_at("k", 1)], vec![range_op(get("r"))], vec![]);
        let inner = RequestOp { request: Some(Request::RequestTxn(inner)) };
        let put = api::etcdserverpb::PutRequest { key: "w".into(), ..Default::default() };
        let mut outer = txn(vec![created_at("c", 1)], vec![inner], vec![put_op(put)]);
        namespace.prefix_txn(&mut outer);
        assert_eq!(outer.compare[0].key, "p/c");
        let Some(Request::RequestTxn(inner)) = &outer.success[0].request else { panic!() };
        assert_eq!(inner.compare[0].key, "p/k");
        let Some(Request::RequestRange(range)) = &inner.success[0].request else { panic!() };
        assert_eq!(range.key, "p/r");
        let Some(Request::RequestPut(put)) = &outer.failure[0].request else { panic!() };
        assert_eq!(put.key, "p/w");

        let kv = KeyValue { key: "p/r".into(), version: 3, ..KeyValue::default() }.to_raw();
        let range = RangeResponse { kvs: vec![kv], count: 1, ..RangeResponse::default() };
        let op = ResponseOp { response: Some(Response::ResponseRange(range)) };
        let inner = TxnResponse { responses: vec![op], ..TxnResponse::default() };
        let op = ResponseOp { response: Some(Response::ResponseTxn(inner)) };
        let mut response = TxnResponse { responses: vec![op], ..TxnResponse::default() };
        namespace.strip_txn(&mut response);
        let Some(Response::ResponseTxn(inner)) = &response.responses[0].response else { panic!() };
        let Some(Response::ResponseRange(range)) = &inner.responses[0].response else { panic!() };
        let kv = range.kvs[0].decode().unwrap();
        assert_eq!((kv.key.as_ref(), kv.version), (&b"r"[..], 3));
    }

    #[test]
    fn keys_outside_the_namespace_are_hidden() {
        assert_eq!(Namespace::new("p/").strip(&"p/a".into()), Some("a".into()));
        assert_eq!(Namespace::new("p/").strip(&"q/a".into()), None);
    }
}
