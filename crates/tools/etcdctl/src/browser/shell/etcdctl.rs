//! What the shell has from etcdctl.

use std::{io::Write, process::Stdio};

use api::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use go_flags::{
    Command,
    exit::{Failure, Outcome},
    flag::Flags,
};

/// etcdctl with the flags that the shell was started with.
pub trait Etcdctl {
    /// The table of its commands; `get` and `put` are verbs of the shell, too.
    fn root(&self) -> &'static Command;

    /// Runs a command line to its end. It prints to `output`, or to standard output.
    fn run(&self, words: &[Vec<u8>], output: Option<Stdio>) -> Outcome;

    /// The request of a `get`.
    fn get(&self, flags: &Flags, args: &[Vec<u8>]) -> Result<RangeRequest, Failure>;

    /// Prints the answer to a `get`.
    fn print_get(&self, answer: &RangeResponse, value_only: bool, out: &mut dyn Write) -> Outcome;

    /// The request of a `put`.
    fn put(&self, flags: &Flags, args: &[Vec<u8>]) -> Result<PutRequest, Failure>;

    /// Prints the answer to a `put`.
    fn print_put(&self, answer: &PutResponse, out: &mut dyn Write) -> Outcome;
}

/// The command of a table.
pub(super) fn child(command: &'static Command, name: &[u8]) -> Option<&'static Command> {
    command.children().iter().copied().find(|child| child.name().as_bytes() == name)
}
