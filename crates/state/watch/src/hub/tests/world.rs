//! Test fixtures: an in-memory history, bounded queues, and a hub between them.

use std::{
    cell::Cell,
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use api::{
    event::{Changes, Event, EventKind, Unlisted},
    ids::Revision,
    kv::{KeyValue, RawKeyValue},
    mvccpb,
    range::KeyRange,
};
use bytes::Bytes;

use crate::{
    delivery::{Delivery, Full, Sink, StreamId, WatcherKey},
    history::{History, HistoryError},
    hub::{Budget, Load, WatchHub},
    large::{Large, Pieces},
    watcher::{Start, WatcherSpec},
};

/// A store with its whole history. The empty store is at revision 1.
#[derive(Default)]
pub(super) struct Store {
    /// Returns every change, including compacted ones.
    pub(super) changes: Vec<Changes>,
    live: BTreeMap<Bytes, (Revision, KeyValue)>,
    /// The main revisions that changed each key.
    index: BTreeMap<Bytes, Vec<i64>>,
    /// The most keys in a range for which the index answers. By default, it never does.
    pub(super) indexed_max: Option<usize>,
    values: BTreeMap<Revision, RawKeyValue>,
    compacted: Option<i64>,
    pub(super) broken: bool,
    /// Older revisions are not in memory.
    pub(super) cached_from: i64,
    pub(super) has_corrupt_values: bool,
    pub(super) value_reads: Cell<usize>,
    pub(super) event_reads: Cell<usize>,
    pub(super) index_lookups: Cell<usize>,
    /// The events that all reads have gone over.
    pub(super) events_visited: Cell<usize>,
    /// The most events that a transaction lists, and that a page has.
    pub(super) listed_max: Option<usize>,
}

impl Store {
    /// Writes one transaction of puts and deletes (`None`) of distinct keys. At least one must
    /// change something.
    pub(super) fn write(&mut self, ops: &[(&str, Option<&str>)]) -> Changes {
        let main = self.revision() + 1;
        let mut events: Vec<Event> = Vec::new();
        for (key, value) in ops {
            let revision = Revision { main, sub: events.len() as i64 };
            events.extend(self.change(Bytes::copy_from_slice(key.as_bytes()), *value, revision));
        }
        assert!(!events.is_empty(), "a transaction that changes nothing has no revision");
        let changes = Changes { revision: main, events: events.into(), unlisted: None };
        self.changes.push(changes.clone());
        self.as_listed(&changes)
    }

    fn as_listed(&self, changes: &Changes) -> Changes {
        let Some(listed) = self.listed_max.filter(|listed| *listed < changes.events.len()) else {
            return changes.clone();
        };
        let unlisted = Unlisted { count: changes.events.len() - listed, ..Unlisted::default() };
        let events = changes.events[..listed].into();
        Changes { revision: changes.revision, events, unlisted: Some(Box::new(unlisted)) }
    }

    fn check_readable(&self, from: i64) -> Result<(), HistoryError> {
        self.event_reads.set(self.event_reads.get() + 1);
        if self.broken {
            return Err(HistoryError::Failed("the disk is gone".into()));
        }
        if from < self.compact_revision() {
            return Err(HistoryError::Compacted { compact_revision: self.compact_revision() });
        }
        Ok(())
    }

    fn count_visits(&self, events: usize) {
        self.events_visited.set(self.events_visited.get() + events);
    }

    fn change(&mut self, key: Bytes, value: Option<&str>, revision: Revision) -> Option<Event> {
        let before = self.live.remove(&key);
        let prev = before.as_ref().map(|(revision, _)| *revision);
        let main = revision.main;
        let (kind, kv) = match value {
            Some(value) => {
                let (create_revision, version) =
                    before.map_or((main, 1), |(_, kv)| (kv.create_revision, kv.version + 1));
                let value = Bytes::copy_from_slice(value.as_bytes());
                let mod_revision = main;
                let key = key.clone();
                let kv = KeyValue { key, create_revision, mod_revision, version, value, lease: 0 };
                self.live.insert(kv.key.clone(), (revision, kv.clone()));
                self.values.insert(revision, kv.to_raw());
                (EventKind::Put, kv)
            }
            None => {
                prev?;
                let kv = KeyValue { key: key.clone(), mod_revision: main, ..Default::default() };
                (EventKind::Delete, kv)
            }
        };
        self.index.entry(key.clone()).or_default().push(main);
        Some(Event { kind, key, kv: kv.to_raw(), revision, prev })
    }

    /// Makes history before `revision` unreadable. The values remain until `scrub`.
    pub(super) fn compact(&mut self, revision: i64) {
        assert!(revision > self.compact_revision() && revision <= self.revision());
        self.compacted = Some(revision);
    }

    /// Removes the compacted values, as the real store does some time after a compaction.
    pub(super) fn scrub(&mut self) {
        let compacted = self.compact_revision();
        for change in self.changes.iter().take_while(|change| change.revision <= compacted) {
            for prev in change.events.iter().filter_map(|event| event.prev) {
                self.values.remove(&prev);
            }
        }
    }

    /// Returns the key-value that an event replaced, if etcd would return it now.
    pub(super) fn prev_kv(&self, event: &Event) -> Option<RawKeyValue> {
        let readable = event.revision.main > self.compact_revision();
        event.prev.filter(|_| readable).and_then(|prev| self.values.get(&prev).cloned())
    }
}

impl History for Store {
    fn revision(&self) -> i64 {
        self.changes.last().map_or(1, |change| change.revision)
    }

    fn compact_revision(&self) -> i64 {
        self.compacted.unwrap_or(-1)
    }

    fn oldest_revision(&self) -> i64 {
        self.compact_revision()
    }

    fn events(
        &self,
        from: i64,
        max_revisions: usize,
        max_bytes: usize,
        is_watched: &dyn Fn(&[u8]) -> bool,
        with_prev: bool,
    ) -> Result<Vec<Changes>, HistoryError> {
        self.check_readable(from)?;
        let mut bytes = 0;
        let found = self.changes[self.changes.partition_point(|it| it.revision < from)..].iter();
        let found = found.take(max_revisions).take_while(|change| {
            let before = bytes;
            bytes += change.events.iter().map(|event| event.kv.0.len()).sum::<usize>();
            before < max_bytes
        });
        let mut found: Vec<Changes> = found.map(|change| self.as_listed(change)).collect();
        // A backend has to go over the unlisted events too.
        self.count_visits(found.iter().map(Changes::count).sum());

        for change in &mut found {
            let is_kept = |it: &&Event| it.kind == EventKind::Delete || is_watched(&it.key);
            let strip = |it: &Event| Event { prev: it.prev.filter(|_| with_prev), ..it.clone() };
            change.events = change.events.iter().filter(is_kept).map(strip).collect();
        }
        Ok(found)
    }

    fn events_of(&self, from: Revision, max_bytes: usize) -> Result<Vec<Event>, HistoryError> {
        self.check_readable(from.main)?;
        let change = self.changes.iter().find(|change| change.revision == from.main).unwrap();
        let mut bytes = 0;
        let page = change.events[from.sub as usize..].iter().take_while(|event| {
            let before = bytes;
            bytes += size_of::<Event>() + event.kv.0.len();
            before < max_bytes
        });
        let page: Vec<Event> = page.take(self.listed_max.unwrap_or(usize::MAX)).cloned().collect();
        self.count_visits(page.len());
        Ok(page)
    }

    fn next_change(&self, range: &KeyRange, from: i64, keys_max: usize) -> Option<i64> {
        self.index_lookups.set(self.index_lookups.get() + 1);
        let keys_max = self.indexed_max?.min(keys_max);
        let keys = self.index.range(range.start().clone()..);
        let keys = keys.take_while(|(key, _)| range.contains(key));
        if keys.clone().count() > keys_max || from < self.compact_revision() {
            return None;
        }

        let next = keys.filter_map(|(_, mains)| mains.get(mains.partition_point(|it| *it < from)));
        Some(next.copied().fold(self.revision() + 1, i64::min))
    }

    fn first_uncached(
        &self,
        mut revisions: &mut dyn Iterator<Item = Revision>,
    ) -> Option<Revision> {
        Iterator::find(&mut revisions, |revision| revision.main < self.cached_from)
    }

    fn values(&self, at: &[Revision], _: usize) -> Result<Vec<Option<RawKeyValue>>, HistoryError> {
        if self.has_corrupt_values {
            return Err(HistoryError::Failed("corrupt".into()));
        }
        // Returning fewer than are asked for stands for the limit on their size.
        let values = Vec::from_iter(at.iter().take(3).map(|at| self.values.get(at).cloned()));
        self.value_reads.set(self.value_reads.get() + values.len());
        Ok(values)
    }
}

/// One queue per stream, all with the same capacity.
pub(super) struct Queues {
    pub(super) capacity: usize,
    pub(super) queues: BTreeMap<StreamId, VecDeque<Delivery>>,
    pub(super) refusals: usize,
}

impl Sink for Queues {
    fn offer(&mut self, stream: StreamId, delivery: Delivery) -> Result<(), Full> {
        let queue = self.queues.entry(stream).or_default();
        if queue.len() >= self.capacity {
            self.refusals += 1;
            return Err(Full);
        }
        queue.push_back(delivery);
        Ok(())
    }
}

/// Returns the options of a watcher without filters.
pub(super) fn spec(key: &str, range_end: &str, start: Start) -> WatcherSpec {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    WatcherSpec {
        range: KeyRange::new(bytes(key), bytes(range_end)),
        start,
        prev_kv: false,
        filter_put: false,
        filter_delete: false,
        progress_notify: false,
        fragment: false,
    }
}

/// Reads the events of a large revision, as its stream does.
pub(super) fn read_all(
    large: &Arc<Large>,
    store: &Store,
) -> Result<Vec<mvccpb::Event>, HistoryError> {
    let mut pieces = Pieces::new(large);
    let mut events = Vec::new();
    while !pieces.is_done() {
        events.extend(pieces.read(store, usize::MAX)?);
    }
    Ok(events)
}

pub(super) struct World {
    pub(super) store: Store,
    pub(super) hub: WatchHub,
    pub(super) sink: Queues,
}

impl World {
    /// Creates an empty store, and the streams `0..streams` with queues of `capacity`.
    pub(super) fn new(streams: u64, capacity: usize) -> World {
        World::with_budget(streams, capacity, Budget::ETCD)
    }

    pub(super) fn with_budget(streams: u64, capacity: usize, budget: Budget) -> World {
        let mut hub = WatchHub::new(1, budget);
        (0..streams).for_each(|stream| hub.open_stream(StreamId(stream)));
        let sink = Queues { capacity, queues: BTreeMap::new(), refusals: 0 };
        World { store: Store::default(), hub, sink }
    }

    /// Creates a watcher as the service does.
    pub(super) fn watch(&mut self, stream: u64, watch_id: i64, spec: WatcherSpec) {
        let key = WatcherKey { stream: StreamId(stream), watch_id };
        assert!(self.hub.create(key, spec, -1));
    }

    /// Creates a watcher that starts after the current revision.
    pub(super) fn watch_now(&mut self, stream: u64, watch_id: i64, key: &str, range_end: &str) {
        let start = Start::After(self.store.revision());
        self.watch(stream, watch_id, spec(key, range_end, start));
    }

    pub(super) fn cancel(&mut self, stream: u64, watch_id: i64) -> bool {
        self.hub.cancel(WatcherKey { stream: StreamId(stream), watch_id })
    }

    /// Writes a transaction and notifies the hub.
    pub(super) fn write(&mut self, ops: &[(&str, Option<&str>)]) {
        let changes = self.store.write(ops);
        self.notify(&[changes]);
    }

    pub(super) fn put(&mut self, key: &str, value: &str) {
        self.write(&[(key, Some(value))]);
    }

    pub(super) fn notify(&mut self, changes: &[Changes]) {
        self.hub.notify(changes, &self.store, &mut self.sink);
    }

    /// Syncs until no work is left, and returns the number of calls.
    pub(super) fn sync(&mut self) -> usize {
        for calls in 1..100_000 {
            let state = self.hub.sync(&self.store, &mut self.sink).unwrap();
            assert_eq!(state.waiting, self.hub.stats().slow_watchers);
            if !state.more {
                return calls;
            }
        }
        panic!("sync does not come to an end");
    }

    /// Finishes the loads, which leaves nothing in memory, and returns them.
    pub(super) fn load(&mut self) -> Vec<Load> {
        let loads = self.hub.take_loads();
        loads.iter().for_each(|load| self.hub.loaded(load));
        loads
    }

    pub(super) fn progress(&mut self, stream: u64) -> Option<i64> {
        self.hub.progress(StreamId(stream), &self.store, &mut self.sink)
    }

    pub(super) fn tick(&mut self, stream: u64) {
        self.hub.progress_tick(StreamId(stream), &self.store, &mut self.sink);
    }

    /// Drains a stream's queue, and resumes the stream.
    pub(super) fn take(&mut self, stream: u64) -> Vec<Delivery> {
        let queue = self.sink.queues.remove(&StreamId(stream)).unwrap_or_default();
        self.hub.resume_stream(StreamId(stream));
        queue.into()
    }

    /// Works like `take`, but formats each message as a line: `id@header: key=value/revision ..`.
    pub(super) fn read(&mut self, stream: u64) -> String {
        let lines: Vec<String> = self.take(stream).iter().map(shown).collect();
        lines.join("\n")
    }
}

fn shown(delivery: &Delivery) -> String {
    match delivery {
        Delivery::Events { watch_id, header_revision, events, .. } => {
            let events: Vec<String> = events.iter().map(shown_event).collect();
            format!("{watch_id}@{header_revision}: {}", events.join(" "))
        }
        Delivery::Large { watch_id, events } => {
            format!("{watch_id} large {} of {}", events.count, events.first.main)
        }
        Delivery::Compacted { watch_id, compact_revision } => {
            format!("{watch_id} compacted {compact_revision}")
        }
        Delivery::Progress { watch_id, revision } => format!("{watch_id} progress {revision}"),
    }
}

fn shown_event(event: &mvccpb::Event) -> String {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    let kv = event.kv.as_ref().unwrap().decode().unwrap();
    let value = match event.r#type() {
        mvccpb::event::EventType::Put => format!("={}", text(&kv.value)),
        mvccpb::event::EventType::Delete => "-".to_owned(),
    };
    let prev = event.prev_kv.as_ref().map(|prev| prev.decode().unwrap());
    let prev = prev.map_or(String::new(), |prev| format!("<{}", text(&prev.value)));
    format!("{}{value}/{}{prev}", text(&kv.key), kv.mod_revision)
}
