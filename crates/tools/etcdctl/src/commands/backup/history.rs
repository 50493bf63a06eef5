//! `backup history`: shows the versions of a key that a backup contains, with their times. Unlike
//! `etcdctl history`, it needs no running cluster and is not limited by compaction.

use std::{collections::HashSet, io::Write};

use api::{event::EventKind, ids::RaftIndex, kv::KeyValue, range::KeyRange};
use backup::{
    catalog::Catalog,
    lineage,
    plan::{Moment, PlanError, Selection, Target},
    replay::Change,
};
use bytes::Bytes;
use go_flags::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use key_copy::{
    object::{Object, decode},
    source::Source,
};
use key_view::decode::{
    Show, Style,
    paint::Screen,
    print::{MANAGED_FIELDS, Printer, REVEAL},
    text,
};
use restore::{Fetch, State};
use restore_cli::{KEY_FILE, TIMELINE};
use serde_json::json;

use super::{super::apply, FROM};
use crate::{
    browser::{
        history::{
            diff::difference,
            log::{BRIEF, LIMIT, describe},
        },
        tree::OutputStyle,
    },
    session::Session,
    source,
};

pub(super) static COMMAND: Command = Command::new(
    "history [options] <key>",
    "Shows the versions of a key in a backup, with their times",
    run,
)
.long(
    "Shows the versions of a key in a backup, oldest first, with the time and the revision of each.\n\
     The command replays the backup in a temporary directory, and does not contact the cluster.",
)
.example("  etcdctl backup history /shop/prices --since 2h --from s3://backups/prod")
.flags(&[
    Flag::new("since", Kind::Text, "show only changes after this time, such as 2h for 2 hours ago"),
    LIMIT, BRIEF,
    FROM,
    KEY_FILE,
    TIMELINE,
    REVEAL,
    MANAGED_FIELDS,
]);

/// A version of a key, or its deletion.
#[derive(Clone, Debug, Default)]
struct Version {
    /// The Raft entry that wrote it, or that of the full backup in which it was found.
    index: RaftIndex,
    revision: i64,
    time_ms: u64,
    is_time_exact: bool,
    /// Whether it was found in a full backup, so that the time is only an upper bound.
    is_from_full_backup: bool,
    /// The key, unless it was deleted.
    kv: Option<KeyValue>,
}

impl Version {
    /// Returns the version of a key that a change leaves, if it affects the key.
    fn of(change: &Change<'_>, key: &[u8]) -> Option<Version> {
        let event = change.events.iter().rfind(|event| event.key == key)?;
        let kv = match event.kind {
            EventKind::Put => Some(event.kv.decode().ok()?),
            EventKind::Delete => None,
        };
        let Change { index, revision, time_ms, is_time_exact, .. } = *change;
        Some(Version { index, revision, time_ms, is_time_exact, is_from_full_backup: false, kv })
    }

    /// Names what happened to the key.
    fn event(&self, previous: Option<&KeyValue>) -> &'static str {
        let is_terminating = |kv: &KeyValue| Object::of(kv).is_terminating();
        match &self.kv {
            None if self.is_from_full_backup => "absent",
            Some(_) if self.is_from_full_backup => "present",
            None => "deleted",
            Some(kv) if kv.version == 1 => "created",
            Some(kv) if is_terminating(kv) && !previous.is_some_and(is_terminating) => {
                "marked for deletion"
            }
            Some(_) => "updated",
        }
    }
}

/// The versions of a key, oldest first.
#[derive(Default)]
struct Versions {
    list: Vec<Version>,
    seen: HashSet<(i64, Option<Bytes>)>,
    /// Each part of the backup that could not be read: the number of versions before it, and why.
    unread: Vec<(usize, String)>,
}

impl Versions {
    /// Marks a gap or a restore, after which the key can be back at a version that is already
    /// listed.
    fn interrupt(&mut self) {
        self.seen.clear();
    }

    /// Records that the changes after the listed versions could not be read.
    fn record_unread(&mut self, why: String) {
        self.unread.push((self.list.len(), why));
        self.interrupt();
    }

    /// Fails if an unread part may have one of the latest `limit` versions, or any version if it
    /// is 0.
    fn check(&self, limit: usize) -> Outcome {
        let matters = |(before, _): &&(usize, _)| limit == 0 || self.list.len() - before < limit;
        let message: String =
            self.unread.iter().filter(matters).map(|(_, why)| format!("\n  {why}")).collect();
        if message.is_empty() {
            return Ok(());
        }
        Err(Failure::error(format!("the history is incomplete:{message}")))
    }

    /// Adds a version unless it is known. Consecutive timelines can overlap, and a full backup
    /// usually repeats the last version.
    fn add(&mut self, version: Version) {
        let value = version.kv.as_ref().map(|kv| kv.value.clone());
        let is_absent = self.list.last().is_none_or(|last| last.kv.is_none());
        if version.is_from_full_backup && value.is_none() && is_absent {
            return;
        }
        if self.seen.insert((version.revision, value)) {
            self.list.push(version);
        }
    }
}

fn run(invocation: &Invocation) -> Outcome {
    let key = match invocation.args.as_slice() {
        [key] if !key.is_empty() => key,
        _ => return Err(Failure::bad_args("backup history expects exactly one key")),
    };
    let session = Session::open(invocation)?;
    let flags = &session.flags;
    let json = apply::is_json(&session)?;
    let since_ms = match flags.text("since") {
        "" => 0,
        since => restore::parse_time(since, restore::now_ms()).ok_or_else(|| {
            Failure::bad_args(format!(
                "invalid --since {since:?}: expected a time such as 2026-01-31T14:02:11Z, or a \
                 duration such as 2h for that long ago"
            ))
        })?,
    };
    let limit = usize::try_from(flags.uint("limit")).unwrap_or(0);
    let found = read(&session, &source::backup(flags)?, key, since_ms)?;
    let versions = &found.list;
    if versions.is_empty() {
        found.check(limit)?;
        return Err(Failure::error(format!(
            "no history found for {}: the key is not in the part of the backup that was read",
            text::key(key)
        )));
    }
    // The version that was current at --since is shown too.
    let mut first = versions.iter().rposition(|version| version.time_ms < since_ms).unwrap_or(0);
    if limit > 0 {
        first = first.max(versions.len().saturating_sub(limit));
    }
    let mut out = printer::buffered_stdout();
    for (at, version) in versions.iter().enumerate().skip(first) {
        let previous = at.checked_sub(1).and_then(|at| versions[at].kv.as_ref());
        let event = version.event(previous);
        let show = (!flags.bool("brief")).then(|| Show::from_flags(flags));
        match json {
            true => writeln!(out, "{}", json_line(version, event, show))?,
            false => print(version, event, previous.filter(|_| at > first), show, &mut out)?,
        }
    }
    out.flush()?;
    found.check(limit)
}

/// Replays the backup from the last full backup before `since_ms`.
fn read(session: &Session, fetch: &Fetch, key: &[u8], since_ms: u64) -> Result<Versions, Failure> {
    let catalog = fetch.catalog()?;
    let selection = restore_cli::selection(&session.flags)?;
    let spans = catalog.spans_of(&catalog.timelines(&selection).map_err(Failure::error)?);
    let skipped = spans.iter().rposition(|span| span.first().time_ms <= since_ms).unwrap_or(0);
    let mut versions = Versions::default();
    let mut end = None::<(i64, u64)>;
    for span in &spans[skipped..] {
        let timeline = span.plan.timeline;
        let full = span.full_backups.iter().rfind(|(full, _)| full.time_ms <= since_ms);
        let full = full.map_or(span.plan.full_backup, |(full, _)| *full);
        if let Some((revision, time_ms)) = end.filter(|(revision, _)| *revision < full.revision) {
            eprintln!(
                "Warning: the backup has no changes between revision {revision} ({}) and revision \
                 {} ({})",
                Moment(time_ms),
                full.revision,
                Moment(full.time_ms)
            );
            versions.interrupt();
        }
        let origins = catalog.origins(timeline);
        if origins.iter().any(|origin| origin.kind != lineage::Kind::Continued) {
            versions.interrupt();
        }
        let plan =
            |index| catalog.timelines[&timeline].plan_from(timeline, full, Target::Index(index));
        let mut replay = || -> Result<(i64, u64), restore::Error> {
            let range = KeyRange::Single(Bytes::copy_from_slice(key));
            let keys = State::temporary(fetch, &plan(full.index))?.keys(&range)?;
            let kv = Source::stored(keys).get(key).map_err(restore::Error::other)?;
            versions.add(Version {
                index: full.index,
                revision: kv.as_ref().map_or(full.revision, |kv| kv.mod_revision),
                time_ms: full.time_ms,
                is_time_exact: false,
                is_from_full_backup: true,
                kv,
            });
            if span.plan.end() <= full.index {
                return Ok((full.revision, full.time_ms));
            }
            let state = State::observed(fetch, &plan(span.plan.end()), &mut |change| {
                if let Some(version) = Version::of(change, key).filter(|of| of.index > full.index) {
                    versions.add(version);
                }
            })?;
            Ok((state.progress.revision, state.progress.time_ms))
        };
        let replayed = replay();
        if let Err(failure) = &replayed {
            versions.record_unread(format!(
                "cannot read all of timeline {timeline}: {}",
                explain(failure)
            ));
        }
        end = replayed.ok();
    }
    if let Some(why) = missing_end(&catalog, &selection) {
        versions.record_unread(why);
    }
    Ok(versions)
}

/// Returns an explanation if the backup shows later changes than those that can be replayed.
pub(super) fn missing_end(catalog: &Catalog, selection: &Selection) -> Option<String> {
    let latest = Selection { target: Target::Latest, ..*selection };
    let Err(PlanError::Unreachable { nearest, .. }) = catalog.select(&latest) else { return None };
    let last = nearest.before?;
    Some(format!(
        "later changes are missing, because the backup has a gap after revision {} ({})",
        last.revision,
        Moment(last.time_ms)
    ))
}

/// Rewords the failure of a replay for this command, which has no flags that select a restore
/// point.
fn explain(error: &restore::Error) -> String {
    let why = match error {
        restore::Error::Unreachable { why, .. } => why.clone(),
        error => error.to_string(),
    };
    format!("{why}. To leave that part of the backup out, use --since or --timeline")
}

fn json_line(version: &Version, event: &str, show: Option<Show>) -> serde_json::Value {
    let mut line = json!({
        "revision": version.revision,
        "time": Moment(version.time_ms).to_string(),
        "time_exact": version.is_time_exact,
        "event": event,
    });
    if let Some(kv) = &version.kv {
        line["version"] = kv.version.into();
        line["lease"] = format!("{:016x}", kv.lease).into();
        if let Some(show) = show {
            line["value"] = decode(kv, show);
        }
    }
    line
}

/// Prints a line about a version, and with `show` its value or its difference from the previous
/// one.
fn print(
    version: &Version,
    event: &str,
    previous: Option<&KeyValue>,
    show: Option<Show>,
    out: &mut dyn Write,
) -> Outcome {
    write!(out, "{}  revision {}  {event}", Moment(version.time_ms), version.revision)?;
    if let Some(kv) = &version.kv {
        describe(kv, out)?;
    }
    match (version.is_from_full_backup, version.is_time_exact) {
        (true, _) => writeln!(out, " (in the full backup of that time)")?,
        (false, false) => writeln!(out, " (approximate time)")?,
        (false, true) => writeln!(out)?,
    }
    let (Some(kv), Some(show)) = (&version.kv, show) else { return Ok(()) };
    let screen = Screen::stdout();
    if let Some(previous) = previous {
        let values = (Some(&previous.value[..]), Some(&kv.value[..]));
        return difference(OutputStyle { screen, json: false }, &kv.key, values, show, out);
    }
    let mut value = Vec::new();
    Printer { style: Style::Yaml, show, value_only: true, screen, has_printed: false }
        .print(kv, "", &mut value)?;
    for line in String::from_utf8_lossy(&value).lines() {
        writeln!(out, "    {line}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_is_listed_once_and_a_full_backup_shows_what_a_gap_hid() {
        let marked = r#"{"metadata":{"name":"a","deletionTimestamp":"2026-01-31T14:02:11Z"}}"#;
        let mut versions = Versions::default();
        for (revision, is_from_full_backup, kv) in [
            (1, true, None),
            (2, false, Some((1, "a"))),
            (3, false, Some((2, marked))),
            // The next timeline overlaps.
            (2, true, Some((1, "a"))),
            (3, false, Some((2, marked))),
            (4, false, Some((3, marked))),
            (9, true, None),
            (12, true, None),
        ] {
            let kv = kv.map(|(version, value)| KeyValue {
                version,
                value: Bytes::from(value),
                ..KeyValue::default()
            });
            versions.add(Version { revision, is_from_full_backup, kv, ..Version::default() });
        }
        let mut previous = None;
        let events: Vec<_> = (versions.list.iter())
            .map(|of| (of.revision, of.event(std::mem::replace(&mut previous, of.kv.as_ref()))))
            .collect();
        let expected = [(2, "created"), (3, "marked for deletion"), (4, "updated"), (9, "absent")];
        assert_eq!(events, expected);
    }

    #[test]
    fn a_restore_lists_an_earlier_version_again() {
        let version = |revision: i64, is_from_full_backup: bool| Version {
            revision,
            is_from_full_backup,
            kv: Some(KeyValue::default()),
            ..Version::default()
        };
        let mut versions = Versions::default();
        versions.add(version(2, false));
        versions.add(version(3, false));
        versions.interrupt();
        versions.add(version(2, true));
        let revisions: Vec<i64> = versions.list.iter().map(|of| of.revision).collect();
        assert_eq!(revisions, [2, 3, 2]);
        assert_eq!(versions.list[2].event(None), "present");
    }
}
