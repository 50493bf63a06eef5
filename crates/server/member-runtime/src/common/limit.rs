//! The limits that can refuse a client's request, and how a failed call names one.

use std::error::Error as _;

use api::error::Error;
use tonic::{Code, Status};

/// The limit that has caused a failure. A gRPC status carries it as its source, which is not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a limit has refused the request")]
pub(crate) struct Refusal {
    pub(crate) limit: Limit,
    /// Whether it has been counted and logged.
    pub(crate) is_reported: bool,
}

impl Refusal {
    /// Returns the refusal that a status carries, or the one that its error of etcd implies.
    pub(crate) fn of(status: &Status) -> Option<Refusal> {
        if let Some(refusal) = status.source().and_then(|source| source.downcast_ref::<Refusal>()) {
            return Some(*refusal);
        }
        let limit = match Error::from_message(status.message()) {
            Some(Error::TooManyRequests) => Limit::Overload,
            Some(Error::NoSpace) => Limit::Quota,
            Some(Error::RequestTooLarge) => Limit::RequestSize,
            Some(Error::TooManyOps) => Limit::TxnOps,
            _ if status.code() == Code::ResourceExhausted => Limit::Other,
            _ => return None,
        };
        Some(Refusal { limit, is_reported: false })
    }
}

/// A limit that can refuse a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The memory budget has no capacity now.
    Memory,
    /// The request, its response or its events would never fit into the memory budget.
    TooLarge,
    /// A connection or a response was ended, because it held memory or history that others needed.
    Stalled,
    /// A queue of the member is full.
    Overload,
    /// The quota of the backend or of a prefix, or the free space of the disk.
    Quota,
    /// The size of a request.
    RequestSize,
    /// The number of operations in a transaction.
    TxnOps,
    /// The number of streams of a connection.
    Streams,
    /// The audit log cannot be written.
    Audit,
    /// The etcd release before the migration may have served the call without a login.
    StricterLogin,
    /// It may have served the call with a token that is no longer valid.
    StricterToken,
    /// It may have served the call without this permission.
    StricterPermission,
    /// It may have accepted the invalid request.
    StricterInput,
    /// It also served clients at its peer URLs.
    StricterUrl,
    /// Any other limit, which its error names.
    Other,
}

impl Limit {
    /// Returns the name that scripts rely on, and what an operator can do.
    pub(crate) fn describe(self) -> (&'static str, &'static str) {
        match self {
            Limit::Memory => (
                "memory",
                "give the member more memory or raise --client-memory-bytes, or reduce the requests \
                 and watchers of the largest clients",
            ),
            Limit::TooLarge => (
                "too-large",
                "give the member more memory or raise --client-memory-bytes, because a retry will \
                 fail too",
            ),
            Limit::Stalled => (
                "stalled",
                "find out why the client reads or sends so slowly; if it held memory, raising \
                 --client-memory-bytes also helps",
            ),
            Limit::Overload => {
                ("overload", "reduce the load, or give the member a faster disk or more CPUs")
            }
            Limit::Quota => (
                "quota",
                "if this continues, free space or raise the quota of the backend or the prefix",
            ),
            Limit::RequestSize => {
                ("request-size", "send smaller requests, or raise --max-request-bytes")
            }
            Limit::TxnOps => ("txn-ops", "send shorter transactions, or raise --max-txn-ops"),
            Limit::Streams => {
                ("streams", "use more connections, or raise --max-concurrent-streams")
            }
            Limit::Audit => {
                ("audit", "if this continues, free or repair the disk of --audit-log-path")
            }
            Limit::StricterLogin => (
                "stricter-login",
                "give the client a user, or upgrade it to a version that logs in before this call, \
                 such as Patroni 4.1.1",
            ),
            Limit::StricterToken => (
                "stricter-token",
                "if this continues, upgrade the client to a version that logs in again after this \
                 error, such as Patroni 4.1.1",
            ),
            Limit::StricterPermission => (
                "stricter-permission",
                "grant the user the permission for all keys that the call reads or writes, \
                 including those of its lease, or the root role for a compaction or maintenance",
            ),
            Limit::StricterInput => (
                "stricter-input",
                "correct the client's request, which later releases of etcd also reject",
            ),
            Limit::StricterUrl => ("stricter-url", "give the client the member's client URL"),
            Limit::Other => ("other", "change the request, or the limit that the error names"),
        }
    }
}
