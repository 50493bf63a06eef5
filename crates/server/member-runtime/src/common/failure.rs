//! The error type of requests, and its conversion to a gRPC status.

use std::{borrow::Cow, sync::Arc};

use api::error::{Code, Error};
use apply::ApplyError;
use mvcc::ReadError;

use super::{Limit, Refusal, fatal::fatal};

/// The reason why a request failed, as its client will see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RpcError {
    code: Code,
    message: Cow<'static, str>,
    /// The row of etcd's error table, if this failure is one.
    known: Option<Error>,
    refusal: Option<Refusal>,
    bad_input: Option<BadInput>,
}

/// A fault of a request that is not in etcd's error table, and that the dispatcher acts on. A gRPC
/// status carries it as its source, which is not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadInput {
    #[error("the new password is too long for bcrypt")]
    LongPassword,
    #[error("the request has an unknown compression")]
    UnknownEncoding,
}

impl BadInput {
    pub fn of(status: &tonic::Status) -> Option<BadInput> {
        std::error::Error::source(status)?.downcast_ref::<BadInput>().copied()
    }
}

impl RpcError {
    /// etcd's error for a request whose own deadline has passed. Go's client repeats any call that
    /// fails with this code before its deadline, so a write gets it only if it cannot be applied.
    pub const DEADLINE: RpcError = RpcError {
        code: Code::DeadlineExceeded,
        message: Cow::Borrowed("context deadline exceeded"),
        known: None,
        refusal: None,
        bad_input: None,
    };

    /// Sends a client to another member. Go's client repeats even a write after exactly this text,
    /// so a write gets it only if nothing has been proposed.
    pub const REDIRECT: RpcError =
        RpcError::new(Code::Unavailable, Cow::Borrowed("there is no connection available"));

    /// Returns whether this is the given error of etcd's table.
    pub fn is(&self, error: Error) -> bool {
        self.known == Some(error)
    }

    /// Returns whether this is etcd's `too many requests`, or its form for a lack of memory.
    pub(crate) fn is_overload(&self) -> bool {
        self.is(Error::TooManyRequests) || self.refusal.is_some_and(|it| it.limit == Limit::Memory)
    }

    /// Returns whether the cluster gave no answer, as opposed to rejecting the request.
    pub(crate) fn is_unanswered(&self) -> bool {
        matches!(self.code, Code::Unavailable | Code::DeadlineExceeded) && self.refusal.is_none()
    }

    /// Creates a failure that is not in etcd's error table. [`RpcError::is`] never matches it.
    pub const fn new(code: Code, message: Cow<'static, str>) -> RpcError {
        RpcError { code, message, known: None, refusal: None, bad_input: None }
    }

    /// Names the limit that has caused this failure, so that a call which ends with it is reported.
    pub const fn caused_by(mut self, limit: Limit) -> RpcError {
        self.refusal = Some(Refusal { limit, is_reported: false });
        self
    }

    /// Like [`RpcError::caused_by`], for a refusal that must not be reported again.
    pub(crate) fn reported(self, limit: Limit) -> RpcError {
        RpcError { refusal: Some(Refusal { limit, is_reported: true }), ..self }
    }

    /// Names the fault of the request, for [`BadInput::of`].
    pub fn for_input(self, bad_input: BadInput) -> RpcError {
        RpcError { bad_input: Some(bad_input), ..self }
    }

    /// Replaces the code. The result is no longer a row of etcd's error table.
    pub fn with_code(self, code: Code) -> RpcError {
        RpcError { code, known: None, ..self }
    }

    /// Reports that the response to a write could not be read, although the write has been applied.
    /// Neither the code nor its HTTP status makes a client repeat the request.
    pub fn after_write(self) -> RpcError {
        let text = format!(
            "etcdserver: the request has been applied and must not be repeated, but its response \
             could not be read: {}",
            self.message
        );
        RpcError::new(Code::FailedPrecondition, text.into())
    }

    /// Makes the failure of a login recognizable as temporary, if it is. Go's client logs in before
    /// it reopens a stream, and ends all its watches if that fails with any error of etcd's table.
    /// `no leader` stays as it is, because only a client that wants this to happen gets it.
    pub fn of_login(self) -> RpcError {
        let is_temporary = self.code == Code::Unavailable || self.is_overload();
        if !is_temporary || self.is(Error::NoLeader) || self == RpcError::REDIRECT {
            return self;
        }
        let message = format!("{}; repeat the login", self.message).into();
        RpcError { code: Code::Unavailable, message, known: None, ..self }
    }

    /// Returns the exact text that the client receives.
    pub fn message(&self) -> &str {
        &self.message
    }
}

impl From<Error> for RpcError {
    fn from(error: Error) -> RpcError {
        RpcError {
            code: error.code(),
            message: error.message().into(),
            known: Some(error),
            refusal: None,
            bad_input: None,
        }
    }
}

impl From<ReadError> for RpcError {
    fn from(error: ReadError) -> RpcError {
        match error {
            ReadError::Compacted => Error::Compacted.into(),
            ReadError::Future => Error::FutureRev.into(),
            ReadError::Storage(error) => error.into(),
        }
    }
}

impl From<backend::Error> for RpcError {
    /// A corrupt row fails only the request that reads it. Any other backend error is fatal.
    fn from(error: backend::Error) -> RpcError {
        if error.is_corruption() {
            return Error::Corrupt.into();
        }
        fatal("failed to read from the backend", &error)
    }
}

impl From<ApplyError> for RpcError {
    fn from(error: ApplyError) -> RpcError {
        RpcError {
            code: error.code,
            known: error.known,
            message: error.into_message(),
            refusal: None,
            bad_input: None,
        }
    }
}

impl From<::auth::Error> for RpcError {
    fn from(error: ::auth::Error) -> RpcError {
        RpcError {
            code: error.code,
            message: error.message.into(),
            known: error.known,
            refusal: None,
            bad_input: None,
        }
    }
}

impl From<RpcError> for tonic::Status {
    fn from(failure: RpcError) -> tonic::Status {
        let mut status =
            tonic::Status::new(tonic::Code::from(failure.code as i32), failure.message);
        if let Some(refusal) = failure.refusal {
            status.set_source(Arc::new(refusal));
        } else if let Some(bad_input) = failure.bad_input {
            status.set_source(Arc::new(bad_input));
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_keeps_its_code_and_text() {
        for error in Error::ALL {
            let status = tonic::Status::from(RpcError::from(*error));
            assert_eq!(status.code() as i32, error.code() as i32);
            assert_eq!(status.message(), error.message());
        }
    }

    #[test]
    fn a_temporary_failure_of_a_login_is_unavailable_and_not_in_etcds_table() {
        for error in [Error::Stopped, Error::Timeout, Error::LeaderChanged, Error::TooManyRequests]
        {
            let failure = RpcError::from(error).of_login();
            assert_eq!(failure.code, Code::Unavailable);
            assert!(Error::ALL.iter().all(|known| known.message() != failure.message()));
        }
        for error in [Error::AuthFailed, Error::AuthNotEnabled, Error::NoLeader] {
            assert!(RpcError::from(error).of_login().is(error));
        }
    }

    #[test]
    fn an_error_is_recognized_by_its_variant_and_not_by_its_text() {
        for &error in Error::ALL {
            let auth = ::auth::Error::from(error);
            let conversions: [RpcError; 4] = [
                error.into(),
                auth.into(),
                ApplyError::from(error).into(),
                ApplyError::from(auth).into(),
            ];
            for failure in conversions {
                assert!(Error::ALL.iter().all(|&other| failure.is(other) == (other == error)));
            }
            assert!(!RpcError::new(error.code(), error.message().into()).is(error));
        }
    }
}
