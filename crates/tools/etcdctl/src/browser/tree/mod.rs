//! Shows the key space as a tree: `ls`, `tree` and `du`. etcd has no directories, so these commands
//! treat keys as paths that are separated by `/`.
//!
//! **Architecture invariant:** memory use grows with the entries shown for one level, not with the
//! number of keys below them.

pub(crate) mod du;
pub(crate) mod ls;
pub(crate) mod walk;

use go_flags::exit::Failure;
use key_view::{
    decode::{paint::Screen, text},
    keyspace::Keyspace,
};

/// The key space that a command reads, and the style of its output.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) keys: Keyspace,
    pub(crate) style: OutputStyle,
}

#[derive(Clone, Copy)]
pub(crate) struct OutputStyle {
    pub(crate) screen: Screen,
    /// Whether to print JSON lines instead of text.
    pub(crate) json: bool,
}

/// Returns the error for a path that is neither a key nor a prefix of any key.
pub(crate) fn nothing_at(path: &[u8]) -> Failure {
    let path = text::key(path);
    Failure::error(format!("no keys found at {path}"))
}

#[cfg(test)]
mod tests;
