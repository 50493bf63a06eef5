//! Builders for requests, and assertions about rejected requests.

use anyhow::Result;
use tonic::{Code, Status};

use crate::member::Member;

pub use cluster::requests::{
    delete, delete_request, nested, op, put, put_op, put_request, range, range_request, success,
    watch_request,
};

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
