//! `du`: shows the size of the keys and values below a prefix.
//!
//! It counts the data at one revision. The backend is larger, because it also holds older revisions
//! until they are compacted, and has overhead for its pages.

use std::io::Write;

use go_flags::{
    Command, Group,
    exit::Outcome,
    flag::{Flag, Flags, Kind},
};
use go_text::size;
use key_view::{
    children::prefix_of,
    decode::{json, node::Node},
    keyspace::{Pages, Read, get},
    usage::{Tally, Usage},
};

use super::{
    OutputStyle,
    ls::{REV, keys_text, name_node},
    nothing_at,
};
use crate::{browser, progress::Progress};

pub(crate) static COMMAND: Command = Command::new(
    "du [options] [prefix]",
    "Shows the size of keys and values, grouped by prefix",
    browser::run,
)
.long(
    "Shows the size of keys and values, grouped by prefix, largest first. Sizes are \
             those at the current\nrevision, or at --rev. They do not include older \
             revisions or the overhead of the backend.",
)
.example("  etcdctl du --depth=2 /")
.group(Group::Own)
.flags(crate::source::with_source![
    Flag::new("depth", Kind::Uint, "number of prefix levels to report").short('L').default("1"),
    Flag::new("bytes", Kind::Bool, "show exact sizes in bytes").short('b'),
    REV,
]);

pub(crate) async fn du<R: Read>(
    reader: &R,
    style: OutputStyle,
    path: &[u8],
    flags: &Flags,
    out: &mut dyn Write,
) -> Outcome {
    let depth = usize::try_from(flags.uint("depth")).unwrap_or(usize::MAX);
    let (mut parts, total) = measure(reader, path, depth).await?;
    if total.keys == 0 && !path.is_empty() {
        return Err(nothing_at(path));
    }
    parts.sort_by(|one, other| other.bytes.cmp(&one.bytes).then(one.name.cmp(&other.name)));
    for (usage, is_total) in parts.iter().map(|part| (part, false)).chain([(&total, true)]) {
        if style.json {
            let name = if is_total { "total" } else { "prefix" };
            let members = [
                (name, name_node(&usage.name)),
                ("bytes", Node::Int(i64::try_from(usage.bytes).unwrap_or(i64::MAX))),
                ("keys", Node::Int(usage.keys)),
            ];
            writeln!(out, "{}", json::object_line(members))?;
            continue;
        }
        let bytes = match flags.bool("bytes") {
            true => usage.bytes.to_string(),
            false => size::bytes(usage.bytes),
        };
        write!(out, "{bytes:>12} {:>14}  ", keys_text(usage.keys))?;
        match is_total {
            true => out.write_all(style.screen.paint.strong("total").as_bytes())?,
            false => out.write_all(&style.screen.prefix(&usage.name))?,
        }
        out.write_all(b"\n")?;
    }
    Ok(())
}

/// Returns the usage of each prefix down to `depth` levels below `path`, and the total, which
/// includes the key named `path`.
pub(super) async fn measure<R: Read>(
    reader: &R,
    path: &[u8],
    depth: usize,
) -> Result<(Vec<Usage>, Usage), client::error::Error> {
    let prefix = prefix_of(path);
    let mut tally = Tally::new(&prefix, depth);
    let mut pages = Pages::new(reader, &prefix, 0);
    let mut progress = Progress::of_keys(true);
    while !pages.is_done() {
        tally.add(&pages.next_values().await?);
        progress.show(tally.total.keys.unsigned_abs(), None);
    }
    if path != prefix
        && let Some(kv) = get(reader, path, pages.revision()).await?
    {
        tally.total.add(&kv);
    }
    Ok((tally.parts, tally.total))
}
