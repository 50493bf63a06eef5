//! How work on files fails.

use std::{io, path::Path};

use ::go_flags::exit::Failure;

/// What a shell reports of a process that SIGPIPE ended.
const BROKEN_PIPE: i32 = 141;

/// Standard output failed. When its reader has gone, the tool ends as SIGPIPE would have ended it.
pub(crate) fn printed(error: io::Error) -> Failure {
    if error.kind() == io::ErrorKind::BrokenPipe {
        std::process::exit(BROKEN_PIPE);
    }
    error.into()
}

/// A failed operation on a file, in Go's words.
pub(crate) fn io(action: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::error(go_text::error::file(action, path, error))
}

/// A failure with all of its causes.
pub(crate) fn chain(error: anyhow::Error) -> Failure {
    Failure::error(format!("{error:#}"))
}
