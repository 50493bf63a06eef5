//! The error type of embedded members and clusters.

use std::time::Duration;

/// Why an embedded member did not start, or why it stopped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A flag is unknown, has an invalid value, or contradicts another one.
    #[error("invalid configuration: {0}")]
    Config(String),
    /// The member failed before it served clients, for example because a port or its data directory
    /// is in use.
    #[error("the member failed to start: {0}")]
    Start(String),
    /// The member was not ready within [`Builder::start_timeout`](crate::Builder::start_timeout).
    #[error("the member was not ready after {0:?}; check that a quorum of its cluster is running")]
    Timeout(Duration),
    /// The member stopped because of an error that would have ended the `oxetcd` process, such as a
    /// failed WAL sync or a violated invariant. It can be restarted once the cause is fixed.
    #[error("the member stopped after a fatal error: {0}")]
    Fatal(String),
    /// The member stopped because it was removed from its cluster.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// The member is not running, because it was stopped.
    #[error("the member is stopped")]
    Stopped,
    /// The member has stopped, but one of its threads is blocked, for example on a stalled disk.
    /// Its data directory may stay locked until that thread continues.
    #[error("the member has stopped but has not released its resources: {0}")]
    NotReleased(String),
}
