//! `help`: prints the help of a command.

use std::io::Write;

use go_flags::{Command, Group, Invocation, exit::Outcome, usage};

pub(crate) static COMMAND: Command =
    Command::new("help [command]", "Shows help for a command", run)
        .long("Shows help for a command: help [path to command]")
        .group(Group::Utility);

fn run(invocation: &Invocation) -> Outcome {
    let Some(path) = usage::topic(invocation.path[0], &invocation.args) else {
        let words: Vec<_> = invocation
            .args
            .iter()
            .map(|word| format!("`{}`", String::from_utf8_lossy(word)))
            .collect();
        eprint!(
            "Unknown help topic [{}]\n{}",
            words.join(" "),
            usage::usage(&[invocation.path[0]])
        );
        return Ok(());
    };
    std::io::stdout().write_all(usage::help(&path).as_bytes())?;
    Ok(())
}
