//! Converts I/O and LMDB errors to the backend's error type.

use std::path::Path;

use crate::Error;

/// Returns a function that adds the action and path to an I/O error.
pub(super) fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::Io { action, path, source }
}

/// Converts an LMDB error that does not indicate corruption.
pub(super) fn engine(error: heed::Error) -> Error {
    Error::Engine(error.to_string())
}
