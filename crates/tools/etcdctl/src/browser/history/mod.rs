//! Commands that read earlier revisions: `history` and `diff`.

pub(crate) mod diff;
pub(crate) mod log;

use go_flags::exit::Failure;
use go_text::{number, quote::quote};

/// Parses a positive revision number.
pub(crate) fn revision(text: &str) -> Result<i64, Failure> {
    match number::parse_int(text.trim(), 10) {
        Ok(revision) if revision > 0 => Ok(revision),
        _ => Err(Failure::bad_args(format!(
            "invalid revision {}: expected a positive integer",
            quote(text)
        ))),
    }
}

#[cfg(test)]
mod tests;
