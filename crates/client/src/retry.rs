//! Decides which failed calls are retried. The retry loop is in [`crate::client`].
//!
//! As in etcd, idempotent calls are retried while the cluster is unavailable, and a write is
//! retried only if it was certainly not applied. A request that was never sent does not get here,
//! because [`crate::channel`] moves it to another connection.

use std::time::Duration;

use rand::RngExt;
use tonic::Code;

use crate::{channel::is_not_sent, error::Error};

/// The maximum number of attempts of one unary call.
pub(crate) const MAX_ATTEMPTS: usize = 100;
/// The attempts with a rejected token of a proxy's caller. A concurrent change of roles or a single
/// member may be the cause, but only the caller can replace a token that has expired.
pub(crate) const CALLER_TOKEN_ATTEMPTS: usize = 5;
/// The pause after each round of attempts on a quorum of the endpoints.
const PAUSE: Duration = Duration::from_millis(25);
/// The fraction by which a pause varies randomly.
const JITTER: f64 = 0.1;

/// Whether a call may be applied twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    /// Reads and idempotent changes.
    Repeatable,
    /// Writes, which are applied at most once.
    Once,
    /// Calls of a diagnosis, whose failures are neither retried nor logged.
    Probe,
}

/// What to do about a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Fail,
    Again,
    /// Fetch a new token, then retry.
    Authenticate,
}

/// The inputs of the decision, apart from the error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetryContext {
    pub(crate) policy: Policy,
    pub(crate) has_password: bool,
    /// Whether the client uses a fixed token, which it cannot refresh.
    pub(crate) has_token: bool,
    pub(crate) endpoints: usize,
}

/// Decides what to do after a failed attempt.
pub(crate) fn next(error: &Error, context: RetryContext) -> Next {
    use api::error::Error as Etcd;
    if !context.has_token {
        if error.is(Etcd::UserEmpty) && context.has_password {
            return Next::Authenticate;
        }
        // The request was rejected before it had any effect. A client that is identified by its
        // certificate has no token to refresh, and only repeats the request.
        if error.is(Etcd::InvalidAuthToken) || error.is(Etcd::AuthOldRevision) {
            return if context.has_password { Next::Authenticate } else { Next::Again };
        }
    }
    // A learner rejected the request, and another endpoint may be a voting member.
    if error.is(Etcd::NotSupportedForLearner) && context.endpoints > 1 {
        return Next::Again;
    }
    if is_not_sent(error) {
        return Next::Again;
    }
    match (context.policy, error.code()) {
        // `DeadlineExceeded` comes from the server or a proxy. The caller's own deadline is handled
        // earlier.
        (Policy::Repeatable, Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled) => {
            Next::Again
        }
        _ => Next::Fail,
    }
}

/// Returns the pause before an attempt, if any. Attempts are numbered from 0.
pub(crate) fn pause(attempt: usize, endpoints: usize) -> Option<Duration> {
    let quorum = endpoints / 2 + 1;
    let due = attempt > 0 && attempt.is_multiple_of(quorum);
    due.then(|| jitter(PAUSE))
}

/// Varies a duration randomly by up to [`JITTER`].
pub(crate) fn jitter(duration: Duration) -> Duration {
    duration.mul_f64(1.0 + JITTER * rand::rng().random_range(-1.0..1.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::channel::NOT_SENT;

    fn status(code: Code, message: &str) -> Error {
        Error::Status { code, message: message.to_owned() }
    }

    fn context(policy: Policy) -> RetryContext {
        RetryContext { policy, has_password: false, has_token: false, endpoints: 3 }
    }

    #[test]
    fn a_write_that_may_be_applied_is_never_repeated() {
        for (code, message) in [
            (Code::Unavailable, "error reading from server: EOF"),
            (Code::Unavailable, "etcdserver: leader changed"),
            (Code::Unavailable, "etcdserver: request timed out"),
            (Code::DeadlineExceeded, "context deadline exceeded"),
            (Code::Cancelled, "context canceled"),
            (Code::Unknown, "?"),
            (Code::Internal, "?"),
        ] {
            let error = status(code, message);
            assert_eq!(next(&error, context(Policy::Once)), Next::Fail, "{error}");
        }
    }

    #[test]
    fn an_unprocessed_request_is_sent_again() {
        let refused = status(Code::Unavailable, NOT_SENT);
        assert_eq!(next(&refused, context(Policy::Once)), Next::Again);
    }

    #[test]
    fn reads_wait_out_unavailability_only() {
        let read = context(Policy::Repeatable);
        let again = status(Code::Unavailable, "etcdserver: no leader");
        assert_eq!(next(&again, read), Next::Again);
        let compacted = api::error::Error::Compacted.message();
        assert_eq!(next(&status(Code::OutOfRange, compacted), read), Next::Fail);
        assert_eq!(next(&status(Code::Internal, "?"), read), Next::Fail);
    }

    #[test]
    fn refused_tokens_are_fetched_again_unless_signed_elsewhere() {
        let refused = status(Code::Unauthenticated, "etcdserver: invalid auth token");
        let write = context(Policy::Once);
        let by_password = RetryContext { has_password: true, ..write };
        let by_token = RetryContext { has_token: true, ..write };
        assert_eq!(next(&refused, by_password), Next::Authenticate);
        assert_eq!(next(&refused, write), Next::Again);
        assert_eq!(next(&refused, by_token), Next::Fail);
        let empty = status(Code::InvalidArgument, "etcdserver: user name is empty");
        assert_eq!(next(&empty, by_password), Next::Authenticate);
        assert_eq!(next(&empty, write), Next::Fail);
    }

    #[test]
    fn a_learner_is_skipped_if_there_are_other_endpoints() {
        let learner = status(Code::FailedPrecondition, "etcdserver: rpc not supported for learner");
        assert_eq!(next(&learner, context(Policy::Once)), Next::Again);
        let alone = RetryContext { endpoints: 1, ..context(Policy::Once) };
        assert_eq!(next(&learner, alone), Next::Fail);
    }

    #[test]
    fn there_is_a_pause_after_each_round_over_a_quorum() {
        let pauses: Vec<_> = (0..7).map(|attempt| pause(attempt, 3).is_some()).collect();
        assert_eq!(pauses, [false, false, true, false, true, false, true]);
        assert!(pause(1, 1).is_some_and(|pause| pause < Duration::from_millis(28)));
    }
}
