//! The key browser: `ls`, `tree`, `du`, `history`, `diff` and the interactive `shell`
//! (docs/operate/shell.md). etcd's etcdctl has none of these commands.

pub(crate) mod history;
pub(crate) mod shell;
pub(crate) mod tree;

use std::io::Write;

use go_flags::{
    Invocation,
    exit::{Failure, Outcome},
    flag::Flags,
    format::Format,
};
use key_view::{children::top, decode::paint::Screen, keyspace::Keyspace};

use crate::{session::Session, source};
use history::{diff, log};
use tree::{OutputStyle, View, du, ls, walk};

/// Runs any of the browser's commands from the command line.
fn run(invocation: &Invocation) -> Outcome {
    let name = invocation.command().name();
    let path = arguments(invocation)?;
    let session = Session::open(invocation)?;
    let json = match session.format {
        Format::Simple => false,
        Format::Json if name != "tree" => true,
        _ => return Err(Format::unsupported(session.flags.text("write-out"))),
    };
    let style = OutputStyle { screen: Screen::stdout(), json };
    if name == "diff" && diff::compares_sources(&session.flags)? {
        return diff::sources(&session, style, path.unwrap_or_default());
    }
    // The shell can leave its first prefix.
    let range = source::below(path.filter(|_| name != "shell").unwrap_or_default());
    let view = View { keys: source::keyspace(&session, &range)?, style };
    if name == "shell" {
        return shell::run(invocation, &session, view, path);
    }
    let mut out = printer::buffered_stdout();
    let outcome = session.run(read(name, &view, &session.flags, path, &mut out));
    out.flush()?;
    outcome
}

/// Validates the arguments before connecting, and returns the key or prefix that they name.
fn arguments(invocation: &Invocation) -> Result<Option<&[u8]>, Failure> {
    let name = invocation.command().name();
    let path = match (invocation.args.as_slice(), name) {
        ([path], _) => Some(&path[..]),
        (_, "history") => return Err(Failure::bad_args("history expects exactly one key")),
        ([], "diff") => Some(&[][..]),
        ([], _) => None,
        _ => return Err(Failure::bad_args(format!("{name} expects at most one prefix"))),
    };
    if name == "diff" && !diff::compares_sources(&invocation.flags)? {
        diff::revisions_to_compare(&invocation.flags, 0)?;
    }
    Ok(path)
}

/// Runs a read-only command on `path`, or on all keys. The shell calls this too.
async fn read(
    name: &str,
    view: &View,
    flags: &Flags,
    path: Option<&[u8]>,
    out: &mut dyn Write,
) -> Outcome {
    let View { mut keys, style } = view.clone();
    if name == "diff" {
        let span = diff::revisions_to_compare(flags, keys.revision)?;
        let now = Keyspace { revision: 0, ..keys };
        return diff::diff(&now, style, path.unwrap_or_default(), span, flags, out).await;
    }
    if flags.changed("rev") {
        keys.revision = flags.int("rev").max(0);
    }
    let path = match path {
        Some(path) => path.to_vec(),
        None => top(&keys, 0).await?,
    };
    match name {
        "ls" => ls::ls(&keys, style, &path, flags.bool("long"), out).await,
        "tree" => {
            let depth = walk::depth(flags.uint("depth"));
            walk::tree(&keys, &path, depth, style.screen, out).await
        }
        "du" => du::du(&keys, style, &path, flags, out).await,
        "history" => log::history(&View { keys, style }, &path, flags, out).await,
        name => unreachable!("{name} is not a read-only command"),
    }
}
