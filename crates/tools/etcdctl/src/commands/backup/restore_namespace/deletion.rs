//! Finds the last state of a backup before a namespace was deleted or marked for deletion.
//!
//! The backup is replayed from one full backup to the next, newest first, so a recent deletion is found
//! without reading older objects.

use api::{event::EventKind, ids::RaftIndex, kv::KeyValue};
use backup::{
    names::{Base, History},
    plan::{Moment, Point, Selection, Span, Target},
    replay::Change,
};
use bytes::Bytes;
use go_flags::exit::Failure;
use restore::{Fetch, State};

use super::{
    super::{
        apply,
        history::{Version, missing_end},
        object::Object,
        source::Source,
    },
    layout::Layout,
};

/// Objects that were deleted at most this long before the namespace are reported.
const RECENT_MS: u64 = 60_000;
/// Resources whose objects are deleted all the time in a healthy namespace.
const SHORT_LIVED: [&str; 4] = ["events", "pods", "endpointslices", "leases"];

/// The state before the deletion.
pub(super) struct Found {
    pub(super) state: State,
    /// The time of the deletion, in Unix milliseconds.
    pub(super) time_ms: u64,
    /// A warning about objects that were deleted shortly before.
    pub(super) warning: Option<String>,
}

/// Searches the backup. `is_gone` is whether the running cluster lacks the namespace.
pub(super) fn find(
    fetch: &Fetch,
    selection: &Selection,
    layout: &Layout,
    mut is_gone: bool,
) -> Result<Found, Failure> {
    let (key, name) = (layout.namespace_key(), &layout.namespace);
    let catalog = fetch.catalog()?;
    let spans = catalog.spans_of(&catalog.timelines(selection).map_err(Failure::error)?);
    let missing = missing_end(&catalog, selection);
    for (timeline, base, end) in periods(&spans).into_iter().rev() {
        let plan =
            |index| catalog.histories[&timeline].plan_from(timeline, base, Target::Index(index));
        let (mut versions, mut deleted) = (Vec::new(), Vec::new());
        let mut observe = |change: &Change<'_>| {
            versions.extend(Version::of(change, key.as_bytes()).filter(|of| of.index > base.index));
            let events = change.events.iter().filter(|event| event.kind == EventKind::Delete);
            for event in events {
                if layout.resource(&event.key).is_some_and(|of| !SHORT_LIVED.contains(&&*of)) {
                    deleted.push((change.revision, change.time_ms, event.key.clone()));
                }
            }
        };
        let last = State::observed(fetch, &plan(end), &mut observe)?;
        let namespace = Source::backup(&last)?.get(&key)?;
        let mut values = versions.iter().filter_map(|of| of.kv.as_ref()).chain(&namespace);
        if values.any(|kv| !Object::of(kv).is_readable()) {
            return Err(encrypted(&key));
        }
        if is_gone && is_active(namespace.as_ref()) {
            let (revision, time_ms) = (last.progress.revision, last.progress.time_ms);
            return Err(Failure::error(format!(
                "the backup does not contain the deletion of namespace {name}: it has not been \
                 uploaded yet, or it is in a gap. To restore the last earlier state that the \
                 backup has, add:\n  {}",
                Point { timeline, index: end, revision, time_ms }
            )));
        }
        drop(last);
        if let Some(deletion) = last_deletion(&versions) {
            let state = State::temporary(fetch, &plan(RaftIndex(deletion.index.0 - 1)))?;
            let before = Source::backup(&state)?.get(&key)?;
            if before.as_ref().is_some_and(|kv| !Object::of(kv).is_readable()) {
                return Err(encrypted(&key));
            }
            // Otherwise the deletion began before this period.
            if is_active(before.as_ref()) {
                if let Some(why) = &missing {
                    let replayed = &state.progress;
                    let point = Point {
                        timeline,
                        index: replayed.index,
                        revision: replayed.revision,
                        time_ms: replayed.time_ms,
                    };
                    return Err(Failure::error(format!(
                        "cannot tell whether the deletion of namespace {name} at {} was the last \
                         one: {why}. To restore the state before that deletion, add:\n  {point}",
                        Moment(deletion.time_ms)
                    )));
                }
                let warning = deleted_before(deletion, &deleted);
                return Ok(Found { state, time_ms: deletion.time_ms, warning });
            }
        }
        let was_created = |of: &Version| of.kv.as_ref().is_none_or(|kv| kv.version == 1);
        is_gone |= !is_active(namespace.as_ref()) || versions.iter().any(was_created);
    }
    if let Some(why) = missing {
        return Err(Failure::error(format!(
            "found no deletion of namespace {name}, but {why}. Select a state with --at or \
             --revision"
        )));
    }
    Err(Failure::error(format!(
        "the backup contains no deletion of namespace {name}. Check the name; to restore objects \
         that were deleted from an existing namespace, use --at or --revision"
    )))
}

fn encrypted(key: &str) -> Failure {
    Failure::error(format!(
        "cannot tell when the namespace was marked for deletion, because its value is encrypted \
         or in an unknown format. Find the time with `etcdctl backup history {key} --brief`, and \
         use --at or --revision"
    ))
}

/// Divides the spans at their full backups. Returns the timeline, full backup and last entry of each part.
fn periods(spans: &[Span]) -> Vec<(History, Base, RaftIndex)> {
    let mut periods = Vec::new();
    for span in spans {
        let ends = span.bases.iter().skip(1).map(|(base, _)| base.index).chain([span.plan.end()]);
        let parts = span.bases.iter().zip(ends);
        periods.extend(parts.map(|((base, _), end)| (span.plan.history, *base, end)));
    }
    periods
}

fn is_active(namespace: Option<&KeyValue>) -> bool {
    namespace.is_some_and(|kv| !Object::of(kv).is_terminating())
}

/// Returns the write that began the last deletion. Later versions, such as that of an interrupted restore,
/// are ignored.
pub(super) fn last_deletion(versions: &[Version]) -> Option<&Version> {
    let has_begun = |version: &&Version| !is_active(version.kv.as_ref());
    versions.iter().rev().skip_while(|version| !has_begun(version)).take_while(has_begun).last()
}

/// Warns about objects that were deleted just before the namespace, as `kubectl delete -f` and `helm
/// uninstall` do. `deleted` has the revision, time and key of each.
pub(super) fn deleted_before(deletion: &Version, deleted: &[(i64, u64, Bytes)]) -> Option<String> {
    let is_recent = |(revision, time_ms, _): &&(i64, u64, Bytes)| {
        *revision < deletion.revision && time_ms.saturating_add(RECENT_MS) >= deletion.time_ms
    };
    let (revision, time_ms, _) = deleted.iter().find(is_recent)?;
    let keys: Vec<_> = deleted.iter().filter(is_recent).map(|(_, _, key)| key).collect();
    Some(format!(
        "These objects were deleted in the minute before the namespace, from {}. To restore the \
         state before that, add --revision {}:{}",
        Moment(*time_ms),
        revision - 1,
        apply::list(&keys)
    ))
}
