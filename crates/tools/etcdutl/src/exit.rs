//! Converts errors to the failures that etcdutl exits with.

use std::{io, path::Path};

use ::go_flags::exit::Failure;

/// The exit code that a shell reports for a process that SIGPIPE killed.
const BROKEN_PIPE: i32 = 141;

/// Converts an error from standard output. If the reader has closed the pipe, exits as if by
/// SIGPIPE.
pub(crate) fn printed(error: io::Error) -> Failure {
    if error.kind() == io::ErrorKind::BrokenPipe {
        std::process::exit(BROKEN_PIPE);
    }
    error.into()
}

/// Describes a failed file operation as Go does.
pub(crate) fn io(action: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::error(go_text::error::file(action, path, error))
}

/// Converts an error, and includes its chain of causes in the message.
pub(crate) fn chain(error: anyhow::Error) -> Failure {
    Failure::error(format!("{error:#}"))
}
