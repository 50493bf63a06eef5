//! Functions that construct request messages. Most programs use the builders of [`Kv`](crate::Kv)
//! instead.

use api::{
    etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp,
        ResponseOp, TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        range_request::{SortOrder, SortTarget},
        request_op::Request,
        response_op::Response,
    },
    range::prefix_end,
};
use bytes::Bytes;

/// Returns a request for one key.
pub fn get(key: impl Into<Bytes>) -> RangeRequest {
    RangeRequest { key: key.into(), ..RangeRequest::default() }
}

/// Returns a request for the key with this prefix that was created first.
pub fn first_created(prefix: &str) -> RangeRequest {
    by_creation(prefix, SortOrder::Ascend)
}

/// Returns a request for the newest key with this prefix that was created at or before revision
/// `max`.
pub fn last_created(prefix: &str, max: i64) -> RangeRequest {
    RangeRequest { max_create_revision: max, ..by_creation(prefix, SortOrder::Descend) }
}

fn by_creation(prefix: &str, order: SortOrder) -> RangeRequest {
    RangeRequest {
        range_end: prefix_end(prefix.as_bytes()),
        limit: 1,
        sort_order: order.into(),
        sort_target: SortTarget::Create.into(),
        ..get(prefix.to_owned())
    }
}

/// Returns a condition that holds if the key was created at this revision, or, for 0, does not
/// exist.
pub fn created_at(key: impl Into<Bytes>, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.into(),
        range_end: Bytes::new(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
    }
}

/// Returns a condition that holds if the key was last modified at this revision, or, for 0, does
/// not exist.
pub fn written_at(key: impl Into<Bytes>, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.into(),
        range_end: Bytes::new(),
        target_union: Some(TargetUnion::ModRevision(revision)),
    }
}

/// Returns a transaction that runs `then` if every condition holds, and `otherwise` if not.
pub fn txn(compare: Vec<Compare>, then: Vec<RequestOp>, otherwise: Vec<RequestOp>) -> TxnRequest {
    TxnRequest { compare, success: then, failure: otherwise }
}

/// Wraps a read for use in a transaction.
pub fn range_op(request: RangeRequest) -> RequestOp {
    RequestOp { request: Some(Request::RequestRange(request)) }
}

/// Wraps a put for use in a transaction.
pub fn put_op(request: PutRequest) -> RequestOp {
    RequestOp { request: Some(Request::RequestPut(request)) }
}

/// Wraps a deletion for use in a transaction.
pub fn delete_op(request: DeleteRangeRequest) -> RequestOp {
    RequestOp { request: Some(Request::RequestDeleteRange(request)) }
}

/// Returns the response at `index` of a transaction, if that operation was a read.
pub fn range_answer(responses: &[ResponseOp], index: usize) -> Option<&RangeResponse> {
    match responses.get(index)?.response.as_ref()? {
        Response::ResponseRange(range) => Some(range),
        _ => None,
    }
}
