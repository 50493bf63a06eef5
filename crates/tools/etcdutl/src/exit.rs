//! Converts errors, such as those of file operations, to the failures that etcdutl exits with.

use std::{fs, io, os::unix::fs::DirBuilderExt, path::Path};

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

/// Creates a directory and its parents, which only their owner may read.
pub(crate) fn make_dir(dir: &Path) -> Result<(), Failure> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
    made.map_err(|error| io("mkdir", dir, &error))
}

pub(crate) fn remove_if_present(path: &Path) -> Result<(), Failure> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io("remove", path, &error)),
        _ => Ok(()),
    }
}

/// Converts an error, and includes its chain of causes in the message.
pub(crate) fn chain(error: anyhow::Error) -> Failure {
    Failure::error(format!("{error:#}"))
}
