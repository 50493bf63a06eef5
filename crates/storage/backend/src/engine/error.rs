//! Errors of the file system and of LMDB.

use std::path::Path;

use crate::Error;

/// Makes an error of what was attempted with a file or directory.
pub(super) fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::Io { action, path, source }
}

/// An error of LMDB that says nothing about the data.
pub(super) fn engine(error: heed::Error) -> Error {
    Error::Engine(error.to_string())
}
