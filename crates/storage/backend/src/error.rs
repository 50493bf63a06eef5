//! The backend's error type.

use std::path::PathBuf;

/// Each message includes its cause. A field that is spelled `r#source` is therefore not also the
/// error's source, which would print it twice.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another process, or another backend of this process, has the directory open.
    #[error("storage directory {} is in use by another process", .0.display())]
    Locked(PathBuf),
    /// A key longer than [`crate::KEY_BYTES_MAX`], or an empty one.
    #[error("invalid key of {bytes} bytes in bucket {bucket}: expected 1 to 32768 bytes")]
    KeySize { bucket: &'static str, bytes: usize },
    /// A row that cannot be decoded.
    #[error("corrupt record in bucket {bucket}: {what}")]
    Corrupt { bucket: &'static str, what: &'static str },
    /// A row that failed its checksum or is missing, which points to a faulty disk or memory.
    #[error("the backend is corrupt: {0}; etcdutl check prints the remedies for a stopped member")]
    CorruptRow(crate::CorruptRow),
    /// A defect in the structure of the file, which is not opened.
    #[error("the backend is corrupt: {what}")]
    CorruptPages { bucket: Option<crate::Bucket>, what: String },
    /// A file whose pages and rows are valid, but do not match its sum.
    #[error("its rows are not those of one commit")]
    MixedCommits,
    /// The open file no longer ends with the last commit.
    #[error("another program has overwritten {}, or the disk has lost its last commit", .0.display())]
    Overwritten(PathBuf),
    #[error("storage {action} {}: {source}", .path.display())]
    Io { action: &'static str, path: PathBuf, r#source: std::io::Error },
    #[error("write {}: no space left on device", .0.display())]
    Full(PathBuf),
    /// The system refuses a memory map that is large enough for the file.
    #[error(
        "the backend cannot grow beyond {bytes} bytes: the system refused a larger memory map; \
         if the address space is limited (`ulimit -v`, LimitAS=), raise that limit, and otherwise \
         check the free memory and vm.max_map_count"
    )]
    AddressSpace {
        /// The size of the memory map.
        bytes: usize,
    },
    /// The file cannot be locked in memory.
    #[error(
        "mlock error: {}: the backend needs {bytes} bytes of locked memory; raise RLIMIT_MEMLOCK or remove \
         --memory-mlock", lock_error(.source)
    )]
    MemoryLock {
        /// The size of the file.
        bytes: usize,
        source: std::io::Error,
    },
    /// The backend has the storage version of a later release.
    #[error("version {0:?} is not supported")]
    Newer(String),
    /// A bbolt file could not be read or written.
    #[error("database file: {0}")]
    Bbolt(crate::bbolt::Error),
    #[error("storage engine: {0}")]
    Engine(String),
}

impl From<crate::bbolt::Error> for Error {
    fn from(error: crate::bbolt::Error) -> Error {
        Error::Bbolt(error)
    }
}

impl Error {
    /// Whether the stored data is corrupt, so that it must be restored from another member.
    pub fn is_corruption(&self) -> bool {
        matches!(self, Error::CorruptRow(_) | Error::CorruptPages { .. } | Error::Corrupt { .. })
    }
}

/// Returns etcd's text for an `mlock` error.
fn lock_error(error: &std::io::Error) -> String {
    match error.raw_os_error() {
        Some(libc::ENOMEM) => "cannot allocate memory".into(),
        Some(libc::EPERM) => "operation not permitted".into(),
        Some(libc::EAGAIN) => "resource temporarily unavailable".into(),
        _ => error.to_string(),
    }
}
