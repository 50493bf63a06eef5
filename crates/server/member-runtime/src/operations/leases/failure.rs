//! The failures of requests that only the primary lessor can serve.

use api::error::Code;
use member_core::renewals::NotPrimary;

use crate::common::RpcError;

/// Why this member could not renew a lease or report its remaining time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseFailure {
    NotFound,
    /// This member is not the primary lessor, so the request must go to another one.
    NotPrimary,
    Failed(RpcError),
}

impl From<NotPrimary> for LeaseFailure {
    fn from(_: NotPrimary) -> LeaseFailure {
        LeaseFailure::NotPrimary
    }
}

impl From<RpcError> for LeaseFailure {
    fn from(failure: RpcError) -> LeaseFailure {
        LeaseFailure::Failed(failure)
    }
}

/// Returns etcd's error for a member that is not the primary lessor. Forwarding members retry after
/// it.
pub fn not_primary() -> RpcError {
    RpcError::new(Code::Unknown, "not a primary lessor".into())
}
