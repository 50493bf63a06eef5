//! The watch hub of a simulated member, the queue of each stream, and a list that is read slowly.

use std::collections::{BTreeMap, VecDeque};

use api::{event::Changes, kv::RawKeyValue, mvccpb::Event, range::KeyRange};
use member_core::history::StoreHistory;
use mvcc::{Cursor, Meter, Pin, RangeQuery, ReadError, Store, Value};
use watch::{
    delivery::{Delivery, Full, Sink, StreamId, WatcherKey},
    history::HistoryError,
    hub::{Budget, WatchHub},
    large::Pieces,
    watcher::WatcherSpec,
};

use crate::{
    allowance::Allowance,
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// The capacity of a stream's queue. It is small, so that queues are often full.
const QUEUE_MAX: usize = 3;
pub(super) struct Watching {
    pub(super) hub: WatchHub,
    queues: Queues,
    /// The part of a large revision that each stream has read.
    sending: BTreeMap<StreamId, (Pieces, Vec<Event>)>,
    /// The compact revision at which each stream was opened.
    opened_at: BTreeMap<StreamId, i64>,
    /// The last compaction that did not wait for readers.
    overridden: i64,
    list: Option<SlowList>,
    /// The revision of the last list.
    listed: i64,
}

/// A list of which a client takes one key at a time.
struct SlowList {
    cursor: Cursor,
    expected: VecDeque<RawKeyValue>,
    _pin: Pin,
}

impl SlowList {
    fn begin(store: &Store, meter: &mut Meter) -> Result<SlowList, ReadError> {
        let all = RangeQuery::new(KeyRange::From("\0".into()));
        let query = RangeQuery { limit: 20, pinned: true, ..all };
        let _pin = store.pin(0)?;
        let expected = store.range(&query)?.kvs.into();
        let cursor = store.cursor(&query, meter)?.expect("the meter has no limit");
        Ok(SlowList { cursor, expected, _pin })
    }
}

fn list_failure(error: ReadError) -> RunError {
    match error {
        ReadError::Storage(error) => error.into(),
        error => RunError::new(Check::Reads, format!("a slow list: {error}")),
    }
}

fn history_failure(error: HistoryError) -> RunError {
    let cause = std::error::Error::source(&error).unwrap_or(&error);
    RunError::new(Check::Storage, format!("history for watchers: {cause}"))
}

fn plain(value: &Value) -> Result<RawKeyValue, RunError> {
    match value {
        Value::Plain(kv) => Ok(kv.clone()),
        Value::Compressed(compressed) => {
            let mut bytes = bytes::BytesMut::new();
            compressed.append_to(&mut bytes)?;
            Ok(RawKeyValue(bytes.freeze()))
        }
    }
}

#[derive(Default)]
struct Queues(BTreeMap<StreamId, VecDeque<Delivery>>);

impl Sink for Queues {
    fn offer(&mut self, stream: StreamId, delivery: Delivery) -> Result<(), Full> {
        let Some(queue) = self.0.get_mut(&stream) else { return Ok(()) };
        if queue.len() >= QUEUE_MAX {
            return Err(Full);
        }
        queue.push_back(delivery);
        Ok(())
    }
}

fn history(store: &Store) -> StoreHistory<'_> {
    StoreHistory::new(store, |error| panic!("the store cannot be read for watchers: {error}"))
}

impl Watching {
    pub(super) fn new(store: &Store, budget: Budget) -> Watching {
        let mut hub = WatchHub::new(store.revision(), budget);
        hub.limit_deliveries(2 * budget.max_bytes);
        store.pin_for_watchers(i64::MAX);
        let (queues, sending, opened_at) = Default::default();
        Watching { hub, queues, sending, opened_at, overridden: -1, list: None, listed: 0 }
    }

    /// Tells compactions what watchers still need. If `is_scarce`, they stop waiting for any
    /// reader.
    pub(super) fn pin(&mut self, store: &Store, is_scarce: bool) {
        if store.oldest_watchable() < store.compact_revision() {
            store.pin_for_watchers(self.hub.oldest_needed(&history(store)));
        }
        if let Some(revision) = store.pinned_compaction().filter(|_| is_scarce) {
            store.override_pins(revision);
            self.overridden = self.overridden.max(revision);
        }
    }

    /// Returns the only compaction that may cost a stream events or previous values.
    pub(super) fn excused(&self, stream: StreamId) -> i64 {
        self.overridden.max(self.opened_at[&stream])
    }

    /// Reads the next key of the slow list, which must be the one that a single read has returned.
    pub(super) fn read_list(&mut self, store: &Store) -> Result<(), RunError> {
        let meter = &mut Meter::up_to(usize::MAX);
        if self.list.is_none() && store.revision() > self.listed + 5 {
            self.listed = store.revision();
            self.list = Some(SlowList::begin(store, meter).map_err(list_failure)?);
        }
        let Some(mut list) = self.list.take() else { return Ok(()) };

        ran(Check::Reads);
        let page = match list.cursor.read(store, 1, meter) {
            Err(ReadError::Compacted) if self.listed < self.overridden => {
                excuse(Allowance::CompactedList);
                return Ok(());
            }
            page => page.map_err(list_failure)?,
        };

        let mut is_expected = true;
        for value in &page {
            is_expected &= Some(plain(value)?) == list.expected.pop_front();
        }
        if !is_expected || list.cursor.is_done() && !list.expected.is_empty() {
            return fail(Check::Reads, format!("a slow list at {} returned {page:?}", self.listed));
        }
        self.list = (!list.cursor.is_done()).then_some(list);
        Ok(())
    }

    pub(super) fn changed(&mut self, changes: &[Changes], store: &Store) {
        self.hub.notify(changes, &history(store), &mut self.queues);
    }

    /// Reports that a snapshot has replaced the key space.
    pub(super) fn replaced(&mut self, store: &Store) {
        self.overridden = store.compact_revision();
        self.hub.lagged(store.revision());
    }

    pub(super) fn open(&mut self, stream: StreamId, spec: WatcherSpec, store: &Store) {
        self.opened_at.insert(stream, store.compact_revision());
        self.queues.0.insert(stream, VecDeque::new());
        self.hub.open_stream(stream);
        self.hub.create(WatcherKey { stream, watch_id: 0 }, spec, store.compact_revision());
    }

    /// Closes a stream and drops its queue.
    pub(super) fn close(&mut self, stream: StreamId) {
        self.hub.close_stream(stream);
        self.queues.0.remove(&stream);
        self.sending.remove(&stream);
    }

    /// Runs one round of catch-up for the watchers that are behind.
    pub(super) fn sync(&mut self, store: &Store) -> Result<(), RunError> {
        if self.hub.needs_sync() {
            self.hub.sync(&history(store), &mut self.queues).map_err(history_failure)?;
        }
        Ok(())
    }

    pub(super) fn tick(&mut self, stream: StreamId, store: &Store) {
        self.hub.progress_tick(stream, &history(store), &mut self.queues);
    }

    pub(super) fn progress(&mut self, stream: StreamId, store: &Store) {
        self.hub.progress(stream, &history(store), &mut self.queues);
    }

    /// Takes some deliveries. A large revision takes a step for each page, and is returned as its
    /// events.
    pub(super) fn take(
        &mut self,
        stream: StreamId,
        steps: usize,
        store: &Store,
    ) -> Result<Vec<Delivery>, RunError> {
        let Some(queue) = self.queues.0.get_mut(&stream) else { return Ok(Vec::new()) };
        let mut taken = Vec::new();
        for _ in 0..steps {
            let Some(Delivery::Large { events: large, .. }) = queue.front() else {
                taken.extend(queue.pop_front());
                continue;
            };

            let (pieces, events) =
                self.sending.entry(stream).or_insert_with(|| (Pieces::new(large), Vec::new()));
            match pieces.read(&history(store), 1 + 200 * events.len()) {
                Ok(page) => events.extend(page),
                Err(HistoryError::Compacted { compact_revision }) => {
                    taken.push(Delivery::Compacted { watch_id: 0, compact_revision });
                    break;
                }
                Err(error) => return Err(history_failure(error)),
            }

            if pieces.is_done() {
                let header_revision = large.header_revision;
                let events = events[..].into();
                taken.push(Delivery::Events {
                    watch_id: 0,
                    header_revision,
                    events,
                    fragment: false,
                });
                self.sending.remove(&stream);
                queue.pop_front();
            }
        }

        self.hub.resume_stream(stream);
        Ok(taken)
    }
}
