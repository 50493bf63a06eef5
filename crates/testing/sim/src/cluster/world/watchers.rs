//! Watchers that follow a range through crashes, reconnections and compactions, and record their
//! events.
//!
//! Each is checked against etcd's watch guarantees. It receives every event of its range exactly
//! once and in order, with each transaction complete, and resumes after a disconnection. No event
//! at or below a progress notification follows it. Only a compaction that precedes the watcher or
//! overrides its pin may drop events, and the watcher is then notified.
//!
//! A watcher stands for an application with its client library. It may lose its connection between
//! any two responses, and resumes after its last event or after its last header.

use std::{collections::BTreeSet, ops::Range};

use api::{
    etcdserverpb::{WatchCreateRequest, watch_create_request::FilterType},
    kv::KeyValue,
    mvccpb::{self, event::EventType},
    range::KeyRange,
};
use bytes::Bytes;
use rand::Rng;
use watch::{
    delivery::{Delivery, StreamId},
    watcher::{Start, WatcherSpec},
};

use super::{Task, World};
use crate::{
    cluster::workers::Environment,
    model::{Keyspace, Watched, expected_events},
    requests,
    verdict::{Check, Failure, fail},
};

/// The events that a watcher received in one uninterrupted series from revision `first`.
#[derive(Default)]
struct Segment {
    first: i64,
    events: Vec<mvccpb::Event>,
    /// For each event, the highest compaction that had not waited for the watcher when it arrived.
    compacted: Vec<i64>,
    /// The revisions that it has passed over because it resumed after a header.
    skipped: Vec<Range<i64>>,
}

impl Segment {
    /// Returns the check that fails if this event was expected and another one, or none, came.
    fn check_for(&self, expected: Option<&Watched>) -> Check {
        let revision = expected.map_or(0, |watched| watched.change.kv.mod_revision);
        match self.skipped.iter().any(|skipped| skipped.contains(&revision)) {
            true => Check::WatchResumption,
            false => Check::WatchEvents,
        }
    }
}

/// Where a client resumes after a response with events.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Resumption {
    /// As in the clients for Go and Java.
    #[default]
    AfterEvent,
    /// As in npm's `etcd3` and in APISIX.
    AfterHeader,
}

#[derive(Default)]
pub(super) struct Watcher {
    request: WatchCreateRequest,
    resumption: Resumption,
    /// The probability that a response is the last one of its connection, while there are faults.
    cut_chance: f64,
    /// The header revision of the last events on the current connection, or 0.
    header: i64,
    /// The member that it is connected to, that member's life, and its stream there.
    at: Option<(u64, u64, StreamId)>,
    /// The first revision that no event or progress notification has covered yet.
    next: i64,
    segments: Vec<Segment>,
}

impl Watcher {
    fn spec(&self) -> WatcherSpec {
        let smallest = Bytes::from_static(&[0]);
        let key = &self.request.key;
        let key = if key.is_empty() { smallest } else { key.clone() };
        WatcherSpec {
            range: KeyRange::new(key, self.request.range_end.clone()),
            start: Start::At(self.next),
            prev_kv: self.request.prev_kv,
            filter_put: self.request.filters.contains(&0),
            filter_delete: self.request.filters.contains(&1),
            progress_notify: true,
            fragment: false,
        }
    }

    /// Makes a disconnected watcher start again `back` revisions earlier.
    fn begin_again(&mut self, back: i64) {
        let first = (self.next - back).max(1);
        self.segments.push(Segment { first, ..Segment::default() });
        self.next = first;
    }

    /// Drops the connection, and chooses the revision at which the next one starts.
    fn disconnect(&mut self) {
        self.at = None;
        let after_header = std::mem::take(&mut self.header) + 1;
        if self.resumption == Resumption::AfterHeader && after_header > self.next {
            let segment = self.segments.last_mut().expect("a watcher has a segment");
            segment.skipped.push(self.next..after_header);
            self.next = after_header;
        }
    }

    fn receive(&mut self, delivery: Delivery, compacted: i64) -> Result<(), Failure> {
        match delivery {
            Delivery::Events { header_revision, events, .. } => {
                let first = events.first().map_or(0, revision_of);
                let last = events.iter().map(revision_of).max().unwrap_or(0);
                let segment = self.segments.last_mut().expect("a watcher has a segment");
                if first < self.next {
                    // If no event has covered this revision, a progress notification has.
                    let next =
                        segment.events.last().map_or(segment.first, |it| revision_of(it) + 1);
                    let check =
                        if first < next { Check::WatchEvents } else { Check::WatchProgress };
                    return fail(
                        check,
                        format!(
                            "a watcher was sent revision {first} after everything before {}",
                            self.next
                        ),
                    );
                }
                if header_revision < last {
                    return fail(
                        Check::WatchEvents,
                        format!("header {header_revision} of events up to {last}"),
                    );
                }
                if self.resumption == Resumption::AfterHeader && header_revision <= self.header {
                    return fail(
                        Check::WatchResumption,
                        format!(
                            "header {header_revision} after header {} looks like a restarted store",
                            self.header
                        ),
                    );
                }
                self.header = header_revision;
                self.next = last + 1;
                segment.events.extend(events.iter().cloned());
                segment.compacted.resize(segment.events.len(), compacted);
            }
            Delivery::Large { .. } => unreachable!("the stream reads a large revision"),
            Delivery::Progress { revision, .. } => {
                if revision + 1 < self.next {
                    return fail(
                        Check::WatchProgress,
                        format!("progress {revision} after events up to {}", self.next - 1),
                    );
                }
                self.next = revision + 1;
            }
            Delivery::Compacted { compact_revision, .. } => {
                if compact_revision <= self.next || compacted < self.next {
                    return fail(
                        Check::WatchCompaction,
                        format!("compacted at {compact_revision}, but {} was wanted", self.next),
                    );
                }
                self.disconnect();
                self.segments.push(Segment { first: compact_revision, ..Segment::default() });
                self.next = compact_revision;
            }
        }
        Ok(())
    }
}

fn revision_of(event: &mvccpb::Event) -> i64 {
    event.kv.as_ref().and_then(|kv| kv.decode().ok()).map_or(0, |kv| kv.mod_revision)
}

/// The typical interval at which watchers catch up and read their queues.
const TURN_US: u64 = 20_000;

impl World {
    pub(super) fn add_watchers(&mut self) {
        for _ in 0..self.rng.random_range(0..5) {
            let read = requests::range(&mut self.rng, &self.swarm.shape, 1);
            // The start revision is often in the future.
            let latest = if self.rng.random() { 20 } else { 300 };
            let first = self.rng.random_range(1..latest);
            let range = KeyRange::new(read.key.clone(), read.range_end.clone());
            if range.is_empty() {
                continue;
            }
            let request = WatchCreateRequest {
                key: read.key,
                range_end: read.range_end,
                start_revision: first,
                prev_kv: self.rng.random(),
                filters: if self.rng.random_bool(0.2) {
                    vec![self.rng.random_range(0..2)]
                } else {
                    Vec::new()
                },
                ..WatchCreateRequest::default()
            };
            let segments = vec![Segment { first, ..Segment::default() }];
            let resumption = match self.rng.random() {
                true => Resumption::AfterEvent,
                false => Resumption::AfterHeader,
            };
            // Watchers with lasting connections are needed too, because only they fall far behind.
            let cut_chance = if self.rng.random_bool(0.3) { 0.2 } else { 0.0 };
            self.watchers.push(Watcher {
                request,
                resumption,
                cut_chance,
                next: first,
                segments,
                ..Watcher::default()
            });
        }
    }

    /// Lets the watchers of a member read their queues, and disconnected watchers connect to it.
    pub(super) fn watch_turn(&mut self, member: u64) -> Result<(), Failure> {
        let life = self.slots[&member].life;
        let may_connect = self.faulty || self.is_member(member);
        for at in 0..self.watchers.len() {
            let batch = self.rng.random_range(0..4);
            let leaves = self.faulty && self.rng.random_bool(0.002);
            let connects = may_connect && self.rng.random_bool(0.3);
            let ticks = self.rng.random_bool(0.05);
            let goes_back = !self.quiet && self.rng.random_bool(0.1);
            let back = if goes_back { self.rng.random_range(1..60) } else { 0 };
            let asks = self.rng.random_bool(0.05);
            let Some(live) = &mut self.slots.get_mut(&member).and_then(|s| s.live.as_mut()) else {
                return Ok(());
            };
            let watcher = &mut self.watchers[at];
            if back > 0 && watcher.at.is_none() {
                watcher.begin_again(back);
            }
            let stream = StreamId(at as u64);
            let Environment { watching, shared, .. } = &mut live.workers.env;
            if let Err(failure) =
                watching.sync(&shared.store).and_then(|()| watching.read_list(&shared.store))
            {
                return self.found_corruption(member, failure);
            }
            match watcher.at {
                Some((on, its_life, stream)) if on == member && its_life == life => {
                    if ticks {
                        watching.tick(stream, &shared.store);
                    }
                    if asks {
                        watching.progress(stream, &shared.store);
                    }
                    let taken = match watching.take(stream, batch, &shared.store) {
                        Ok(taken) => taken,
                        Err(failure) => return self.found_corruption(member, failure),
                    };
                    for delivery in taken {
                        watcher.receive(delivery, watching.excused(stream))?;
                        if self.faulty && self.rng.random_bool(watcher.cut_chance) {
                            watcher.disconnect();
                            break;
                        }
                    }
                    if leaves || !may_connect || watcher.at.is_none() {
                        watching.close(stream);
                        watcher.disconnect();
                    }
                }
                None if connects => {
                    watching.open(stream, watcher.spec(), &shared.store);
                    watcher.at = Some((member, life, stream));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Drops the readers and the watch streams of a member that has stopped.
    pub(super) fn disconnect_clients(&mut self, member: u64) {
        self.slot(member).readers = Default::default();
        for watcher in &mut self.watchers {
            if watcher.at.is_some_and(|(on, ..)| on == member) {
                watcher.disconnect();
            }
        }
    }

    pub(super) fn plan_watch_turn(&mut self, member: u64) {
        let pause = self.rng.random_range(TURN_US / 2..TURN_US * 2);
        self.schedule(pause, member, Task::Watch);
    }

    /// Checks that every watcher has received exactly the expected events, and returns their
    /// number.
    pub(super) fn check_watchers(&self, keys: &Keyspace) -> Result<u64, Failure> {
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

fn is_expected(event: &mvccpb::Event, expected: &Watched) -> bool {
    let deleted = event.r#type == EventType::Delete as i32;
    deleted == expected.change.deleted && event.kv == Some(expected.change.kv.to_raw())
}

/// Checks the previous value of an event that arrived when `compacted` was the highest compaction. As in etcd,
/// it is read at the revision before the event, so only a compaction at or above the event excuses its absence.
fn check_previous(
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
fn without_superseded(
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

#[cfg(test)]
mod tests {
    use crate::model::Change;
    use bytes::Bytes;

    use super::*;

    fn change(key: &'static [u8], main: i64, deleted: bool) -> Watched {
        let key = Bytes::from_static(key);
        let kv = KeyValue { key, mod_revision: main, ..KeyValue::default() };
        Watched { change: Change { kv, deleted }, previous: None }
    }

    fn event(watched: &Watched) -> mvccpb::Event {
        let deleted = watched.change.deleted;
        let kind = if deleted { EventType::Delete } else { EventType::Put };
        let kv = Some(watched.change.kv.to_raw());
        mvccpb::Event { r#type: kind as i32, kv, prev_kv: None }
    }

    #[test]
    fn only_a_compaction_at_or_above_an_event_excuses_a_missing_previous_value() {
        let kv = |main| change(b"a", main, false).change.kv;
        let expected = Watched { previous: Some(kv(3)), ..change(b"a", 5, false) };
        let passes = |previous: Option<i64>, compacted| {
            let prev_kv = previous.map(|main| kv(main).to_raw());
            check_previous(&mvccpb::Event { prev_kv, ..event(&expected) }, &expected, compacted)
                .is_ok()
        };
        assert!(!passes(None, 0) && !passes(None, 4));
        assert!(passes(None, 5) && passes(None, 6));
        assert!(passes(Some(3), 0) && passes(Some(3), 5));
        assert!(!passes(Some(2), 5), "a wrong value is never excused");
    }

    fn watcher(resumption: Resumption) -> Watcher {
        Watcher { resumption, next: 1, segments: vec![Segment::default()], ..Watcher::default() }
    }

    fn response(revision: i64, header_revision: i64) -> Delivery {
        let events = [event(&change(b"a", revision, false))].into();
        Delivery::Events { watch_id: 0, header_revision, events, fragment: false }
    }

    #[test]
    fn a_compaction_counts_only_for_the_events_that_arrive_after_it() {
        let mut watcher = watcher(Resumption::AfterEvent);
        for (revision, compacted) in [(2, 0), (3, 3)] {
            watcher.receive(response(revision, 3), compacted).unwrap();
        }
        assert_eq!(watcher.segments[0].compacted, [0, 3]);
    }

    #[test]
    fn an_event_that_a_header_made_a_watcher_skip_is_blamed_on_the_resumption() {
        let rules = [
            (Resumption::AfterEvent, 3, Check::WatchEvents),
            (Resumption::AfterHeader, 10, Check::WatchResumption),
        ];
        for (resumption, next, check) in rules {
            let mut watcher = watcher(resumption);
            watcher.receive(response(2, 9), 0).unwrap();
            watcher.disconnect();
            assert_eq!(watcher.next, next);
            let missing = |main| watcher.segments[0].check_for(Some(&change(b"a", main, false)));
            assert_eq!([missing(9), missing(10)], [check, Check::WatchEvents]);
        }
    }

    #[test]
    fn a_watcher_that_follows_headers_needs_them_to_rise() {
        let mut watcher = watcher(Resumption::AfterHeader);
        watcher.receive(response(2, 9), 0).unwrap();
        assert!(watcher.receive(response(3, 9), 0).is_err());
    }

    #[test]
    fn only_changes_superseded_within_their_transaction_may_be_missing() {
        // At a compacted revision, "a" is deleted and put, and "b" is put and deleted. Later, "a"
        // is deleted and put again.
        let all = [
            change(b"a", 3, true),
            change(b"b", 3, false),
            change(b"a", 3, false),
            change(b"b", 3, true),
            change(b"a", 4, true),
            change(b"a", 4, false),
        ];
        let may_be = |unwanted: &[i32], kept: &[usize]| {
            let sent: Vec<_> = kept.iter().map(|at| event(&all[*at])).collect();
            let mut expected = all.to_vec();
            without_superseded(&mut expected, &BTreeSet::from([2, 3]), unwanted, &sent);
            let same =
                expected.iter().zip(&sent).all(|(expected, event)| is_expected(event, expected));
            same && expected.len() == sent.len()
        };
        assert!(may_be(&[], &[0, 1, 2, 3, 4, 5]));
        assert!(may_be(&[], &[2, 3, 4, 5]), "the last change of each key");
        assert!(may_be(&[], &[1, 2, 3, 4, 5]), "half way through the removal");
        assert!(!may_be(&[], &[0, 3, 4, 5]), "the put after the delete of a key is what it was");
        assert!(!may_be(&[], &[1, 2, 4, 5]), "the delete after a put is what became of it");
        assert!(!may_be(&[], &[2, 3, 5]), "no compaction was at a later revision");
        assert!(!may_be(&[], &[2, 3, 4]));
        let (no_put, no_delete) = ([FilterType::Noput as i32], [FilterType::Nodelete as i32]);
        assert!(may_be(&no_delete, &[2, 5]), "the put of b is gone for a delete that is not sent");
        assert!(may_be(&no_delete, &[1, 2, 5]));
        assert!(!may_be(&no_delete, &[1, 5]));
        assert!(may_be(&no_put, &[3, 4]), "the delete of a is gone for a put that is not sent");
        assert!(!may_be(&no_put, &[0, 4]));
    }
}
