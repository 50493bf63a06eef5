//! Builders for the requests that tests send, and for the operations of transactions.

use api::etcdserverpb::{self as pb, request_op::Request, watch_request::RequestUnion};
use bytes::Bytes;

pub fn put_request(key: &str, value: impl Into<Bytes>) -> pb::PutRequest {
    pb::PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() }
}

pub fn range_request(key: &str, range_end: &str) -> pb::RangeRequest {
    let key = key.to_owned().into();
    let range_end = range_end.to_owned().into();
    pb::RangeRequest { key, range_end, ..Default::default() }
}

pub fn delete_request(key: &str, range_end: &str) -> pb::DeleteRangeRequest {
    let key = key.to_owned().into();
    let range_end = range_end.to_owned().into();
    pb::DeleteRangeRequest { key, range_end, prev_kv: false }
}

pub fn watch_request(create: pb::WatchCreateRequest) -> pb::WatchRequest {
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

pub fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

pub fn put_op(request: pb::PutRequest) -> pb::RequestOp {
    op(Request::RequestPut(request))
}

/// Returns an operation that puts a key with an empty value.
pub fn put(key: &str) -> pb::RequestOp {
    put_op(put_request(key, ""))
}

pub fn range(key: &str) -> pb::RequestOp {
    op(Request::RequestRange(range_request(key, "")))
}

pub fn delete(key: &str, range_end: &str) -> pb::RequestOp {
    op(Request::RequestDeleteRange(delete_request(key, range_end)))
}

pub fn nested(txn: pb::TxnRequest) -> pb::RequestOp {
    op(Request::RequestTxn(txn))
}

/// Returns a transaction without comparisons.
pub fn success(success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    pb::TxnRequest { success, ..Default::default() }
}
