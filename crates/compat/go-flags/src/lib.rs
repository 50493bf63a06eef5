//! Command lines in Go's two dialects, from tables. As cobra reads them: commands by name or unambiguous
//! prefix, flags anywhere after the command that knows them, usage and errors in cobra's shape. As Go's own
//! package reads flags: [`go`].
//!
//! A command is a [`Command`] in a table; nothing else registers it. What a command line means is
//! an [`Invocation`]. Both know the type `R` that a tool's commands return; those of most tools end
//! with an [`Outcome`].
//!
//! What cobra refuses is understood where it can only mean one thing (`-keys-only`, `--data_dir`, a
//! flag's name in another tool, a flag before its command, `-100` as a value); whatever cobra reads
//! means what it means there.

#![forbid(unsafe_code)]

pub mod completion;
pub mod exit;
mod find;
pub mod flag;
pub mod format;
pub mod go;
mod parse;
pub mod progress;
pub mod prompt;
mod read;
pub mod secret;
pub mod unicode;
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
    /// Reading and writing keys.
    KeyValue,
    /// Members and their storage.
    Maintenance,
    /// Locks and elections.
    Concurrency,
    /// Users and roles.
    Authentication,
    /// Everything else.
    Utility,
    /// What etcdctl does not have. Their names may not be shortened, so that whatever was
    /// unambiguous for etcdctl still is.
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

    /// The heading.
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

/// Runs words that another tool understands.
pub type Forward = fn(Vec<Vec<u8>>) -> ExitCode;

/// One command. [`Command::BASE`] has the rest of what most leave alone.
pub struct Command<R: 'static = Outcome> {
    usage: &'static str,
    short: &'static str,
    long: &'static str,
    /// Examples for the help.
    example: &'static str,
    group: Option<Group>,
    flags: &'static [Flag],
    persistent: &'static [Flag],
    children: &'static [&'static Command<R>],
    run: Option<fn(&Invocation<R>) -> R>,
    forward: Option<Forward>,
    /// The only words that its single argument may be; empty for any arguments.
    choices: &'static [&'static str],
    /// Whether the flags of this command stay out of the help: another command lists them.
    flags_apart: bool,
}

impl<R> Command<R> {
    /// A command without anything.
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
    };

    /// A command that has only its texts so far.
    pub const fn named(usage: &'static str, short: &'static str) -> Command<R> {
        Command { usage, short, ..Command::BASE }
    }

    /// A command that does something.
    pub const fn new(
        usage: &'static str,
        short: &'static str,
        run: fn(&Invocation<R>) -> R,
    ) -> Command<R> {
        Command { usage, short, run: Some(run), ..Command::BASE }
    }

    /// A command that has others below it.
    pub const fn parent(
        usage: &'static str,
        short: &'static str,
        children: &'static [&'static Command<R>],
    ) -> Command<R> {
        Command { usage, short, children, ..Command::BASE }
    }

    /// The command with a text of its own for its help.
    pub const fn long(self, long: &'static str) -> Command<R> {
        Command { long, ..self }
    }

    /// The command with examples.
    pub const fn example(self, example: &'static str) -> Command<R> {
        Command { example, ..self }
    }

    /// The command below a heading.
    pub const fn group(self, group: Group) -> Command<R> {
        Command { group: Some(group), ..self }
    }

    /// The command with flags.
    pub const fn flags(self, flags: &'static [Flag]) -> Command<R> {
        Command { flags, ..self }
    }

    /// The command with flags that those below it have, too.
    pub const fn persistent(self, persistent: &'static [Flag]) -> Command<R> {
        Command { persistent, ..self }
    }

    /// The command with a single argument that must be one of these.
    pub const fn choices(self, choices: &'static [&'static str]) -> Command<R> {
        Command { choices, ..self }
    }

    /// The first word of the usage.
    pub fn name(&self) -> &'static str {
        self.usage.split(' ').next().unwrap_or(self.usage)
    }

    /// The command with its function.
    pub const fn runs(self, run: fn(&Invocation<R>) -> R) -> Command<R> {
        Command { run: Some(run), ..self }
    }

    /// The command with its words passed on to another tool.
    pub const fn forwards(self, forward: Forward) -> Command<R> {
        Command { forward: Some(forward), ..self }
    }

    /// The command with its flags left out of the help.
    pub const fn flags_apart(self) -> Command<R> {
        Command { flags_apart: true, ..self }
    }

    /// Name and arguments: `get [options] <key> [range_end]`.
    pub fn usage(&self) -> &'static str {
        self.usage
    }

    /// One line for lists of commands.
    pub fn short(&self) -> &'static str {
        self.short
    }

    /// For the command's own help; empty when `short` will do.
    pub fn long_text(&self) -> &'static str {
        self.long
    }

    /// The heading at the root.
    pub fn heading(&self) -> Option<Group> {
        self.group
    }

    /// Flags of this command.
    pub fn own_flags(&self) -> &'static [Flag] {
        self.flags
    }

    /// Flags of this command and all below it.
    pub fn persistent_flags(&self) -> &'static [Flag] {
        self.persistent
    }

    /// Commands below it.
    pub fn children(&self) -> &'static [&'static Command<R>] {
        self.children
    }

    /// Its function; none when it only has children.
    pub fn run(&self) -> Option<fn(&Invocation<R>) -> R> {
        self.run
    }

    /// The function that takes all its words as they stand, flags included, instead of `run`.
    pub fn forward(&self) -> Option<Forward> {
        self.forward
    }
}

/// A command line that was understood.
pub struct Invocation<R: 'static = Outcome> {
    path: Vec<&'static Command<R>>,
    flags: Flags,
    args: Vec<Vec<u8>>,
    before_dash: Option<usize>,
}

impl<R> Invocation<R> {
    /// The command.
    pub fn command(&self) -> &'static Command<R> {
        self.path.last().expect("a path begins with the root")
    }

    /// An argument as text.
    pub fn arg(&self, at: usize) -> String {
        String::from_utf8_lossy(&self.args[at]).into_owned()
    }

    /// Joins a line in Go's own dialect with the flags that stood before its command.
    pub fn of_go(path: Vec<&'static Command<R>>, mut flags: Flags, parsed: go::Parsed) -> Self {
        flags.join(parsed.flags);
        Invocation { path, flags, args: parsed.args, before_dash: parsed.before_dash }
    }

    /// From the root to the command.
    pub fn path(&self) -> &[&'static Command<R>] {
        &self.path
    }

    /// Values of the flags, the root's included.
    pub fn flags(&self) -> &Flags {
        &self.flags
    }

    /// Arguments without flags.
    pub fn args(&self) -> &[Vec<u8>] {
        &self.args
    }

    /// How many of the arguments stood before `--`, if it was given.
    pub fn before_dash(&self) -> Option<usize> {
        self.before_dash
    }
}

/// The names of a path: `etcdctl member add`.
pub fn path_text<R>(path: &[&'static Command<R>]) -> String {
    path.iter().map(|command| command.name()).collect::<Vec<_>>().join(" ")
}

/// Why the argument of a command with fixed choices is none of them.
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

/// The flag that was meant by words that a command without arguments ignores: `member list write
/// out=table`.
pub fn flag_without_dashes<R>(invocation: &Invocation<R>) -> Option<String> {
    if invocation.command().usage.contains(' ') || invocation.before_dash.is_some() {
        return None;
    }
    let words: Vec<_> = invocation.args.iter().map(|word| String::from_utf8_lossy(word)).collect();
    let text = words.join("-");
    let name = text.split('=').next().unwrap_or(&text);
    let flag = invocation.flags.find(name)?;
    Some(format!("{:?} is ignored: did you mean --{text}?", words.join(" ")))
        .filter(|_| flag.name() != "help")
}
