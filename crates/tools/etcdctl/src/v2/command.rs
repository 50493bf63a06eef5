//! What a command is, and what it is run with.

use crate::v2::error::Outcome;

/// One command.
pub(crate) type Command = go_flags::Command<Outcome>;
/// A command that was found, with its flags, those before its name included, and its arguments.
pub(crate) type Context = go_flags::Invocation<Outcome>;
