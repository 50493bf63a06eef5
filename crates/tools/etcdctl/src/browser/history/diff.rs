//! `diff`: shows the changes under a prefix between two revisions, or between two sources.
//!
//! The keys of both revisions are read in order, without values. Values are read only for the keys
//! that changed, and for short gaps between them. The revisions of two sources may be unrelated, so
//! all their values are compared.

use std::io::Write;

use backup::plan::{Selection, Target};
use go_flags::{
    Command, Group,
    exit::{Failure, Outcome},
    flag::{Flag, Flags, Kind},
};
use key_copy::{
    changes::{self, next_pair},
    source::{Source, prefixed},
};
use key_view::{
    changes::{Change, Changes},
    decode::{
        Show, json,
        node::Node,
        print::{MANAGED_FIELDS, REVEAL},
        value_node,
    },
    keyspace::Read,
    lines,
    values::Values,
};

use super::revision;
use crate::{
    browser::{
        self,
        tree::{OutputStyle, ls::name_node},
    },
    progress::Progress,
    session::Session,
    source::{self, FROM, Stored, TO},
};

pub(crate) static COMMAND: Command = Command::new(
    "diff [options] [prefix]",
    "Shows what changed between two revisions or snapshots",
    browser::run,
)
.long(
    "Shows which keys with the prefix were added (+), removed (-) or changed (~) \
             between two\nrevisions, and how their values changed. Without --rev, it compares the source in --from \
             with that\nin --to. The cluster takes the place of the one that is not given.",
)
.example(
    "  etcdctl diff --rev 3 --rev 4 /app/\n  \
     etcdctl diff --rev 3 /app/    # up to the current revision\n  \
     etcdctl diff /app/ --from monday.db --to tuesday.db",
)
.group(Group::Own)
.flags(crate::source::with_source![
    Flag::new(
        "rev",
        Kind::List,
        "revision to compare; give it twice, or once to compare with the current \
                 revision",
    )
    .short('r'),
    Flag::new("brief", Kind::Bool, "show only the keys, without the changes to their values")
        .short('b'),
    REVEAL,
    MANAGED_FIELDS,
    TO,
]);

/// Returns the two revisions to compare, where 0 is the current one. Without `--rev`, compares
/// `past`, the revision that the shell is viewing, with the current one.
pub(crate) fn revisions_to_compare(flags: &Flags, past: i64) -> Result<(i64, i64), Failure> {
    let revisions: Result<Vec<_>, _> =
        flags.list("rev").iter().map(|text| revision(text)).collect();
    match revisions?[..] {
        [] if past != 0 => Ok((past, 0)),
        [] => Err(Failure::bad_args(
            "diff requires a revision or a source to compare with: use --rev or --from",
        )),
        [from] => Ok((from, 0)),
        [from, to] => Ok((from, to)),
        _ => Err(Failure::bad_args("diff accepts at most two revisions")),
    }
}

/// Prints the keys that differ between the revisions `from` and `to`.
pub(crate) async fn diff<R: Read>(
    reader: &R,
    style: OutputStyle,
    prefix: &[u8],
    (from, to): (i64, i64),
    flags: &Flags,
    out: &mut dyn Write,
) -> Outcome {
    let show = Show::from_flags(flags);
    let is_brief = flags.bool("brief");
    // Text output shows values only for changed keys. JSON also has those of added and removed
    // keys.
    let is_shown = |change| !is_brief && (style.json || change == Change::Changed);

    let mut changes = Changes::new(reader, prefix, (from, to));
    let mut run = changes.next_run().await?;
    let (from, to) = changes.revisions();
    let mut sides =
        [(Values::new(reader, from), Change::Added), (Values::new(reader, to), Change::Removed)];
    let mut counts = [0_u64; 3];
    while !run.is_empty() {
        let last = run.iter().rfind(|(change, _)| is_shown(*change)).map(|(_, key)| key);
        for (change, key) in &run {
            let mut values = [None, None];
            for (value, (side, missing)) in values.iter_mut().zip(&mut sides) {
                if let Some(last) = last.filter(|_| is_shown(*change) && change != missing) {
                    *value = side.get(key, last).await?.map(|kv| kv.value);
                }
            }
            write(style, *change, key, (values[0].as_deref(), values[1].as_deref()), show, out)?;
            counts[*change as usize] += 1;
        }
        run = changes.next_run().await?;
    }

    summarize(style, counts, out)
}

/// Returns whether the flags select two sources, and not two revisions of one.
pub(crate) fn compares_sources(flags: &Flags) -> Result<bool, Failure> {
    match (flags.changed("rev"), flags.changed(TO.name)) {
        (true, true) => Err(Failure::bad_args("--rev and --to cannot be used together")),
        (has_revisions, has_to) => Ok(has_to || !has_revisions && flags.changed(FROM.name)),
    }
}

/// Prints the keys whose values differ between `--from` and `--to`.
pub(crate) fn sources(session: &Session, style: OutputStyle, prefix: &[u8]) -> Outcome {
    let flags = &session.flags;
    let range = source::below(prefix);
    let open = |stored: Option<Stored>| match stored {
        Some(stored) => stored.open(&range).map(Source::stored),
        None => source::cluster(session, range.start()).map(|(source, _)| source),
    };
    let latest = Selection::new(Target::Latest, restore::now_ms());
    let to = flags.changed(TO.name).then(|| Stored::named(&TO, flags, latest)).transpose()?;
    // The cluster is read last, because it may compact its revision meanwhile.
    let (from, to) = match Stored::from_flags(flags)? {
        None => open(to).and_then(|to| Ok((open(None)?, to)))?,
        from => (open(from)?, open(to)?),
    };

    let show = (!flags.bool("brief")).then(|| Show::from_flags(flags));
    let mut out = printer::buffered_stdout();
    let mut counts = [0_u64; 3];
    let mut before = from.range(prefixed(prefix));
    let mut after = to.range(prefixed(prefix));
    let mut progress = Progress::of_keys(false);
    let mut read = 0;
    while let Some(pair) = next_pair(&mut before, &mut after)? {
        read += 1;
        progress.show(read, None);
        if pair.differs() {
            changed(style, &pair, show, &mut out)?;
            counts[kind(pair.values()) as usize] += 1;
        }
    }
    drop(progress);
    summarize(style, counts, &mut out)?;
    Ok(out.flush()?)
}

fn summarize(
    style: OutputStyle,
    [added, removed, changed]: [u64; 3],
    out: &mut dyn Write,
) -> Outcome {
    if !style.json {
        writeln!(out, "{added} added, {removed} removed, {changed} changed")?;
    }
    Ok(())
}

/// Prints a key that differs, and unless `show` is `None` its values.
pub(crate) fn changed(
    style: OutputStyle,
    pair: &changes::Change,
    show: Option<Show>,
    out: &mut dyn Write,
) -> Outcome {
    let values = if show.is_some() { pair.values() } else { (None, None) };
    write(style, kind(pair.values()), pair.key(), values, show.unwrap_or_default(), out)
}

fn kind(values: (Option<&[u8]>, Option<&[u8]>)) -> Change {
    match values {
        (None, _) => Change::Added,
        (_, None) => Change::Removed,
        _ => Change::Changed,
    }
}

/// Prints the difference between two values of a key. `None` means that the key does not exist.
pub(crate) fn difference(
    style: OutputStyle,
    key: &[u8],
    (before, after): (Option<&[u8]>, Option<&[u8]>),
    show: Show,
    out: &mut dyn Write,
) -> Outcome {
    write(style, kind((before, after)), key, (before, after), show, out)
}

fn write(
    style: OutputStyle,
    change: Change,
    key: &[u8],
    (before, after): (Option<&[u8]>, Option<&[u8]>),
    show: Show,
    out: &mut dyn Write,
) -> Outcome {
    if style.json {
        let name = format!("{change:?}").to_lowercase();
        let mut members = vec![("change", Node::text(name)), ("key", name_node(key))];
        for (name, value) in [("before", before), ("after", after)] {
            members.extend(value.map(|value| (name, value_node(value, show))));
        }
        return Ok(writeln!(out, "{}", json::object_line(members))?);
    }
    let paint = style.screen.paint;
    let mark = match change {
        Change::Added => paint.added("+ "),
        Change::Removed => paint.removed("- "),
        Change::Changed => paint.changed("~ "),
    };
    out.write_all(mark.as_bytes())?;
    out.write_all(&style.screen.key(key))?;
    out.write_all(b"\n")?;
    if let (Some(before), Some(after)) = (before, after) {
        lines::changed(before, after, show, paint, out)?;
    }
    Ok(())
}
