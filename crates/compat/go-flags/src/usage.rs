//! Formats help and usage texts like cobra.

use super::{
    Command, Group,
    find::{Unknown, child},
    flag::{Flag, HELP, Kind},
    path_text,
};

/// Returns the help of the last command of `path`.
pub fn help<R>(path: &[&'static Command<R>]) -> String {
    let command = path.last().expect("a path begins with the root");
    let about = if command.long.is_empty() { command.short } else { command.long };
    let mut help = format!("{}\n\n{}", about.trim_end(), usage(path));
    if path[0].flags_apart {
        let root = path[0].name();
        help.push_str(&format!(
            "Use \"{root} options\" for a list of global command-line options (applies to all \
             commands).\n"
        ));
    }
    help
}

/// Returns the usage of the last command of `path`.
pub fn usage<R>(path: &[&'static Command<R>]) -> String {
    let command = path.last().expect("a path begins with the root");
    let mut out = String::from("Usage:");
    if command.run.is_some() {
        out.push_str("\n  ");
        out.push_str(&use_line(path));
    }
    if !command.children.is_empty() {
        out.push_str(&format!("\n  {} [command]", path_text(path)));
    }
    if !command.example.is_empty() {
        out.push_str(&format!("\n\nExamples:\n{}", command.example));
    }
    if !command.children.is_empty() {
        out.push_str(&children(command));
    }
    if !command.flags_apart {
        let flags: Vec<_> = own(command).collect();
        out.push_str("\n\nFlags:\n");
        out.push_str(flag_usages(&flags, command.name()).trim_end());
        let above = path[..path.len() - 1].iter().filter(|command| !command.flags_apart);
        let above: Vec<_> = above.flat_map(|command| command.persistent).collect();
        if !above.is_empty() {
            out.push_str("\n\nGlobal Flags:\n");
            out.push_str(flag_usages(&above, command.name()).trim_end());
        }
    }
    if !command.children.is_empty() {
        out.push_str(&format!(
            "\n\nUse \"{} [command] --help\" for more information about a command.",
            path_text(path)
        ));
    }
    out.push('\n');
    out
}

fn own<R>(command: &'static Command<R>) -> impl Iterator<Item = &'static Flag> {
    command.flags.iter().chain(command.persistent).chain(std::iter::once(&HELP))
}

/// Returns the line that shows how to call the command.
fn use_line<R>(path: &[&'static Command<R>]) -> String {
    let (command, above) = path.split_last().expect("a path begins with the root");
    let line = format!("{} {}", path_text(above), command.usage);
    // As in cobra, a command with fixed choices gets no `[flags]`.
    if command.choices.is_empty() { format!("{line} [flags]") } else { line }
}

fn children<R>(command: &'static Command<R>) -> String {
    let mut sorted: Vec<_> = command.children.iter().map(|child| (child.name(), *child)).collect();
    sorted.sort_by_key(|(name, _)| *name);
    let width = sorted.iter().map(|(name, _)| name.len()).max().unwrap_or(0).max(11);
    let list = |group: Option<Group>| {
        sorted
            .iter()
            .filter(|(_, child)| child.group == group)
            .map(|(name, child)| format!("\n  {name:width$} {}", child.short))
            .collect::<String>()
    };
    if sorted.iter().all(|(_, child)| child.group.is_none()) {
        return format!("\n\nAvailable Commands:{}", list(None));
    }
    let groups =
        Group::ALL.into_iter().map(|group| format!("\n\n{}{}", group.title(), list(Some(group))));
    groups.collect()
}

/// Formats one line for each flag, sorted by name, with aligned descriptions.
pub fn flag_usages(flags: &[&Flag], command: &str) -> String {
    let mut flags = flags.to_vec();
    flags.sort_by_key(|flag| flag.name);
    let heads: Vec<_> = flags.iter().map(|flag| head(flag)).collect();
    let width = heads.iter().map(String::len).max().unwrap_or(0);
    let mut out = String::new();
    for (flag, head) in flags.iter().zip(heads) {
        let about = match flag.help {
            help if help == HELP.help => format!("help for {command}"),
            help => help.to_owned(),
        };
        out.push_str(&format!("{head:width$}   {about}{}\n", default(flag)));
    }
    out
}

fn head(flag: &Flag) -> String {
    let dashes = match flag.short {
        Some(short) => format!("  -{short}, --{}", flag.name),
        None => format!("      --{}", flag.name),
    };
    let kind = match flag.kind {
        Kind::Bool => "",
        Kind::Text => " string",
        Kind::Int => " int",
        Kind::Uint => " uint",
        Kind::Uint32 => " uint32",
        Kind::Duration => " duration",
        Kind::List => " strings",
        Kind::Texts => " stringArray",
    };
    match flag.value_alone().filter(|_| flag.kind != Kind::Bool) {
        Some(_) => format!("{dashes}[={}]", flag.hints.join("|")),
        None => dashes + kind,
    }
}

fn default(flag: &Flag) -> String {
    match flag.kind {
        _ if flag.default.is_empty() => String::new(),
        Kind::Text => format!(" (default \"{}\")", flag.default),
        Kind::List | Kind::Texts => format!(" (default [{}])", flag.default),
        _ => format!(" (default {})", flag.default),
    }
}

/// Formats the error for an unknown command.
pub fn unknown(unknown: &Unknown) -> String {
    let mut out = format!("unknown command \"{}\" for \"{}\"", unknown.word, unknown.parent);
    if !unknown.similar.is_empty() {
        out.push_str("\n\nDid you mean this?\n");
        for name in &unknown.similar {
            out.push_str(&format!("\t{name}\n"));
        }
    }
    out
}

/// Returns the path of the command that `help WORDS` refers to, if it exists.
pub fn topic<R>(root: &'static Command<R>, words: &[Vec<u8>]) -> Option<Vec<&'static Command<R>>> {
    let mut path = vec![root];
    for word in words {
        let command = path.last().expect("a path begins with the root");
        match child(command, &String::from_utf8_lossy(word)) {
            Some(child) => path.push(child),
            None if path.len() == 1 => return None,
            None => break,
        }
    }
    Some(path)
}

/// Formats the root's persistent flags, for the `options` command.
pub fn global_flags<R>(root: &'static Command<R>) -> String {
    flag_usages(&root.persistent.iter().collect::<Vec<_>>(), root.name())
}
