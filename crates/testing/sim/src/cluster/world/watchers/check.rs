//! Compares the events that the watchers have received with those of the model.

use std::collections::BTreeSet;

use api::{
    etcdserverpb::{WatchCreateRequest, watch_create_request::FilterType},
    kv::KeyValue,
    mvccpb::{self, event::EventType},
};

use super::{Segment, World};
use crate::{
    allowance::Allowance,
    model::{Keyspace, Watched, expected_events},
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

impl World {
    /// Checks that every watcher has received exactly the expected events, and returns their
    /// number.
    pub(in crate::cluster::world) fn check_watchers(
        &self,
        keys: &Keyspace,
    ) -> Result<u64, RunError> {
        let mut checked = 0;
        for (at, watcher) in self.watchers.iter().enumerate() {
            for (number, segment) in watcher.segments.iter().enumerate() {
                let request = &watcher.request;
                self.check_segment(keys, request, segment).map_err(|failure| {
                    failure.at(format!("watcher {at} {request:?}, segment {number}"))
                })?;
                checked += segment.events.len() as u64;
            }
        }
        Ok(checked)
    }

    fn check_segment(
        &self,
        keys: &Keyspace,
        request: &WatchCreateRequest,
        segment: &Segment,
    ) -> Result<(), RunError> {
        let Segment { first, events, .. } = segment;
        let last = segment.last.unwrap_or(i64::MAX).min(keys.revision);
        let mut expected = expected_events(keys, request, *first, last);
        expected.iter().for_each(|_| ran(Check::WatchEvents));
        (0..segment.resumptions).for_each(|_| ran(Check::WatchResumption));

        if expected.len() > events.len() {
            // The change that superseded another may be one that the watcher filters out.
            let all = WatchCreateRequest { filters: Vec::new(), ..request.clone() };
            expected = expected_events(keys, &all, *first, last);
            let unawaited = self.compactions.range(..=segment.unawaited).copied().collect();
            without_superseded(&mut expected, &unawaited, &request.filters, events);
        }

        let pairs = events.iter().zip(&expected);
        let equal = pairs.take_while(|(event, expected)| is_expected(event, expected)).count();
        if equal < expected.len().max(events.len()) {
            let expected = expected.get(equal);
            let got = events.get(equal);
            return fail(
                segment.check_for(expected),
                format!("event {equal} of {first}..={last}: expected {expected:?}, got {got:?}"),
            );
        }

        for ((event, compacted), expected) in events.iter().zip(&segment.compacted).zip(&expected) {
            check_previous(event, expected, *compacted)?;
        }
        Ok(())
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
) -> Result<(), RunError> {
    if expected.previous.is_some() {
        ran(Check::PreviousValues);
    }
    if event.prev_kv == expected.previous.as_ref().map(|kv| kv.to_raw()) {
        return Ok(());
    }
    if event.prev_kv.is_none() && expected.change.kv.mod_revision <= compacted {
        excuse(Allowance::CompactedPreviousValue);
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
        } else {
            excuse(Allowance::SupersededEvent);
        }
        stays
    });
}
