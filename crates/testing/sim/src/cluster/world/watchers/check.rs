//! Compares the events that the watchers have received with those of the model.

use std::collections::BTreeSet;

use api::{
    etcdserverpb::{WatchCreateRequest, watch_create_request::FilterType},
    kv::KeyValue,
    mvccpb::{self, event::EventType},
};

use super::{World, revision_of};
use crate::{
    model::{Keyspace, Watched, expected_events},
    verdict::{Check, Failure, fail},
};

impl World {
    /// Checks that every watcher has received exactly the expected events, and returns their
    /// number.
    pub(in crate::cluster::world) fn check_watchers(
        &self,
        keys: &Keyspace,
    ) -> Result<u64, Failure> {
        let mut checked = 0;
        for (at, watcher) in self.watchers.iter().enumerate() {
            for (number, segment) in watcher.segments.iter().enumerate() {
                let is_last = number + 1 == watcher.segments.len();
                let last = match is_last {
                    true => keys.revision,
                    false => segment.events.last().map_or(0, revision_of),
                };
                let mut expected = expected_events(keys, &watcher.request, segment.first, last);
                if expected.len() > segment.events.len() {
                    // The change that superseded another may be one that the watcher filters out.
                    let all = WatchCreateRequest { filters: Vec::new(), ..watcher.request.clone() };
                    expected = expected_events(keys, &all, segment.first, last);
                    let unwanted = &watcher.request.filters;
                    without_superseded(&mut expected, &self.compactions, unwanted, &segment.events);
                }
                let mut pairs = expected.iter().zip(&segment.events);
                let wrong = pairs.position(|(expected, event)| !is_expected(event, expected));
                let counts = (expected.len(), segment.events.len());
                let short = (counts.0 != counts.1).then(|| counts.0.min(counts.1));
                if let Some(wrong) = wrong.or(short) {
                    return fail(
                        segment.check_for(expected.get(wrong)),
                        format!(
                            "watcher {at} {:?} segment {number} of {} next {} from {} to {last}: \
                         {counts:?} events, {wrong} is wrong: expected {:?}, got {:?}",
                            watcher.request,
                            watcher.segments.len(),
                            watcher.next,
                            segment.first,
                            expected.get(wrong),
                            segment.events.get(wrong)
                        ),
                    );
                }
                for ((event, compacted), expected) in
                    segment.events.iter().zip(&segment.compacted).zip(&expected)
                {
                    check_previous(event, expected, *compacted)?;
                }
                checked += segment.events.len() as u64;
            }
        }
        Ok(checked)
    }
}

pub(super) fn is_expected(event: &mvccpb::Event, expected: &Watched) -> bool {
    let deleted = event.r#type == EventType::Delete as i32;
    deleted == expected.change.deleted && event.kv == Some(expected.change.kv.to_raw())
}

/// Checks the previous value of an event that arrived when `compacted` was the highest compaction.
/// As in etcd, it is read at the revision before the event, so only a compaction at or above the
/// event excuses its absence.
pub(super) fn check_previous(
    event: &mvccpb::Event,
    expected: &Watched,
    compacted: i64,
) -> Result<(), Failure> {
    let is_excused = event.prev_kv.is_none() && expected.change.kv.mod_revision <= compacted;
    if is_excused || event.prev_kv == expected.previous.as_ref().map(|kv| kv.to_raw()) {
        return Ok(());
    }
    fail(
        Check::PreviousValues,
        format!("with revision {compacted} compacted: expected {expected:?}, got {event:?}"),
    )
}

/// Removes from `expected` the events that the filters in `unwanted` exclude, and the unsent events
/// that their own transaction superseded at a compacted revision.
///
/// A compaction keeps only the last change of each key at its revision, such as the delete after a
/// put. It removes the others in batches, so a watcher may have received some of them.
pub(super) fn without_superseded(
    expected: &mut Vec<Watched>,
    compactions: &BTreeSet<i64>,
    unwanted: &[i32],
    sent: &[mvccpb::Event],
) {
    let mut keys = BTreeSet::new();
    let mut last_of_key = |kv: &KeyValue| keys.insert((kv.mod_revision, kv.key.clone()));
    let mut superseded: Vec<bool> = expected
        .iter()
        .rev()
        .map(|watched| &watched.change.kv)
        .map(|kv| compactions.contains(&kv.mod_revision) && !last_of_key(kv))
        .collect();
    let mut sent = sent.iter().peekable();
    expected.retain(|watched| {
        let superseded = superseded.pop().expect("there is one for each");
        let filter = if watched.change.deleted { FilterType::Nodelete } else { FilterType::Noput };
        if unwanted.contains(&(filter as i32)) {
            return false;
        }
        let stays = !superseded || sent.peek().is_some_and(|event| is_expected(event, watched));
        if stays {
            sent.next();
        }
        stays
    });
}
