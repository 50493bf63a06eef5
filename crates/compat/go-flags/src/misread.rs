//! Refuses arguments that were meant as a flag or as its value.
//!
//! Such a word changes what a command does, most of all as the end of a range: `del /a –prefix`
//! would delete almost every key after `/a`. Arguments after `--` are always taken as they are.

use super::{
    Invocation,
    flag::{Flag, Kind},
    lost::{TYPOGRAPHIC_DASHES, is_invisible},
};

/// Returns whether the argument that follows a flag without a value may be meant as that value.
/// `is_first` says that the command has no other argument before it.
pub(crate) fn may_be_value(flag: &Flag, word: &str, is_first: bool) -> bool {
    let is_one_of = |values: &[&str]| values.iter().any(|it| it.eq_ignore_ascii_case(word));
    match flag.kind {
        Kind::Bool => is_one_of(&["true", "false"]),
        _ => !is_first || is_one_of(flag.hints),
    }
}

/// Returns the message for a flag whose value became an argument.
pub(crate) fn shed(flag: &Flag) -> String {
    format!(
        "the word after --{0} is not its value, but an argument; write --{0}=VALUE, or put -- \
         before the arguments",
        flag.name
    )
}

/// The opening quotes that word processors substitute, and that a shell does not remove.
const TYPOGRAPHIC_QUOTES: [char; 3] = ['\u{2018}', '\u{201c}', '\u{201e}'];

/// Fails if an argument is misread.
pub(crate) fn check<R>(invocation: &Invocation<R>) -> Result<(), String> {
    let command = invocation.command();
    let count = invocation.before_dash.unwrap_or(invocation.args.len());
    let count = if command.takes_command_line { count.min(1) } else { count };
    let args: Vec<String> = (0..count).map(|at| invocation.arg(at)).collect();

    if let Some(name) = args.iter().find_map(|arg| pasted_flag(invocation, arg)) {
        return Err(format!(
            "an argument starts with a typographic dash; write --{name} with two hyphens, or put \
             -- before the argument"
        ));
    }

    // Elsewhere, etcd's commands ignore the word after a boolean flag, or need it as a value.
    let has_range = command.usage.contains("[range_end]") && count > 1;
    if let Some(flag) = invocation.shed.filter(|flag| has_range || flag.kind != Kind::Bool) {
        return Err(shed(flag));
    }

    let is_pasted = |c: char| is_dash(c) || is_invisible(c) && !c.is_ascii();
    let looks_pasted = |arg: &str| match arg.strip_prefix(TYPOGRAPHIC_QUOTES) {
        Some(quoted) => quoted.starts_with(|c| c == '-' || is_dash(c)),
        None => arg.starts_with(is_pasted),
    };
    if has_range && looks_pasted(&args[1]) && !looks_pasted(&args[0]) {
        return Err("the end of the range starts with a typographic dash or an invisible \
                    character, or is a flag in typographic quotes; type the word again, or put -- \
                    before the arguments"
            .to_owned());
    }
    Ok(())
}

/// Returns the name of the flag that an argument would be if its dashes were hyphens.
fn pasted_flag<R>(invocation: &Invocation<R>, arg: &str) -> Option<&'static str> {
    let name = arg.strip_prefix(is_dash)?.trim_start_matches(|c| c == '-' || is_dash(c));
    Some(invocation.flags.meant(name.split('=').next()?)?.name)
}

/// Includes the typographic hyphens, which replace each hyphen on its own.
fn is_dash(character: char) -> bool {
    TYPOGRAPHIC_DASHES.contains(&character)
        || matches!(character, '\u{2010}'..='\u{2015}' | '\u{fe63}' | '\u{ff0d}')
}
