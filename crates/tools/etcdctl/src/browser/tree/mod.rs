//! The keyspace as a tree: `ls`, `tree` and `du`. etcd knows no directories; here keys are paths,
//! and `/` separates their parts.
//!
//! **Architecture invariant:** memory grows with what is shown of one level, not with the keys
//! below it.

pub(crate) mod du;
pub(crate) mod ls;
pub(crate) mod walk;

use go_flags::exit::Failure;
use inspect::key_view::{
    decode::{paint::Screen, text},
    keyspace::Keyspace,
};

/// What reading verbs work with, as commands and in the shell.
#[derive(Clone)]
pub(crate) struct View {
    /// What they read.
    pub(crate) keys: Keyspace,
    /// How they write.
    pub(crate) look: Look,
}

/// How answers look.
#[derive(Clone, Copy)]
pub(crate) struct Look {
    /// Where they go.
    pub(crate) screen: Screen,
    /// Lines of JSON instead of lines for people.
    pub(crate) json: bool,
}

/// No key has this path, or has it before a separator.
pub(crate) fn nothing_at(path: &[u8]) -> Failure {
    let path = text::key(path);
    Failure::error(format!("no keys found at {path}"))
}

#[cfg(test)]
mod tests;
