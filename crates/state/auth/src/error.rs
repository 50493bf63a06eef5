//! The errors of auth requests, as clients see them.

use api::error::Code;

/// An auth error. Most are in the table of [`api::error`]. A few of etcd's are not, and reach the
/// client with the code `Unknown` and their internal message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub code: Code,
    pub message: &'static str,
    /// The row of etcd's error table, if this error is one.
    pub known: Option<api::error::Error>,
}

impl Error {
    /// A password was given for a user without one, or a password hash cannot be decoded.
    pub const NO_PASSWORD_USER: Error =
        Error { code: Code::Unknown, message: api::error::NO_PASSWORD_USER, known: None };

    pub fn is(&self, error: api::error::Error) -> bool {
        self.known == Some(error)
    }
}

impl From<api::error::Error> for Error {
    fn from(error: api::error::Error) -> Error {
        Error { code: error.code(), message: error.message(), known: Some(error) }
    }
}
