//! Verbs that only read: commands of etcdctl, and verbs of the shell.

use std::io::Write;

use go_flags::{
    Invocation,
    exit::{Failure, Outcome},
    flag::Flags,
};

use crate::browser::{
    history::{diff, log},
    tree::{View, children::top, du, keyspace::Keyspace, ls, walk},
};

/// The key or prefix that a command line names; fails when the line can be seen to be wrong.
pub fn arguments(invocation: &Invocation) -> Result<Option<&[u8]>, Failure> {
    let name = invocation.command().name();
    let path = match (invocation.args(), name) {
        ([path], _) => Some(&path[..]),
        (_, "history") => return Err(Failure::bad_args("history expects exactly one key")),
        ([], "diff") => Some(&[][..]),
        ([], _) => None,
        _ => return Err(Failure::bad_args(format!("{name} expects at most one prefix"))),
    };
    if name == "diff" {
        diff::span(invocation.flags(), 0)?;
    }
    Ok(path)
}

/// Runs the verb `name` on what is at `path`; without one, on all keys.
pub async fn read(
    name: &str,
    view: &View,
    flags: &Flags,
    path: Option<&[u8]>,
    out: &mut dyn Write,
) -> Outcome {
    let View { mut keys, look } = view.clone();
    if name == "diff" {
        let span = diff::span(flags, keys.revision)?;
        let now = Keyspace { revision: 0, ..keys };
        let options = diff::Options::from_flags(flags);
        return diff::diff(&now, look, path.unwrap_or_default(), span, options, out).await;
    }
    if flags.changed("rev") {
        keys.revision = flags.int("rev").max(0);
    }
    let path = match path {
        Some(path) => path.to_vec(),
        None => top(&keys, 0).await?,
    };
    match name {
        "ls" => ls::ls(&keys, look, &path, flags.bool("long"), out).await,
        "tree" => {
            let depth = walk::depth(flags.uint("depth"));
            walk::tree(&keys, &path, depth, look.screen, out).await
        }
        "du" => du::du(&keys, look, &path, du::Options::from_flags(flags), out).await,
        "history" => {
            let options = log::Options::from_flags(flags);
            log::history(&View { keys, look }, &path, options, out).await
        }
        name => unreachable!("{name} is no verb that only reads"),
    }
}
