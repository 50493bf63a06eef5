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

mod check;
#[cfg(test)]
mod tests;

use std::ops::Range;

use api::{etcdserverpb::WatchCreateRequest, mvccpb, range::KeyRange};
use bytes::Bytes;
use rand::RngExt;
use watch::{
    delivery::{Delivery, StreamId},
    watcher::{Start, WatcherSpec},
};

use super::{Task, World};
use crate::{
    allowance::Allowance,
    cluster::workers::Environment,
    model::Watched,
    requests,
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// The events that a watcher received in one uninterrupted series from revision `first`.
#[derive(Default)]
struct Segment {
    first: i64,
    events: Vec<mvccpb::Event>,
    /// For each event, the highest compaction that had not waited for the watcher when it arrived.
    compacted: Vec<i64>,
    /// The highest compaction that has not waited for the watcher at any time.
    unawaited: i64,
    /// The last revision that an event or a progress notification covered, once the series is over.
    last: Option<i64>,
    /// How often it has reconnected after a header.
    resumptions: usize,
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
        self.begin_segment((self.next - back).max(1));
    }

    fn segment(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a watcher has a segment")
    }

    fn begin_segment(&mut self, first: i64) {
        self.segment().last = Some(self.next - 1);
        self.segments.push(Segment { first, ..Segment::default() });
        self.next = first;
    }

    /// Drops the connection, and chooses the revision at which the next one starts.
    fn disconnect(&mut self) {
        self.at = None;
        let after_header = std::mem::take(&mut self.header) + 1;
        if self.resumption != Resumption::AfterHeader || after_header == 1 {
            return;
        }

        self.segment().resumptions += 1;
        if after_header > self.next {
            let skipped = self.next..after_header;
            self.segment().skipped.push(skipped);
            self.next = after_header;
        }
    }

    fn receive_events(
        &mut self,
        header_revision: i64,
        events: &[mvccpb::Event],
        compacted: i64,
    ) -> Result<(), RunError> {
        let first = events.first().map_or(0, revision_of);
        let last = events.iter().map(revision_of).max().unwrap_or(0);
        let segment = self.segments.last_mut().expect("a watcher has a segment");
        if first < self.next {
            // If no event has covered this revision, a progress notification has.
            let next = segment.events.last().map_or(segment.first, |it| revision_of(it) + 1);
            let check = if first < next { Check::WatchEvents } else { Check::WatchProgress };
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
        Ok(())
    }

    fn receive(&mut self, delivery: Delivery, compacted: i64) -> Result<(), RunError> {
        match delivery {
            Delivery::Events { header_revision, events, .. } => {
                self.receive_events(header_revision, &events, compacted)?;
            }
            Delivery::Large { .. } => unreachable!("the stream reads a large revision"),
            Delivery::Progress { revision, .. } => {
                ran(Check::WatchProgress);
                if revision + 1 < self.next {
                    return fail(
                        Check::WatchProgress,
                        format!("progress {revision} after events up to {}", self.next - 1),
                    );
                }
                self.next = revision + 1;
            }
            Delivery::Compacted { compact_revision, .. } => {
                ran(Check::WatchCompaction);
                if compact_revision <= self.next || compacted < self.next {
                    return fail(
                        Check::WatchCompaction,
                        format!("compacted at {compact_revision}, but {} was wanted", self.next),
                    );
                }
                excuse(Allowance::CompactedWatcher);
                self.disconnect();
                self.begin_segment(compact_revision);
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
    pub(super) fn watch_turn(&mut self, member: u64) -> Result<(), RunError> {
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

            let applied = live.applied().0;
            let stream = StreamId(at as u64);
            let Environment { watching, shared, .. } = &mut live.workers.env;
            let compacted = shared.store.compact_revision();
            self.history.compacted.insert((applied, compacted));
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
                    let unawaited = watching.excused(stream);
                    let segment = watcher.segment();
                    segment.unawaited = segment.unawaited.max(unawaited);
                    for delivery in taken {
                        if watcher.next <= compacted && matches!(delivery, Delivery::Events { .. })
                        {
                            // A compaction has reached the watcher, and has not cancelled it.
                            ran(Check::WatchCompaction);
                        }
                        watcher.receive(delivery, unawaited)?;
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
}
