//! Help pages in the layout of etcdctl 3.4. The descriptions are our own.

use go_flags::flag::{Flag, Kind};

use crate::v2::{Command, tables::ROOT};

pub(crate) const VERSION: &str = api::version::SERVER;
pub(crate) const HELP_FLAG: Flag = Flag::new("help", Kind::Bool, "show this help").others(&["h"]);
pub(crate) const VERSION_FLAG: Flag =
    Flag::new("version", Kind::Bool, "print the version").others(&["v"]);

/// Returns the main page, which includes the `help` command.
pub(crate) fn root(help: &'static Command) -> String {
    let flags = ROOT.persistent.iter().chain(&[HELP_FLAG, VERSION_FLAG]);
    app(ROOT.name(), ROOT.short, &[ROOT.children, &[help]].concat(), flags)
}

/// Returns the page that the `help` command of a group prints.
pub(crate) fn group(group: &'static Command) -> String {
    app(&full_name(&ROOT, group), group.short, group.children, &[HELP_FLAG])
}

fn app<'f>(
    name: &str,
    about: &str,
    commands: &[&'static Command],
    flags: impl IntoIterator<Item = &'f Flag>,
) -> String {
    let flags: Vec<_> = flags.into_iter().map(line).collect();
    columns(&format!(
        "NAME:\n   {name} - {about}\n\nUSAGE:\n   {name} [global options] command [command options] \
         [arguments...]\n\nVERSION:\n   {VERSION}\n\nCOMMANDS:{}\n\nGLOBAL OPTIONS:\n   {}\n",
        list(commands),
        flags.join("\n   ")
    ))
}

/// Returns the page that a group prints without a subcommand.
pub(crate) fn subcommands(group: &'static Command) -> String {
    let name = full_name(&ROOT, group);
    columns(&format!(
        "NAME:\n   {name} - {}\n\nUSAGE:\n   {name} command [command options] [arguments...]\n\n\
         COMMANDS:{}\n\nOPTIONS:\n   {}\n   \n",
        group.short,
        list(group.children),
        line(&HELP_FLAG)
    ))
}

/// Returns the page of one command of the root or of a group.
pub(crate) fn command(group: &'static Command, command: &'static Command) -> String {
    let name = match is_help(command) && std::ptr::eq(group, &ROOT) {
        // etcdctl 3.4 leaves the name of the root's `help` command empty.
        true => String::new(),
        false => full_name(group, command),
    };
    let mut page = format!("NAME:\n   {name} - {}\n\nUSAGE:\n   {name}", command.short);
    if !command.flags.is_empty() {
        page += " [command options]";
    }
    page.push(' ');
    page += command.usage.split_once(' ').map_or(" ", |(_, arguments)| arguments);
    if !command.long.is_empty() {
        page += &format!("\n\nDESCRIPTION:\n   {}", command.long);
    }
    if !command.flags.is_empty() {
        page += "\n\nOPTIONS:\n   ";
        for flag in command.flags {
            page += &format!("{}\n   ", line(flag));
        }
    }
    page.push('\n');
    columns(&page)
}

/// Returns `etcdctl NAME` or `etcdctl GROUP NAME`.
fn full_name(group: &'static Command, command: &'static Command) -> String {
    match std::ptr::eq(group, &ROOT) {
        true => format!("{} {}", ROOT.name(), command.name()),
        false => format!("{} {} {}", ROOT.name(), group.name(), command.name()),
    }
}

fn is_help(command: &Command) -> bool {
    command.run.is_none() && command.children.is_empty()
}

/// Returns the name of a command and its aliases.
pub(crate) fn names(command: &Command) -> impl Iterator<Item = &'static str> {
    std::iter::once(command.name()).chain(is_help(command).then_some("h"))
}

fn list(commands: &[&Command]) -> String {
    commands.iter().fold(String::new(), |list, command| {
        let names = names(command).collect::<Vec<_>>().join(", ");
        format!("{list}\n   {names}\t{}", command.short)
    })
}

fn line(flag: &Flag) -> String {
    let value = match flag.kind {
        Kind::Bool => String::new(),
        _ => format!(" {}", flag.hints.first().unwrap_or(&"value")),
    };
    let names = flag.names().map(|name| match name.len() {
        1 => format!("-{name}{value}"),
        _ => format!("--{name}{value}"),
    });
    let names = names.collect::<Vec<_>>().join(", ");
    let default = match flag.kind {
        Kind::Int if flag.default.is_empty() => " (default: 0)".to_owned(),
        Kind::Int | Kind::Duration => format!(" (default: {})", flag.default),
        Kind::Text if !flag.default.is_empty() => {
            format!(" (default: \"{}\")", flag.default)
        }
        _ => String::new(),
    };
    format!("{names}\t{}{default}", flag.help)
}

/// Aligns the tab-separated columns in each run of consecutive lines.
fn columns(text: &str) -> String {
    let lines: Vec<&str> = text.split('\n').collect();
    let mut out: Vec<String> = Vec::with_capacity(lines.len());
    for block in lines.chunk_by(|first, second| first.contains('\t') == second.contains('\t')) {
        let cells = || block.iter().filter_map(|line| line.split_once('\t'));
        let width = cells().map(|(left, _)| left.chars().count()).max().unwrap_or(0) + 2;
        match block[0].contains('\t') {
            true => out.extend(cells().map(|(left, right)| format!("{left:width$}{right}"))),
            false => out.extend(block.iter().map(|line| (*line).to_owned())),
        }
    }
    out.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_have_their_own_widths() {
        assert_eq!(columns("a\n  b\tc\n  ddd\te\n\nf\tg\n"), "a\n  b    c\n  ddd  e\n\nf  g\n");
    }

    #[test]
    fn flags_show_their_defaults() {
        assert_eq!(line(&Flag::new("sort", Kind::Bool, "sorts")), "--sort\tsorts");
        let ttl = Flag::new("ttl", Kind::Int, "seconds");
        assert_eq!(line(&ttl), "--ttl value\tseconds (default: 0)");
        let output = Flag::new("output", Kind::Text, "format").others(&["o"]).default("simple");
        assert_eq!(line(&output), "--output value, -o value\tformat (default: \"simple\")");
    }
}
