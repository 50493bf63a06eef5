//! The commands that describe etcdctl itself: `help`, `options`, `completion` and `version`.

use std::io::Write;

use go_flags::{Command, Group, Invocation, completion, exit::Outcome, usage};

use crate::session::print_line;

pub(crate) static HELP: Command = Command::new("help [command]", "Shows help for a command", help)
    .long("Shows help for a command: help [path to command]")
    .group(Group::Utility);

fn help(invocation: &Invocation) -> Outcome {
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

pub(crate) static OPTIONS: Command =
    Command::new("options", "Lists the global flags, which apply to every command", options)
        .group(Group::Utility);

fn options(invocation: &Invocation) -> Outcome {
    let flags = usage::global_flags(invocation.path[0]);
    print_line(format_args!(
        "The following options can be passed to any command:\n\n{}",
        flags.trim_end()
    ))
}

pub(crate) static COMPLETION: Command = Command::new(
    "completion [bash|zsh|fish|powershell]",
    "Prints a completion script for a shell",
    completion,
)
.long(
    "Prints a completion script.\n\n\
           bash:        $ source <(etcdctl completion bash)\n\
           zsh:         $ etcdctl completion zsh > \"${fpath[1]}/_etcdctl\"\n\
           fish:        $ etcdctl completion fish | source\n\
           PowerShell:  PS> etcdctl completion powershell | Out-String | Invoke-Expression",
)
.group(Group::Utility)
.choices(&["bash", "zsh", "fish", "powershell"]);

fn completion(invocation: &Invocation) -> Outcome {
    let shell = String::from_utf8_lossy(&invocation.args[0]);
    let script = completion::script(invocation.path[0], &shell);
    std::io::stdout().write_all(&script)?;
    Ok(())
}

pub(crate) static VERSION: Command =
    Command::new("version", "Prints the version", version).group(Group::Utility);

fn version(_: &Invocation) -> Outcome {
    let version = api::version::SERVER;
    let api = api::version::API;
    print_line(format_args!("etcdctl version: {version}"))?;
    print_line(format_args!("API version: {api}"))
}
