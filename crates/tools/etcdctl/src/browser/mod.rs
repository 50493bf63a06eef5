//! Exploring the keys of a cluster: `ls`, `tree`, `du`, `history`, `diff`, values decoded, and a shell to
//! walk around in (docs/operate/shell.md). etcdctl of etcd has none of it.
//!
//! The commands are tables without a function: etcdctl adds its own, which opens a [`View`] as its flags
//! say and calls [`read`] or [`shell`]. What the shell needs of etcdctl in turn is [`Etcdctl`].

mod history;
mod reading;
mod shell;
mod tree;

use go_flags::Command;

pub use history::{diff::difference, revision};
pub use inspect::key_view::decode;
pub use reading::{arguments, read};
pub use shell::{
    Etcdctl,
    console::{Connect, run as console},
    read::glob,
    run as shell,
};
pub use tree::{
    Look, View,
    keyspace::{Keyspace, decoded},
};

/// `ls`.
pub const LS: Command = tree::ls::COMMAND;
/// `tree`.
pub const TREE: Command = tree::walk::COMMAND;
/// `du`.
pub const DU: Command = tree::du::COMMAND;
/// `history`.
pub const HISTORY: Command = history::log::COMMAND;
/// `diff`.
pub const DIFF: Command = history::diff::COMMAND;
/// `shell`.
pub const SHELL: Command = shell::COMMAND;
