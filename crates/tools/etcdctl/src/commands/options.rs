//! `options`: lists the global flags.

use go_flags::{Command, Group, Invocation, exit::Outcome, usage};

use crate::session::print_line;

pub(crate) static COMMAND: Command =
    Command::new("options", "Lists the global flags, which apply to every command", run)
        .group(Group::Utility);

fn run(invocation: &Invocation) -> Outcome {
    let flags = usage::global_flags(invocation.path[0]);
    print_line(format_args!(
        "The following options can be passed to any command:\n\n{}",
        flags.trim_end()
    ))
}
