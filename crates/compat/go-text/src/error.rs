//! Formats OS errors like Go.

use std::{ffi::OsStr, io, os::unix::ffi::OsStrExt, path::Path};

use super::quote::quote;

/// Returns the C library's text for an error, with a lowercase first letter and without the code.
pub fn system(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or(&text);
    let mut letters = text.chars();
    let first = letters.next().map(|letter| letter.to_ascii_lowercase());
    first.into_iter().chain(letters).collect()
}

/// Formats a failed file operation: `open x: no such file or directory`.
pub fn file(action: &str, path: &Path, error: &io::Error) -> String {
    let path = path.to_string_lossy();
    if crate::secret::is_in(&path) {
        return format!("{action} [redacted]: expected the path of a file, not its contents");
    }
    format!("{action} {path}: {}", system(error))
}

/// Formats a failure to start a program, like `os/exec`.
pub fn start(program: &OsStr, error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::NotFound && !program.as_bytes().contains(&b'/') {
        let name = quote(program.as_bytes());
        return format!("exec: {name}: executable file not found in $PATH");
    }
    format!("fork/exec {}: {}", program.to_string_lossy(), system(error))
}
