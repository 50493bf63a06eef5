//! `ls`: lists the keys and prefixes directly under a prefix.

use std::io::Write;

use api::kv::KeyValue;
use go_flags::{
    Command, Group,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use go_text::size;
use key_view::{
    children::{Child, Children, prefix_of},
    decode::{json, node::Node, text},
    keyspace::{Read, count, get},
    values::Values,
};

use super::{OutputStyle, nothing_at};
use crate::browser;

/// The number of keys that are collected before their values are read, to get their sizes.
const BATCH: usize = 1024;

pub(crate) static COMMAND: Command = Command::new(
    "ls [options] [prefix]",
    "Lists the keys and prefixes directly under a prefix",
    browser::run,
)
.long(
    "Lists the keys and prefixes directly under a prefix, treating keys as paths \
             separated by '/'.\n\nA name that ends with '/' is a prefix with more keys under \
             it; those keys are not listed.\nWith -l, the size of a key is the size of its \
             value.",
)
.example("  etcdctl ls /app/")
.group(Group::Own)
.flags(crate::source::with_source![LONG, REV]);

const LONG: Flag = Flag::new(
    "long",
    Kind::Bool,
    "show the revision, version, lease and size of each key, and the key count of each prefix",
)
.short('l');

pub(crate) const REV: Flag =
    Flag::new("rev", Kind::Int, "read the keys as they were at this revision");

/// Lists the key named `path`, if it exists, and the children of that prefix.
pub(crate) async fn ls<R: Read>(
    reader: &R,
    style: OutputStyle,
    path: &[u8],
    long: bool,
    out: &mut dyn Write,
) -> Outcome {
    let prefix = prefix_of(path);
    let mut children = Children::new(reader, &prefix, 0);
    let mut next = children.next().await?;
    let revision = children.revision();
    let values = Values::new(reader, revision);
    let mut rows = Rows { values, style, long, out, has_rows: false };
    if path != prefix
        && let Some(kv) = get(reader, path, revision).await?
    {
        rows.key(path, &kv)?;
    }
    let mut keys = Vec::new();
    while let Some(child) = next {
        match child {
            Child::Key { name, kv } => keys.push((name, kv)),
            Child::Prefix(name) => {
                rows.keys(std::mem::take(&mut keys)).await?;
                let below = match children.take_below().count() {
                    None if long => count(reader, &[&prefix[..], &name].concat(), revision).await?,
                    known => known.unwrap_or_default(),
                };
                rows.prefix(&name, below)?;
            }
        }
        if keys.len() == BATCH {
            rows.keys(std::mem::take(&mut keys)).await?;
        }
        next = children.next().await?;
    }
    rows.keys(keys).await?;
    match rows.has_rows || path.is_empty() {
        true => Ok(()),
        false => Err(nothing_at(path)),
    }
}

/// Writes the rows of a listing as they are read.
struct Rows<'a, R> {
    values: Values<'a, R>,
    style: OutputStyle,
    long: bool,
    out: &'a mut dyn Write,
    has_rows: bool,
}

impl<R: Read> Rows<'_, R> {
    /// Writes the rows of keys that are adjacent in the key space.
    async fn keys(&mut self, keys: Vec<(Vec<u8>, KeyValue)>) -> Outcome {
        let Some((_, last)) = keys.last() else { return Ok(()) };
        for (name, kv) in &keys {
            // The keys were read without values and leases.
            let complete = match self.long {
                true => self.values.get(&kv.key, &last.key).await?,
                false => None,
            };
            self.key(name, complete.as_ref().unwrap_or(kv))?;
        }
        Ok(())
    }

    fn key(&mut self, name: &[u8], kv: &KeyValue) -> Outcome {
        self.head()?;
        let size = kv.value.len();
        // The name is empty if the key equals the prefix.
        let name = if name.is_empty() { b"." } else { name };
        if self.style.json {
            let mut members = vec![("name", name_node(name))];
            if self.long {
                members.extend([
                    ("create_revision", Node::Int(kv.create_revision)),
                    ("mod_revision", Node::Int(kv.mod_revision)),
                    ("version", Node::Int(kv.version)),
                    ("lease", Node::text(format!("{:016x}", kv.lease))),
                    ("size", Node::Int(i64::try_from(size).unwrap_or(i64::MAX))),
                ]);
            }
            return Ok(writeln!(self.out, "{}", json::object_line(members))?);
        }
        if self.long {
            let lease = match kv.lease {
                0 => "-".to_owned(),
                lease => format!("{lease:016x}"),
            };
            let size = size::bytes(size as u64);
            let revision = kv.mod_revision;
            let version = kv.version;
            write!(self.out, "{revision:>10} {version:>8} {lease:>16} {size:>12}  ")?;
        }
        self.out.write_all(&self.style.screen.key(name))?;
        Ok(self.out.write_all(b"\n")?)
    }

    /// `keys` is shown only in a long listing.
    fn prefix(&mut self, name: &[u8], keys: i64) -> Outcome {
        self.head()?;
        if self.style.json {
            let mut members = vec![("prefix", name_node(name))];
            if self.long {
                members.push(("keys", Node::Int(keys)));
            }
            return Ok(writeln!(self.out, "{}", json::object_line(members))?);
        }
        if self.long {
            let keys = keys_text(keys);
            write!(self.out, "{:>10} {:>8} {:>16} {keys:>12}  ", "-", "-", "-")?;
        }
        self.out.write_all(&self.style.screen.prefix(name))?;
        Ok(self.out.write_all(b"\n")?)
    }

    /// Writes the column headings before the first row.
    fn head(&mut self) -> Result<(), Failure> {
        if !std::mem::replace(&mut self.has_rows, true) && self.long && !self.style.json {
            let head =
                format!("{:>10} {:>8} {:>16} {:>12}  NAME", "REVISION", "VERSION", "LEASE", "SIZE");
            writeln!(self.out, "{}", self.style.screen.paint.faint(&head))?;
        }
        Ok(())
    }
}

/// Converts a name for JSON. It is quoted with escapes if it is not UTF-8.
pub(crate) fn name_node(name: &[u8]) -> Node {
    match std::str::from_utf8(name) {
        Ok(name) => Node::text(name),
        Err(_) => Node::text(text::key(name)),
    }
}

/// Formats a count as `1 key` or `2 keys`.
pub(crate) fn keys_text(count: i64) -> String {
    match count {
        1 => "1 key".to_owned(),
        count => format!("{count} keys"),
    }
}
