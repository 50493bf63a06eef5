//! Operations to make requests of, and what follows one that was refused.

use anyhow::Result;
use api::etcdserverpb::{self as pb, request_op::Request};
use tonic::{Code, Status};

use crate::member::Member;

/// Checks code and text of an error.
#[track_caller]
pub fn assert_error<T: std::fmt::Debug>(result: Result<T, Status>, code: Code, message: &str) {
    let status = result.expect_err(message);
    assert_eq!((status.code(), status.message()), (code, message));
}

/// Writes and reads: the server is alive, and nothing else was written meanwhile.
pub async fn assert_alive(member: &mut Member, expected_revision: i64) -> Result<()> {
    let mut client = member.client().await;
    assert_eq!(client.put("alive", "yes").await?, expected_revision);
    assert!(client.get("alive").await?.is_some());
    member.assert_sound();
    Ok(())
}

pub fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

/// An operation that puts a key without a value.
pub fn put(key: &str) -> pb::RequestOp {
    let put = pb::PutRequest { key: key.to_owned().into(), ..Default::default() };
    op(Request::RequestPut(put))
}

/// An operation that reads a key.
pub fn range(key: &str) -> pb::RequestOp {
    let range = pb::RangeRequest { key: key.to_owned().into(), ..Default::default() };
    op(Request::RequestRange(range))
}

/// An operation that deletes the keys up to `range_end`.
pub fn delete(key: &str, range_end: &str) -> pb::RequestOp {
    let delete = pb::DeleteRangeRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        ..Default::default()
    };
    op(Request::RequestDeleteRange(delete))
}

/// A transaction within a transaction.
pub fn nested(txn: pb::TxnRequest) -> pb::RequestOp {
    op(Request::RequestTxn(txn))
}

/// A transaction that does this without comparing anything.
pub fn success(success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    pb::TxnRequest { success, ..Default::default() }
}
