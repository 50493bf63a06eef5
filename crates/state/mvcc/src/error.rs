//! The errors of reads, compactions and hashes.

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The revision is below the compact revision.
    #[error("required revision has been compacted")]
    Compacted,
    /// The revision is above the current revision.
    #[error("required revision is a future revision")]
    Future,
    #[error(transparent)]
    Storage(#[from] backend::Error),
}
