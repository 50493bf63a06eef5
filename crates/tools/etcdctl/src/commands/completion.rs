//! `completion`: prints a shell completion script.

use std::io::Write;

use go_flags::{Command, Group, Invocation, completion, exit::Outcome};

pub(crate) static COMMAND: Command = Command::new(
    "completion [bash|zsh|fish|powershell]",
    "Prints a completion script for a shell",
    run,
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

fn run(invocation: &Invocation) -> Outcome {
    let shell = String::from_utf8_lossy(&invocation.args[0]);
    let script = completion::script(invocation.path[0], &shell);
    std::io::stdout().write_all(&script)?;
    Ok(())
}
