//! Declares the shell's built-in commands, and dispatches them.

use std::io::Write;

use api::etcdserverpb::RangeRequest;
use go_flags::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
    usage::flag_usages,
};
use go_text::quote::quote;
use key_view::{
    children::{prefix_of, top},
    decode::print::{MANAGED_FIELDS, REVEAL},
    keyspace::{Keyspace, Read, range_of},
};

use super::{place::Place, read, watching, write};
use crate::{
    browser::{
        self,
        history::{diff, log, revision},
        tree::{du, ls, nothing_at, walk},
    },
    commands::{get, put},
    source,
};

const FORCE: Flag =
    Flag::new("force", Kind::Bool, "do not ask for confirmation, and overwrite existing keys")
        .short('f');
const RECURSIVE: Flag =
    Flag::new("recursive", Kind::Bool, "apply to all keys under the prefix").short('r');

macro_rules! verb {
    ($name:ident, $usage:literal, $short:literal $(, $flag:expr)*) => {
        static $name: Command =
            Command::named($usage, $short).flags(&[$($flag),*]);
    };
}

verb!(
    CD,
    "cd [prefix]",
    "Changes the current prefix; `cd -` returns to the previous one, and `cd` to the root"
);
verb!(PWD, "pwd", "Prints the current prefix");
verb!(
    CAT,
    "cat [options] <key>...",
    "Prints values, decoding Kubernetes objects and JSON as YAML",
    Flag::new("json", Kind::Bool, "print decoded values as JSON").short('j'),
    Flag::new("raw", Kind::Bool, "print the stored bytes without decoding them"),
    REVEAL,
    MANAGED_FIELDS
);
verb!(RM, "rm [options] <key>...", "Deletes keys after asking for confirmation", RECURSIVE, FORCE);
verb!(
    CP,
    "cp [options] <from> <to>",
    "Copies a key, or all keys under a prefix (leases are not copied)",
    RECURSIVE,
    FORCE
);
verb!(
    MV,
    "mv [options] <from> <to>",
    "Moves a key, or all keys under a prefix; each key moves atomically",
    RECURSIVE,
    FORCE
);
verb!(
    WATCH,
    "watch [options] [key or prefix]",
    "Watches a key or a prefix and prints each change, until Ctrl-C",
    Flag::new("values", Kind::Bool, "show what changed in the values").short('v'),
    Flag::new("count", Kind::Uint, "stop after this many changes").short('n'),
    Flag::new("rev", Kind::Int, "start watching at this revision"),
    REVEAL,
    MANAGED_FIELDS
);
verb!(
    FIND,
    "find <pattern> [prefix]",
    "Lists keys that contain the pattern, or match it if it has * or ?"
);
verb!(
    GREP,
    "grep [options] <text> [prefix]",
    "Shows the lines of decoded values that contain the text",
    Flag::new("ignore-case", Kind::Bool, "ignore case when matching").short('i'),
    Flag::new("keys", Kind::Bool, "print only the keys whose values match").short('l'),
    REVEAL,
    MANAGED_FIELDS
);
verb!(
    REV,
    "rev [revision | now]",
    "Switches to a past revision; without an argument, prints the current one"
);
verb!(HELP, "help [verb]", "Lists the commands, or shows help for one command");
verb!(EXIT, "exit", "Exits the shell (as do quit and Ctrl-D)");

/// The shell's built-in commands, in the order in which `help` lists them.
pub(super) static VERBS: [&Command; 19] = [
    &ls::COMMAND,
    &CD,
    &PWD,
    &walk::COMMAND,
    &du::COMMAND,
    &CAT,
    &get::COMMAND,
    &FIND,
    &GREP,
    &put::COMMAND,
    &CP,
    &MV,
    &RM,
    &WATCH,
    &log::COMMAND,
    &diff::COMMAND,
    &REV,
    &HELP,
    &EXIT,
];

/// Finds a built-in command by its full name.
pub(super) fn find_verb(name: &[u8]) -> Option<&'static Command> {
    VERBS.into_iter().find(|verb| verb.name().as_bytes() == name)
}

/// Finds a subcommand by its full name.
pub(super) fn child(command: &'static Command, name: &[u8]) -> Option<&'static Command> {
    command.children.iter().copied().find(|child| child.name().as_bytes() == name)
}

/// Aliases for etcdctl commands.
pub(super) const ALIASES: &[(&str, &[&str])] = &[
    ("status", &["endpoint", "status", "--cluster", "--write-out=table"]),
    ("health", &["endpoint", "health", "--cluster"]),
    ("members", &["member", "list", "--write-out=table"]),
    ("leases", &["lease", "list"]),
];

/// What the shell does after a command has run.
#[derive(Debug)]
pub(super) enum Step {
    Done,
    Exit,
    /// Asks for confirmation, and then deletes these ranges.
    Confirm(write::Deletion),
}

pub(super) async fn run(
    place: &mut Place,
    invocation: &Invocation,
    out: &mut dyn Write,
) -> Result<Step, Failure> {
    let flags = &invocation.flags;
    let args = &invocation.args;
    source::refuse(invocation, "the shell")?;
    match invocation.command().name() {
        name @ ("ls" | "tree" | "du" | "diff") => {
            let path = place.argument(args)?;
            browser::read(name, &place.view, flags, Some(&path), out).await?;
        }
        "history" => {
            let [key] = args.as_slice() else {
                return Err(Failure::bad_args("history expects exactly one key"));
            };
            browser::read("history", &place.view, flags, Some(&place.resolve(key)), out).await?;
        }
        "cd" => cd(place, args).await?,
        "pwd" => writeln!(out, "{}", place.shown())?,
        "cat" => read::cat(place, invocation, out).await?,
        "get" => read::get(place, invocation, out).await?,
        "find" => read::find(place, args, out).await?,
        "grep" => read::grep(place, invocation, out).await?,
        "put" => write::put(place, invocation, out).await?,
        "cp" | "mv" => write::copy(place, invocation, out).await?,
        "rm" => return write::rm(place, invocation, out).await,
        "watch" => watching::watch(place, invocation, out).await?,
        "rev" => rev(place, args, out).await?,
        "exit" => return Ok(Step::Exit),
        name => unreachable!("the caller handles {name}"),
    }
    Ok(Step::Done)
}

async fn cd(place: &mut Place, args: &[Vec<u8>]) -> Outcome {
    let keys = &place.view.keys;
    let to = match args {
        [] => top(keys, 0).await?,
        [word] if word == b"-" => place.before.clone(),
        [word] => prefix_of(&place.resolve(word)),
        _ => return Err(Failure::bad_args("cd expects at most one prefix")),
    };
    if !to.is_empty() && keys.range(any_key(&to)).await?.kvs.is_empty() {
        return Err(nothing_at(&to));
    }
    place.before = std::mem::replace(&mut place.at, to);
    Ok(())
}

/// Returns a request for the first key with this prefix.
fn any_key(prefix: &[u8]) -> RangeRequest {
    let (key, range_end) = range_of(prefix);
    RangeRequest { key, range_end, limit: 1, keys_only: true, ..RangeRequest::default() }
}

async fn rev(place: &mut Place, args: &[Vec<u8>], out: &mut dyn Write) -> Outcome {
    let keys = &mut place.view.keys;
    let current = Keyspace { revision: 0, ..keys.clone() };
    let revision = match args {
        [] => {
            let now = current.range(any_key(&place.at)).await?;
            let now = now.header.unwrap_or_default().revision;
            match keys.revision {
                0 => writeln!(out, "current revision: {now}")?,
                past => writeln!(out, "viewing revision {past}; current revision: {now}")?,
            }
            return Ok(());
        }
        [word] if word == b"now" => 0,
        [word] => revision(&String::from_utf8_lossy(word))?,
        _ => return Err(Failure::bad_args("rev expects one revision, or `now`")),
    };
    // This fails for a compacted or future revision.
    current.range(RangeRequest { revision, ..any_key(&place.at) }).await?;
    keys.revision = revision;
    Ok(())
}

/// Prints the help of the command named in `about`, or lists all commands.
pub(super) fn help(about: &[Vec<u8>], out: &mut dyn Write) -> Outcome {
    let [name, ..] = about else { return list_commands(out) };
    let Some(verb) = find_verb(name) else {
        return Err(Failure::bad_args(format!(
            "{} is not a shell command; run `help` for a list",
            quote(name)
        )));
    };
    let text = if verb.long.is_empty() { verb.short } else { verb.long };
    let mut flags: Vec<_> = verb.flags.iter().filter(|flag| !source::selects(flag)).collect();
    flags.push(&go_flags::flag::HELP);
    write!(out, "{}\n\n{text}\n\n{}", verb.usage, flag_usages(&flags, verb.name()))?;
    Ok(())
}

fn list_commands(out: &mut dyn Write) -> Outcome {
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
