//! The one map from failures to gRPC statuses.

use std::borrow::Cow;

use api::error::{Code, Error};
use apply::ApplyError;
use mvcc::ReadError;

use crate::fatal::fatal;

/// Why a request failed, as its client will see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The gRPC code.
    code: Code,
    message: Cow<'static, str>,
}

impl Failure {
    /// etcd's answer when a request's own deadline has passed.
    pub const DEADLINE: Failure = Failure {
        code: Code::DeadlineExceeded,
        message: Cow::Borrowed("context deadline exceeded"),
    };

    /// Whether this is `error`. Clients and other members know errors by their text, too.
    pub fn is(&self, error: Error) -> bool {
        self.message == error.message()
    }

    /// A failure that is not in etcd's table of errors.
    pub const fn new(code: Code, message: Cow<'static, str>) -> Failure {
        Failure { code, message }
    }

    /// The exact text.
    pub fn message(&self) -> &str {
        &self.message
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure { code: error.code(), message: error.message().into() }
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Failure {
        match error {
            ReadError::Compacted => Error::Compacted.into(),
            ReadError::Future => Error::FutureRev.into(),
            ReadError::Storage(error) => error.into(),
        }
    }
}

impl From<backend::Error> for Failure {
    /// A damaged row fails the request that reads it. A member whose store cannot be read at all must
    /// not go on as if it could.
    fn from(error: backend::Error) -> Failure {
        if error.is_damage() {
            return Error::Corrupt.into();
        }
        fatal("failed to read from the backend", &error)
    }
}

impl From<ApplyError> for Failure {
    fn from(error: ApplyError) -> Failure {
        Failure { code: error.code(), message: error.into_message() }
    }
}

impl From<Failure> for tonic::Status {
    fn from(failure: Failure) -> tonic::Status {
        tonic::Status::new(tonic::Code::from(failure.code as i32), failure.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_keeps_its_code_and_text() {
        for error in Error::ALL {
            let status = tonic::Status::from(Failure::from(*error));
            assert_eq!(status.code() as i32, error.code() as i32);
            assert_eq!(status.message(), error.message());
        }
    }
}
