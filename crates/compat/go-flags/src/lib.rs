//! Table-driven command-line parsing in Go's two dialects. The crate root implements cobra's: a
//! command is selected by its name or an unambiguous prefix, flags may appear anywhere after it,
//! and help and errors have cobra's format. [`go`] implements the dialect of Go's `flag` package.
//!
//! Commands are declared as static [`Command`] values, and parsing produces an [`Invocation`]. Both
//! are generic over the return type `R` of a tool's commands, which is usually [`Outcome`].
//!
//! Every command line that cobra runs has the same meaning here, unless one of its arguments is
//! misread (`misread.rs`). Some that it rejects are accepted if they are unambiguous: `-keys-only`,
//! `--data_dir`, another tool's name for a flag, a flag before its command, and `-100` as a value.

#![deny(unsafe_code)]

pub mod completion;
pub mod exit;
mod find;
pub mod flag;
pub mod format;
pub mod go;
pub mod keyboard;
pub mod lost;
mod misread;
mod parse;
pub mod progress;
pub mod prompt;
mod read;
pub mod secret;
pub mod usage;

use std::process::ExitCode;

use exit::Outcome;
use flag::{Flag, Flags};

pub use find::{Unknown, find};
pub use parse::parse;
pub use read::{Asked, Misused, read};

/// Headings under which the root lists its commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    KeyValue,
    Maintenance,
    Concurrency,
    Authentication,
    Utility,
    /// Commands that only oxetcd has. They cannot be abbreviated, so that every prefix that is
    /// unambiguous in etcd's tools stays so.
    Own,
}

impl Group {
    /// All groups in the order of the help.
    pub const ALL: [Group; 6] = [
        Group::KeyValue,
        Group::Maintenance,
        Group::Concurrency,
        Group::Authentication,
        Group::Utility,
        Group::Own,
    ];

    pub fn title(self) -> &'static str {
        match self {
            Group::KeyValue => "Key-value commands",
            Group::Maintenance => "Cluster maintenance commands",
            Group::Concurrency => "Concurrency commands",
            Group::Authentication => "Authentication commands",
            Group::Utility => "Utility commands",
            Group::Own => "Additional commands (oxetcd only)",
        }
    }
}

/// Runs another tool with the given arguments.
pub type Forward = fn(Vec<Vec<u8>>) -> ExitCode;

/// A command, which is declared with the `const` constructors and builder methods below.
pub struct Command<R: 'static = Outcome> {
    /// The name and arguments: `get [options] <key> [range_end]`.
    pub usage: &'static str,
    /// The one-line description for lists of commands.
    pub short: &'static str,
    /// The description for the command's own help. If it is empty, `short` is used.
    pub long: &'static str,
    example: &'static str,
    pub group: Option<Group>,
    pub flags: &'static [Flag],
    pub persistent: &'static [Flag],
    pub children: &'static [&'static Command<R>],
    pub run: Option<fn(&Invocation<R>) -> R>,
    pub forward: Option<Forward>,
    /// The allowed values of its single argument. If empty, arguments are not restricted.
    choices: &'static [&'static str],
    /// Whether the help omits this command's flags, because the `options` command lists them.
    flags_apart: bool,
    takes_command_line: bool,
}

impl<R> Command<R> {
    /// An empty command.
    pub const BASE: Command<R> = Command {
        usage: "",
        short: "",
        long: "",
        example: "",
        group: None,
        flags: &[],
        persistent: &[],
        children: &[],
        run: None,
        forward: None,
        choices: &[],
        flags_apart: false,
        takes_command_line: false,
    };

    /// Creates a command without a handler or subcommands.
    pub const fn named(usage: &'static str, short: &'static str) -> Command<R> {
        Command { usage, short, ..Command::BASE }
    }

    /// Creates a command with a handler.
    pub const fn new(
        usage: &'static str,
        short: &'static str,
        run: fn(&Invocation<R>) -> R,
    ) -> Command<R> {
        Command { usage, short, run: Some(run), ..Command::BASE }
    }

    /// Creates a command that only groups subcommands.
    pub const fn parent(
        usage: &'static str,
        short: &'static str,
        children: &'static [&'static Command<R>],
    ) -> Command<R> {
        Command { usage, short, children, ..Command::BASE }
    }

    /// Sets the description for the command's own help.
    pub const fn long(self, long: &'static str) -> Command<R> {
        Command { long, ..self }
    }

    pub const fn example(self, example: &'static str) -> Command<R> {
        Command { example, ..self }
    }

    pub const fn group(self, group: Group) -> Command<R> {
        Command { group: Some(group), ..self }
    }

    pub const fn flags(self, flags: &'static [Flag]) -> Command<R> {
        Command { flags, ..self }
    }

    /// Sets flags that subcommands inherit.
    pub const fn persistent(self, persistent: &'static [Flag]) -> Command<R> {
        Command { persistent, ..self }
    }

    /// Declares that the arguments after the first are another program's command line. Among them,
    /// only the exact spelling of a flag is taken for this command's own.
    pub const fn takes_command_line(self) -> Command<R> {
        Command { takes_command_line: true, ..self }
    }

    /// Requires exactly one argument, which must be one of `choices`.
    pub const fn choices(self, choices: &'static [&'static str]) -> Command<R> {
        Command { choices, ..self }
    }

    pub fn name(&self) -> &'static str {
        self.usage.split(' ').next().unwrap_or(self.usage)
    }

    pub const fn runs(self, run: fn(&Invocation<R>) -> R) -> Command<R> {
        Command { run: Some(run), ..self }
    }

    /// Passes the remaining words to another tool without parsing them.
    pub const fn forwards(self, forward: Forward) -> Command<R> {
        Command { forward: Some(forward), ..self }
    }

    pub const fn flags_apart(self) -> Command<R> {
        Command { flags_apart: true, ..self }
    }
}

/// A parsed command line.
pub struct Invocation<R: 'static = Outcome> {
    /// The commands from the root to the invoked one.
    pub path: Vec<&'static Command<R>>,
    /// The values of all flags, including inherited ones.
    pub flags: Flags,
    pub args: Vec<Vec<u8>>,
    /// The number of arguments before `--`, if it was given.
    pub before_dash: Option<usize>,
    /// The flag that the last word belongs to.
    last_flag: Option<&'static Flag>,
    /// The first flag whose value is a word that names a flag, and that other flag.
    swallowed: Option<(&'static Flag, &'static Flag)>,
    /// The first flag without a value whose next word looks like one, but became an argument.
    shed: Option<&'static Flag>,
}

impl<R> Invocation<R> {
    pub fn command(&self) -> &'static Command<R> {
        self.path.last().expect("a path begins with the root")
    }

    /// Returns an argument as a string, replacing invalid UTF-8.
    pub fn arg(&self, at: usize) -> String {
        String::from_utf8_lossy(&self.args[at]).into_owned()
    }

    /// Combines a command line parsed in the [`go`] dialect with the flags that preceded its
    /// command.
    pub fn of_go(path: Vec<&'static Command<R>>, mut flags: Flags, parsed: go::Parsed) -> Self {
        flags.join(parsed.flags);
        let go::Parsed { args, before_dash, .. } = parsed;
        Invocation { path, flags, args, before_dash, last_flag: None, swallowed: None, shed: None }
    }
}

/// Joins the names of a path: `etcdctl member add`.
pub fn path_text<R>(path: &[&'static Command<R>]) -> String {
    path.iter().map(|command| command.name()).collect::<Vec<_>>().join(" ")
}

/// Returns the error if a command with fixed choices did not get exactly one of them.
fn refused_choice<R>(invocation: &Invocation<R>) -> Option<String> {
    let choices = invocation.command().choices;
    if choices.is_empty() {
        return None;
    }
    let [argument] = &invocation.args[..] else {
        return Some(format!("accepts 1 arg(s), received {}", invocation.args.len()));
    };
    let argument = String::from_utf8_lossy(argument);
    let path = path_text(&invocation.path);
    (!choices.contains(&&*argument))
        .then(|| format!("invalid argument \"{argument}\" for \"{path}\""))
}

/// Returns a hint if a command without arguments got words that spell one of its flags, as in
/// `member list write out=table`.
pub fn flag_without_dashes<R>(invocation: &Invocation<R>) -> Option<String> {
    if invocation.command().usage.contains(' ') || invocation.before_dash.is_some() {
        return None;
    }
    let words: Vec<_> = invocation.args.iter().map(|word| String::from_utf8_lossy(word)).collect();
    let text = words.join("-");
    let name = text.split('=').next().unwrap_or(&text);
    let flag = invocation.flags.find(name)?;
    (flag.name != "help")
        .then(|| format!("{:?} is ignored: did you mean --{text}?", words.join(" ")))
}
