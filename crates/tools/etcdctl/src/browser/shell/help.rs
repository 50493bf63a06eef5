//! The shell's `help` command.

use std::io::Write;

use go_flags::{
    exit::{Failure, Outcome},
    flag::HELP,
    usage::flag_usages,
};
use go_text::quote::quote;

use super::verbs::{ALIASES, VERBS, find_verb};

/// Prints the help of the command named in `about`, or lists all commands.
pub(super) fn help(about: &[Vec<u8>], out: &mut dyn Write) -> Outcome {
    let [name, ..] = about else { return all(out) };
    let Some(verb) = find_verb(name) else {
        return Err(Failure::bad_args(format!(
            "{} is not a shell command; run `help` for a list",
            quote(name)
        )));
    };
    let text = if verb.long.is_empty() { verb.short } else { verb.long };
    let mut flags: Vec<_> = verb.flags.iter().collect();
    flags.push(&HELP);
    write!(out, "{}\n\n{text}\n\n{}", verb.usage, flag_usages(&flags, verb.name()))?;
    Ok(())
}

fn all(out: &mut dyn Write) -> Outcome {
    for verb in VERBS {
        writeln!(out, "  {:10} {}", verb.name(), verb.short)?;
    }
    for (name, command) in ALIASES {
        let command = command.iter().filter(|word| !word.starts_with('-'));
        let command = command.copied().collect::<Vec<_>>().join(" ");
        writeln!(out, "  {name:10} Runs etcdctl {command}")?;
    }
    out.write_all(
        b"\nAll other etcdctl commands also work, but take full keys instead of paths: lease \
          grant 60.\nIf a shell command has the same name, put etcdctl first: etcdctl watch \
          --prefix /a.\nA path is absolute if it begins with '/', and otherwise relative to \
          the current prefix; .. is the parent.\nUse quotes or backslashes for spaces, and \
          \"\\x00\" for a byte. `| program` pipes the output.\n",
    )?;
    Ok(())
}
