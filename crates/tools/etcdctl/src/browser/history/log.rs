//! `history`: shows each version of a key that has not been compacted, with its changes.

use std::{collections::VecDeque, io::Write};

use api::kv::KeyValue;
use go_flags::{
    Command, Group,
    exit::{Failure, Outcome},
    flag::{Flag, Flags, Kind},
};
use go_text::size;
use inspect::key_view::{
    decode::{
        Show, json,
        node::Node,
        print::{MANAGED_FIELDS, REVEAL},
        text, value_node,
    },
    diff::ChangeTag,
};

use super::{
    lines,
    replay::{Version, replay},
};
use crate::browser::{
    self,
    tree::{View, ls::REV},
};

pub(crate) static COMMAND: Command = Command::new(
    "history [options] <key>",
    "Shows every version of a key that has not been compacted",
    browser::run,
)
.long(
    "Shows every version of a key that has not been compacted, oldest first, with the \
     changes in each.\nIf earlier versions were compacted, the list starts with the version \
     that the compaction kept.",
)
.group(Group::Own)
.flags(FLAGS);

const FLAGS: &[Flag] = &[
    Flag::new("limit", Kind::Uint, "show only this many of the latest versions (0 means all)")
        .short('n'),
    Flag::new("brief", Kind::Bool, "show one line for each version").short('b'),
    REVEAL,
    MANAGED_FIELDS,
    REV,
];

pub(crate) async fn history(
    view: &View,
    key: &[u8],
    flags: &Flags,
    out: &mut dyn Write,
) -> Outcome {
    let limit = usize::try_from(flags.uint("limit")).unwrap_or(usize::MAX);
    let (brief, show) = (flags.bool("brief"), Show::from_flags(flags));
    let mut printer = VersionPrinter { view, brief, show, before: None, has_versions: false };
    if limit == 0 {
        replay(&view.keys, key, |version| printer.version(version, out)).await?;
    } else {
        // Keep one extra version, which the first printed one is compared with.
        let mut newest = VecDeque::new();
        replay(&view.keys, key, |version| {
            if newest.len() > limit {
                newest.pop_front();
            }
            newest.push_back(version);
            Ok(())
        })
        .await?;
        if newest.len() > limit {
            printer.set_previous(newest.pop_front());
        }
        newest.into_iter().try_for_each(|version| printer.version(version, out))?;
    }
    if !printer.has_versions {
        return Err(Failure::error(format!(
            "no history found for {}: the key never existed, or it was deleted and compacted",
            text::key(key)
        )));
    }
    Ok(())
}

struct VersionPrinter<'a> {
    view: &'a View,
    brief: bool,
    show: Show,
    /// The value of the previous version.
    before: Option<Vec<u8>>,
    has_versions: bool,
}

impl VersionPrinter<'_> {
    /// Records a version as the one that the next is compared with.
    fn set_previous(&mut self, version: Option<Version>) {
        self.before = match version {
            Some(Version::Put(kv) | Version::Kept { kv, .. }) => Some(kv.value.to_vec()),
            _ => None,
        };
    }

    fn version(&mut self, version: Version, out: &mut dyn Write) -> Outcome {
        self.has_versions = true;
        let (name, revision) = match &version {
            Version::Kept { kv, .. } => ("kept", kv.mod_revision),
            Version::Put(kv) if kv.version == 1 => ("created", kv.mod_revision),
            Version::Put(kv) => ("updated", kv.mod_revision),
            Version::Deleted(revision) => ("deleted", *revision),
        };
        let kv = match &version {
            Version::Kept { kv, .. } | Version::Put(kv) => Some(kv),
            Version::Deleted(_) => None,
        };
        if self.view.style.json {
            writeln!(out, "{}", self.json(name, revision, kv))?;
        } else {
            self.lines(&version, name, revision, kv, out)?;
        }
        self.set_previous(Some(version));
        Ok(())
    }

    fn json(&self, name: &str, revision: i64, kv: Option<&KeyValue>) -> String {
        let mut members = vec![("revision", Node::Int(revision)), ("event", Node::text(name))];
        if let Some(kv) = kv {
            members.extend([
                ("create_revision", Node::Int(kv.create_revision)),
                ("version", Node::Int(kv.version)),
                ("lease", Node::text(format!("{:016x}", kv.lease))),
            ]);
            if !self.brief {
                members.push(("value", value_node(&kv.value, self.show)));
            }
        }
        json::object_line(members)
    }

    fn lines(
        &self,
        version: &Version,
        name: &str,
        revision: i64,
        kv: Option<&KeyValue>,
        out: &mut dyn Write,
    ) -> std::io::Result<()> {
        let paint = self.view.style.screen.paint;
        let name = match name {
            "created" => paint.added(name),
            "deleted" => paint.removed(name),
            "updated" => paint.changed(name),
            name => paint.faint(name),
        };
        write!(out, "{} {name}", paint.strong(&format!("revision {revision}")))?;
        let Some(kv) = kv else { return writeln!(out) };
        write!(out, ", version {}, {}", kv.version, size::bytes(kv.value.len() as u64))?;
        if kv.lease != 0 {
            write!(out, ", lease {:016x}", kv.lease)?;
        }
        if let Version::Kept { compacted, .. } = version {
            write!(out, " (history before revision {compacted} is compacted)")?;
        }
        writeln!(out)?;
        if self.brief {
            return Ok(());
        }
        let show = self.show;
        match (&self.before, version) {
            (_, Version::Kept { .. }) => {
                lines::whole(&kv.value, ChangeTag::Equal, show, paint, out)
            }
            (Some(before), _) if kv.version > 1 => {
                lines::changed(before, &kv.value, show, paint, out)
            }
            _ => lines::whole(&kv.value, ChangeTag::Insert, show, paint, out),
        }
    }
}
