//! Why a restore has failed.

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The caller's arguments are invalid, or do not select a single state.
    #[error("{0}")]
    Arguments(String),
    /// The target cannot be restored. The advice names the flags of the nearest points that can.
    #[error("{why}. {advice}")]
    Unreachable { why: String, advice: String },
    /// A member would have refused the read.
    #[error("{}", .0.message())]
    Refused(api::error::Error),
    #[error(transparent)]
    Backend(#[from] backend::Error),
    #[error(transparent)]
    Bbolt(#[from] backend::bbolt::Error),
    #[error("{0}")]
    Other(String),
}

impl Error {
    pub fn other(message: impl ToString) -> Error {
        Error::Other(message.to_string())
    }
}
