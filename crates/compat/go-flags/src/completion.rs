//! Generates shell completion scripts from the command tables, with `clap_complete`.

use clap::{Arg, ArgAction, Command as Clap, builder::PossibleValuesParser};
use clap_complete::{Shell, generate};

use super::{
    Command,
    flag::{Flag, Kind},
};

/// Returns the script for `shell`, which the caller has validated.
pub fn script<R>(root: &'static Command<R>, shell: &str) -> Vec<u8> {
    let shell = match shell {
        "bash" => Shell::Bash,
        "zsh" => Shell::Zsh,
        "fish" => Shell::Fish,
        _ => Shell::PowerShell,
    };
    let mut out = Vec::new();
    generate(shell, &mut to_clap(root), root.name(), &mut out);
    out
}

/// Converts a command to clap's form. Only names, values and help texts are needed.
fn to_clap<R>(command: &'static Command<R>) -> Clap {
    let mut clap = Clap::new(command.name()).about(command.short);
    clap = clap.args(command.flags.iter().map(|flag| argument(flag, false)));
    clap = clap.args(command.persistent.iter().map(|flag| argument(flag, true)));
    if !command.choices.is_empty() {
        let choices = PossibleValuesParser::new(command.choices);
        clap = clap.arg(Arg::new("choice").value_parser(choices));
    }
    // The tables have their own `help` command.
    clap = clap.disable_help_subcommand(true);
    clap.subcommands(command.children.iter().map(|child| to_clap(child)))
}

fn argument(flag: &'static Flag, global: bool) -> Arg {
    let mut argument = Arg::new(flag.name).long(flag.name).help(flag.help).global(global);
    if let Some(short) = flag.short {
        argument = argument.short(short);
    }
    argument = match flag.kind {
        Kind::Bool => argument.action(ArgAction::SetTrue),
        _ => argument.action(ArgAction::Set),
    };
    match flag.hints {
        [] => argument,
        hints => argument.value_parser(PossibleValuesParser::new(hints)),
    }
}
