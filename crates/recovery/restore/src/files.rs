//! File operations whose errors use Go's words.

use std::{io, path::Path};

use go_flags::exit::Failure;

/// Describes a failed operation on a file.
pub(crate) fn io(action: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::error(go_text::error::file(action, path, error))
}
