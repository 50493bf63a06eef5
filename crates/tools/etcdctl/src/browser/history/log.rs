//! `history`: shows each version of a key that has not been compacted, with its changes.
//!
//! This uses a watch from the oldest revision, because reads at past revisions cannot find
//! deletions. The version that the last compaction kept comes first. The index of a stored state
//! lists the versions directly.

use std::{collections::VecDeque, io::Write, time::Duration};

use api::{etcdserverpb::WatchCreateRequest, kv::KeyValue, mvccpb::event::EventType};
use client::{error::Error, watch::Watcher};
use go_flags::{
    Command, Group,
    exit::{Failure, Outcome},
    flag::{Flag, Flags, Kind},
};
use go_text::size;
use key_view::{
    decode::{
        Show, json,
        node::Node,
        print::{MANAGED_FIELDS, REVEAL},
        text, value_node,
    },
    diff::ChangeTag,
    keyspace::{Keyspace, Origin, Read, decoded, get},
    lines,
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
.example("  etcdctl history /app/color")
.group(Group::Own)
.flags(crate::source::with_source![LIMIT, BRIEF, REVEAL, MANAGED_FIELDS, REV]);

pub(crate) const LIMIT: Flag =
    Flag::new("limit", Kind::Uint, "show only this many of the latest versions (0 means all)")
        .short('n');
pub(crate) const BRIEF: Flag =
    Flag::new("brief", Kind::Bool, "show one line for each version").short('b');

pub(crate) async fn history(
    view: &View,
    key: &[u8],
    flags: &Flags,
    out: &mut dyn Write,
) -> Outcome {
    let limit = usize::try_from(flags.uint("limit")).unwrap_or(usize::MAX);
    let brief = flags.bool("brief");
    let show = Show::from_flags(flags);
    let mut printer = VersionPrinter { view, brief, show, previous: None };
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
            printer.previous = newest.pop_front();
        }
        newest.into_iter().try_for_each(|version| printer.version(version, out))?;
    }
    if printer.previous.is_none() {
        return Err(Failure::error(format!(
            "no history found for {}: the key never existed, or it was deleted and compacted",
            text::key(key)
        )));
    }
    Ok(())
}

/// Appends the version number, the size and the lease to the line about a version.
pub(crate) fn describe(kv: &KeyValue, out: &mut dyn Write) -> Outcome {
    write!(out, ", version {}, {}", kv.version, size::bytes(kv.value.len() as u64))?;
    if kv.lease != 0 {
        write!(out, ", lease {:016x}", kv.lease)?;
    }
    Ok(())
}

struct VersionPrinter<'a> {
    view: &'a View,
    brief: bool,
    show: Show,
    /// The version that the next is compared with.
    previous: Option<Version>,
}

impl VersionPrinter<'_> {
    fn version(&mut self, version: Version, out: &mut dyn Write) -> Outcome {
        let (name, revision) = match &version {
            Version::Kept { kv, .. } => ("kept", kv.mod_revision),
            Version::Put(kv) if kv.version == 1 => ("created", kv.mod_revision),
            Version::Put(kv) => ("updated", kv.mod_revision),
            Version::Deleted(revision) => ("deleted", *revision),
        };

        if self.view.style.json {
            writeln!(out, "{}", self.json(name, revision, version.kv()))?;
        } else {
            self.lines(&version, name, revision, out)?;
        }
        self.previous = Some(version);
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

    fn lines(&self, version: &Version, name: &str, revision: i64, out: &mut dyn Write) -> Outcome {
        let paint = self.view.style.screen.paint;
        let name = match name {
            "created" => paint.added(name),
            "deleted" => paint.removed(name),
            "updated" => paint.changed(name),
            name => paint.faint(name),
        };
        write!(out, "{} {name}", paint.strong(&format!("revision {revision}")))?;
        if let Some(kv) = version.kv() {
            describe(kv, out)?;
        }
        if let Version::Kept { compacted, .. } = version {
            write!(out, " (history before revision {compacted} is compacted)")?;
        }
        writeln!(out)?;
        let Some(kv) = version.kv().filter(|_| !self.brief) else { return Ok(()) };
        let show = self.show;
        let value = &kv.value;
        match (self.previous.as_ref().and_then(Version::kv), version) {
            (_, Version::Kept { .. }) => lines::whole(value, ChangeTag::Equal, show, paint, out)?,
            (Some(old), _) if kv.version > 1 => {
                lines::changed(&old.value, value, show, paint, out)?
            }
            _ => lines::whole(value, ChangeTag::Insert, show, paint, out)?,
        }
        Ok(())
    }
}

/// The interval between progress requests while the watch is idle.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq)]
enum Version {
    /// The version that was current at the revision `compacted`. Earlier versions are gone.
    Kept {
        kv: KeyValue,
        compacted: i64,
    },
    Put(KeyValue),
    /// The key was deleted at this revision.
    Deleted(i64),
}

impl Version {
    fn kv(&self) -> Option<&KeyValue> {
        match self {
            Version::Kept { kv, .. } | Version::Put(kv) => Some(kv),
            Version::Deleted(_) => None,
        }
    }
}

/// Calls `take` for each version of `key` up to the revision of `keys`, oldest first.
async fn replay(keys: &Keyspace, key: &[u8], mut take: impl FnMut(Version) -> Outcome) -> Outcome {
    let response = keys.range(client::kv::get(key.to_vec())).await?;
    let now = response.header.unwrap_or_default().revision;
    let end = if keys.revision == 0 { now } else { keys.revision.min(now) };
    if let Origin::Stored(stored) = &keys.origin {
        let compacted = stored.compact_revision();
        for revision in stored.revisions_of(key, end) {
            let is_kept = revision <= compacted;
            match get(keys, key, revision.max(compacted)).await? {
                Some(kv) if is_kept => take(Version::Kept { kv, compacted })?,
                Some(kv) => take(Version::Put(kv))?,
                None if is_kept => {}
                None => take(Version::Deleted(revision))?,
            }
        }
        return Ok(());
    }

    let last = decoded(&response)?.pop().map(|kv| kv.mod_revision);
    let mut start = 1;
    loop {
        let request = WatchCreateRequest {
            key: key.to_vec().into(),
            start_revision: start,
            ..WatchCreateRequest::default()
        };
        let watcher = keys.client()?.require_leader().watch(request).await;
        let compacted = follow(watcher, keys.timeout, end, last, &mut take).await?;
        let Some(compacted) = compacted else { return Ok(()) };
        if compacted >= end {
            // Only what the compaction kept is left.
            return match get(keys, key, compacted).await? {
                Some(kv) => take(Version::Kept { kv, compacted }),
                None => Ok(()),
            };
        }
        if let Some(kv) = get(keys, key, compacted).await? {
            let done = last == Some(kv.mod_revision);
            take(Version::Kept { kv, compacted })?;
            if done {
                return Ok(());
            }
        }
        start = compacted + 1;
    }
}

/// Passes events to `take` until the watch reaches the revision `end`, or the key's `last` version.
/// Returns the compacted revision if the watch started before it.
async fn follow(
    mut watcher: Watcher,
    timeout: Duration,
    end: i64,
    last: Option<i64>,
    take: &mut impl FnMut(Version) -> Outcome,
) -> Result<Option<i64>, Failure> {
    let progress = watcher.progress_handle();
    let mut idle = Duration::ZERO;
    let mut has_events = false;
    loop {
        let response = match tokio::time::timeout(PROGRESS_INTERVAL, watcher.next()).await {
            Ok(Some(response)) => response,
            Ok(None) => return Err(Error::Canceled.into()),
            Err(_) if idle >= timeout => {
                return Err(Error::DeadlineExceeded { connecting: None }.into());
            }
            Err(_) => {
                idle += PROGRESS_INTERVAL;
                progress.request().await;
                continue;
            }
        };
        idle = Duration::ZERO;
        if response.compact_revision != 0 && !has_events {
            return Ok(Some(response.compact_revision));
        }
        if let Some(error) = response.error() {
            return Err(error.into());
        }
        for event in &response.events {
            let kv = event.kv.as_ref().and_then(|kv| kv.decode().ok()).unwrap_or_default();
            if kv.mod_revision > end {
                return Ok(None);
            }
            has_events = true;
            let revision = kv.mod_revision;
            take(match event.r#type() {
                EventType::Put => Version::Put(kv),
                EventType::Delete => Version::Deleted(revision),
            })?;
            if last == Some(revision) {
                return Ok(None);
            }
        }
        if response.is_progress() && response.header.revision >= end {
            return Ok(None);
        }
    }
}
