//! The errors of the client, with the same texts as those of etcd's Go client.

use api::error::CODE_NAMES;
use tonic::{Code, Status};

/// Why a call failed. Use [`Error::is`] to test for a specific error of etcd.
///
/// It is displayed as in etcd's Go client. A known etcd error is only its message, and any other
/// status has the `rpc error:` prefix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A gRPC status, from the server or for a failed connection.
    #[error("{}", if self.etcd().is_some() { self.message() } else { self.rpc_text() })]
    Status {
        /// The gRPC code.
        code: Code,
        /// The error message.
        message: String,
    },
    /// The deadline expired. A write may still have been applied.
    #[error("context deadline exceeded")]
    DeadlineExceeded {
        /// The error of the last connection attempt, if the client was not connected.
        connecting: Option<String>,
    },
    /// The call was canceled.
    #[error("context canceled")]
    Canceled,
    /// The list of endpoints is empty.
    #[error("etcdclient: no available endpoints")]
    NoEndpoints,
    /// The settings contradict each other or cannot be used.
    #[error("{0}")]
    Config(String),
    /// The server refused or canceled a watch, for this reason.
    #[error("{0}")]
    Refused(String),
    /// A session, lock or election could not continue.
    #[error("{0}")]
    Recipe(&'static str),
}

impl Error {
    /// Returns the gRPC code.
    pub fn code(&self) -> Code {
        match self {
            Error::Status { code, .. } => *code,
            Error::DeadlineExceeded { .. } => Code::DeadlineExceeded,
            Error::Canceled => Code::Cancelled,
            Error::NoEndpoints | Error::Config(_) | Error::Refused(_) | Error::Recipe(_) => {
                Code::Unknown
            }
        }
    }

    /// Returns the message, without the `rpc error:` prefix that [`Display`](std::fmt::Display) may
    /// add.
    pub fn message(&self) -> String {
        match self {
            Error::Status { message, .. } => message.clone(),
            other => other.to_string(),
        }
    }

    /// Whether this is the given error of etcd, such as `EtcdError::Compacted`. As in etcd's
    /// clients, only the message is compared.
    pub fn is(&self, error: api::error::Error) -> bool {
        matches!(self, Error::Status { message, .. } if message == error.message())
    }

    /// Whether the server does not implement the method.
    pub fn is_unimplemented(&self) -> bool {
        self.code() == Code::Unimplemented
    }

    /// Whether the request or the response exceeded gRPC's size limit for a message.
    pub fn is_too_large(&self) -> bool {
        matches!(self, Error::Status { message, .. } if http_stack::grpc::is_too_large(message))
    }

    /// Returns the error of etcd that this is, if any.
    pub fn etcd(&self) -> Option<api::error::Error> {
        let Error::Status { message, .. } = self else { return None };
        api::error::Error::from_message(message)
    }

    /// Formats the error as Go's gRPC library does: `rpc error: code = ... desc = ...`.
    pub fn rpc_text(&self) -> String {
        format!("rpc error: code = {} desc = {}", code_name(self.code()), self.message())
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Error {
        Error::Status { code: status.code(), message: status.message().to_owned() }
    }
}

/// Returns the name of a code as Go's gRPC library spells it.
pub fn code_name(code: Code) -> &'static str {
    CODE_NAMES[code as usize]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unknown_statuses_have_the_rpc_prefix() {
        let known = Error::from(Status::invalid_argument("etcdserver: key is not provided"));
        assert_eq!(known.to_string(), "etcdserver: key is not provided");
        assert!(known.is(api::error::Error::EmptyKey));
        let unknown = Error::from(Status::unknown("auth: no"));
        assert_eq!(unknown.to_string(), "rpc error: code = Unknown desc = auth: no");
        assert_eq!(unknown.etcd(), None);
        let late = Error::DeadlineExceeded { connecting: None };
        assert_eq!(late.to_string(), "context deadline exceeded");
    }
}
