//! `backup ls` and `backup verify`, which read object storage directly and need no running member.

use std::{
    fmt::Display,
    time::{Duration, Instant},
};

use backup::{
    catalog::Catalog,
    lineage::{Fact, Kind, Marker},
    plan::{Moment, Span},
};
use bytes::Bytes;
use go_flags::{
    Invocation,
    exit::{Failure, Outcome},
};
use go_text::{duration, size};
use restore::State;

use super::members::with_live_timeline;
use crate::{session::Session, source};
use printer::{Record, Records, Value};

/// Without `--max-age`, a backup that is older than this gets a warning.
const OLD: Duration = Duration::from_secs(24 * 3600);

pub(super) fn ls(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let fetch = source::backup(&session.flags)?;
    go_flags::lost::no_arguments(invocation)?;
    let catalog = fetch.catalog()?;
    let rows = rows(&catalog);
    if rows.is_empty() {
        return Err(Failure::error(format!(
            "no backup found at {}; check the --from URL",
            fetch.bucket
        )));
    }
    let list: Vec<Record> = rows.iter().map(record).collect();
    let mut text: String = rows.iter().map(describe).collect();
    if catalog.heads().len() > 1 {
        text +=
            "Several of these timelines could be the latest one, so a restore needs --timeline.\n";
    }
    Records::WithText(&list, &text).print(session.format)
}

fn record(row: &Row) -> Record {
    let first = row.span.first();
    let last = row.span.plan.end_point();
    let times: Vec<String> =
        row.span.full_backups.iter().map(|(full, _)| Moment(full.time_ms).to_string()).collect();
    Record {
        columns: vec![
            ("from", Value::Moment(first.time_ms)),
            ("to", Value::Moment(last.time_ms)),
            ("gap_before_ms", Value::Took(row.gap_ms)),
            ("first_revision", Value::Number(first.revision.unsigned_abs())),
            ("last_revision", Value::Number(last.revision.unsigned_abs())),
            ("bases", Value::Number(times.len() as u64)),
            ("segments", Value::Number(row.segments)),
            ("size", Value::Bytes(row.bytes)),
            ("restored", Value::Moment(row.restored_ms)),
            ("history", Value::Text(first.timeline.to_string())),
        ],
        details: vec![
            ("cluster_id", Value::Id(first.timeline.cluster.0)),
            ("base_times", Value::Text(times.join(" "))),
            ("first_index", Value::Number(first.index.0)),
            ("last_index", Value::Number(last.index.0)),
            ("origin", Value::Text(row.origin.map_or("", Kind::name).to_owned())),
        ],
    }
}

fn describe(row: &Row) -> String {
    let first = row.span.first();
    let last = row.span.plan.end_point();
    let mut text = String::new();
    if row.gap_ms > 0 {
        let gap = duration::format(Duration::from_millis(row.gap_ms));
        text += &format!("  gap of {gap} that cannot be restored\n");
    }
    let plural = |count: u64| if count == 1 { "" } else { "s" };
    let count = row.span.full_backups.len() as u64;
    text += &format!(
        "{} to {}, revisions {} to {}\n  {count} full backup{}, {} segment{}, {}; timeline {}\n",
        Moment(first.time_ms),
        Moment(last.time_ms),
        first.revision,
        last.revision,
        plural(count),
        row.segments,
        plural(row.segments),
        size::bytes(row.bytes),
        first.timeline,
    );
    if let Some(origin) = row.origin.filter(|origin| *origin != Kind::First) {
        text += &format!("  new timeline: {}\n", origin.describe());
    }
    if row.restored_ms > 0 {
        text += &format!("  verified by a test restore at {}\n", Moment(row.restored_ms));
    }
    if row.is_cut_off {
        text += "  a segment is missing here, and the later writes cannot be restored\n";
    }
    text
}

pub(super) fn verify(invocation: &Invocation) -> Outcome {
    let session = Session::open(invocation)?;
    let flags = &session.flags;
    if flags.signed_duration("max-age").nanos() < 0 {
        return Err(Failure::bad_args("--max-age must not be negative"));
    }
    let fetch = source::backup(flags)?;
    go_flags::lost::no_arguments(invocation)?;
    let began = Instant::now();
    let began_ms = restore::now_ms();
    let catalog = fetch.catalog()?;
    let selection = with_live_timeline(&session, &catalog, restore_cli::selection(flags)?);
    let plan = fetch.plan(&catalog, &selection).map_err(restore_cli::failure)?;
    if selection.live_timeline.is_some() {
        eprintln!(
            "Warning: several timelines could be the latest one, so this verifies the running \
             cluster's. To restore it, pass --timeline {}.",
            plan.timeline
        );
    }

    let dated = |time_ms, has_passed| catalog.date_test_restore(plan.timeline, time_ms, has_passed);
    let failed = |failure: Failure| {
        if fetch.has_found_corruption() {
            let fact = Fact::VerifyFailed(dated(restore::now_ms(), false));
            let name = Marker { timeline: plan.timeline, fact }.to_string();
            warn_if_unrecorded(session.run(fetch.bucket.put(&name, Bytes::new())));
        }
        failure
    };
    let restored = State::temporary(&fetch, &plan).map_err(|error| failed(error.into()))?;
    let state = restored.progress;
    let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let age_ms = restore::now_ms().saturating_sub(state.time_ms);
    // The hash of the full backup counts too.
    let hashes = state.hashes + 1;
    let record = Record {
        columns: vec![
            ("time", Value::Moment(state.time_ms)),
            ("age_ms", Value::Took(age_ms)),
            ("revision", Value::Number(state.revision.unsigned_abs())),
            ("took_ms", Value::Took(took_ms)),
            ("hashes", Value::Number(hashes)),
            ("entries", Value::Number(state.entries)),
            ("segments", Value::Number(plan.segments.len() as u64)),
            ("fetched", Value::Bytes(plan.bytes())),
        ],
        details: vec![
            ("history", Value::Text(plan.timeline.to_string())),
            ("cluster_id", Value::Id(plan.timeline.cluster.0)),
            ("base", Value::Moment(plan.full_backup.time_ms)),
        ],
    };
    let time = |ms| duration::format(Duration::from_millis(ms));
    let text = format!(
        "The backup can be restored: revision {} at {} ({} ago)\ndownloaded: {}, entries \
         applied: {}, hashes compared: {hashes}, duration: {}\n",
        state.revision,
        Moment(state.time_ms),
        time(age_ms),
        size::bytes(plan.bytes()),
        state.entries,
        time(took_ms),
    );
    Records::One(&record, &text).print(session.format)?;
    if catalog.key(plan.timeline) == Some(0) && !source::key_file(flags)?.is_empty() {
        eprintln!(
            "Warning: this state of the backup is not encrypted, so --encryption-key was not needed; \
             anybody who can read the storage can read the data. To encrypt the backup, start all \
             members with --backup-encryption-key."
        );
    }
    if let Some(corrupt) = restored.corrupt.first() {
        return Err(failed(Failure::error(format!(
            "part of the backup is corrupt, and the restore had to use other objects \
             instead: {corrupt}\nIf the cluster is still running, run `etcdctl backup now` to take a \
             new full backup."
        ))));
    }
    warn_if_unrecorded(fetch.record_verification(&plan, dated(began_ms, true)));
    // A cluster without writes leaves markers, which count although they add no restore point.
    check_age(began_ms.saturating_sub(state.time_ms.max(plan.end_ms())), flags.duration("max-age"))
}

/// Read-only credentials are enough to verify.
fn warn_if_unrecorded<T>(recorded: Result<T, impl Display>) {
    if let Err(error) = recorded {
        eprintln!(
            "Warning: could not record the verification in object storage, so members will \
             not report it: {error}"
        );
    }
}

/// Fails if the backup is older than the limit. A limit of zero means none.
fn check_age(age_ms: u64, limit: Duration) -> Outcome {
    let age = Duration::from_millis(age_ms);
    let ended = format!("the backup ended {} ago", duration::format(age));
    if limit.is_zero() && age > OLD {
        eprintln!("Warning: {ended}; add --max-age to make that an error");
    } else if !limit.is_zero() && age > limit {
        return Err(Failure::error(format!(
            "{ended}, which is more than --max-age; check that the cluster is running and that \
             --from is its current --backup-url"
        )));
    }
    Ok(())
}

/// A span with what `backup ls` shows about it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Row {
    span: Span,
    /// How the timeline began, if this is its first span.
    origin: Option<Kind>,
    /// The time of the last test restore from one of its full backups, in Unix milliseconds, or 0.
    restored_ms: u64,
    segments: u64,
    /// The size of its full backups and segments.
    bytes: u64,
    /// The time between the end of the preceding span of its lineage and its start, in
    /// milliseconds.
    gap_ms: u64,
    /// Whether the timeline has later segments that no full backup leads to.
    is_cut_off: bool,
}

/// Returns the rows, oldest first.
fn rows(catalog: &Catalog) -> Vec<Row> {
    let spans = catalog.spans();
    let row = |(at, span): (usize, &Span)| {
        let first = span.first();
        let end = span.plan.end();
        let contents = &catalog.timelines[&first.timeline];
        let has = |full| span.full_backups.iter().any(|(own, _)| *own == full);
        let restores = contents
            .verifications
            .iter()
            .filter(|verification| verification.is_restored && has(verification.full_backup));
        let within =
            contents.segments.iter().filter(|(of, _)| first.index < of.last && of.last <= end);
        let lineage = catalog.lineage(first.timeline);
        let before = spans[..at].iter().rfind(|before| lineage.contains(&before.plan.timeline));
        let is_first = before.is_none_or(|before| before.plan.timeline != first.timeline);
        let is_last = spans.get(at + 1).is_none_or(|next| next.plan.timeline != first.timeline);
        let full_bytes: u64 = span.full_backups.iter().map(|(_, bytes)| bytes).sum();
        Row {
            span: span.clone(),
            origin: catalog.origins(first.timeline).pop().filter(|_| is_first).map(|of| of.kind),
            restored_ms: restores.map(|verification| verification.time_ms).max().unwrap_or(0),
            segments: within.clone().count() as u64,
            bytes: full_bytes + within.map(|(_, bytes)| bytes).sum::<u64>(),
            gap_ms: before.map_or(0, |before| first.time_ms.saturating_sub(before.plan.end_ms())),
            is_cut_off: is_last && !span.plan.is_reached,
        }
    };
    spans.iter().enumerate().map(row).collect()
}

#[cfg(test)]
mod tests {
    use api::ids::{ClusterId, RaftIndex, Term};
    use backup::names::{FullBackup, Object, Segment, Timeline};

    use super::*;

    fn timeline(start_ms: u64) -> Timeline {
        Timeline { start_ms, cluster: ClusterId(7) }
    }

    /// Returns a full backup whose revision and time derive from its index.
    fn full_backup(timeline: Timeline, index: u64) -> [(String, u64); 2] {
        let time_ms = index * 1000;
        let revision = index as i64;
        let full = FullBackup { index: RaftIndex(index), term: Term(1), revision, time_ms };
        let snapshot = Object::Snapshot(timeline, full).to_string();
        [(snapshot, 100), (Object::Info(timeline, full).to_string(), 1)]
    }

    fn segment(timeline: Timeline, first: u64, last: u64) -> (String, u64) {
        let segment = Segment {
            first: RaftIndex(first),
            last: RaftIndex(last),
            term: Term(1),
            crc: 0,
            revision: last as i64,
            time_ms: last * 1000,
        };
        (Object::Segment(timeline, segment).to_string(), 10)
    }

    #[test]
    fn a_gap_ends_a_span_and_a_full_backup_begins_the_next() {
        let old = timeline(1);
        let new = timeline(2);
        let mut names = Vec::new();
        names.extend(full_backup(old, 5));
        names.extend(full_backup(old, 8));
        names.extend([segment(old, 6, 7), segment(old, 8, 10), segment(old, 20, 22)]);
        names.extend(full_backup(old, 21));
        names.extend(full_backup(new, 22));
        let found = rows(&Catalog::read(names));
        let short: Vec<_> = found
            .iter()
            .map(|Row { span, gap_ms, .. }| {
                (span.first().index.0, span.plan.end().0, span.plan.end_ms(), *gap_ms)
            })
            .collect();
        assert_eq!(short, [(5, 10, 10_000, 0), (21, 22, 22_000, 11_000), (22, 22, 22_000, 0)]);
        assert_eq!(
            (found[0].span.full_backups.len(), found[0].segments, found[0].bytes),
            (2, 2, 220)
        );
        assert_eq!((found[0].span.plan.end_revision(), found[1].segments), (10, 1));
    }

    #[test]
    fn there_is_no_span_without_a_full_backup() {
        assert_eq!(rows(&Catalog::default()), []);
        let lone = [segment(timeline(1), 1, 4)];
        assert_eq!(rows(&Catalog::read(lone)), []);
    }
}
