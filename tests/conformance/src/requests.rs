//! Builders for transactions, and assertions about rejected requests.

use anyhow::Result;
use api::etcdserverpb::{self as pb, request_op::Request};
use tonic::{Code, Status};

use crate::member::Member;

/// Asserts the code and the message of an error.
#[track_caller]
pub fn assert_error<T: std::fmt::Debug>(result: Result<T, Status>, code: Code, message: &str) {
    let status = result.expect_err(message);
    assert_eq!((status.code(), status.message()), (code, message));
}

/// Asserts that the server still writes and reads, and that its next write gets
/// `expected_revision`.
pub async fn assert_alive(member: &mut Member, expected_revision: i64) -> Result<()> {
    let mut client = member.client().await;
    assert_eq!(client.put("alive", "yes").await?, expected_revision);
    assert!(client.get("alive").await?.is_some());
    member.assert_no_crash();
    Ok(())
}

pub fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

/// Returns an operation that puts a key with an empty value.
pub fn put(key: &str) -> pb::RequestOp {
    let put = pb::PutRequest { key: key.to_owned().into(), ..Default::default() };
    op(Request::RequestPut(put))
}

pub fn range(key: &str) -> pb::RequestOp {
    let range = pb::RangeRequest { key: key.to_owned().into(), ..Default::default() };
    op(Request::RequestRange(range))
}

pub fn delete(key: &str, range_end: &str) -> pb::RequestOp {
    let delete = pb::DeleteRangeRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        ..Default::default()
    };
    op(Request::RequestDeleteRange(delete))
}

pub fn nested(txn: pb::TxnRequest) -> pb::RequestOp {
    op(Request::RequestTxn(txn))
}

/// Returns a transaction without comparisons.
pub fn success(success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    pb::TxnRequest { success, ..Default::default() }
}
