//! Runs writes, watchers, slow clients, lags and compactions in random order. Every watcher must
//! receive exactly the events of its range from its start revision on, in order, or a compaction
//! notice.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use api::{
    event::{Changes, Event, EventKind},
    mvccpb,
};
use proptest::prelude::*;

use super::world::{Store, World, read_all, spec};
use crate::{
    delivery::{Delivery, NO_WATCH_ID, StreamId},
    history::History,
    hub::Budget,
    watcher::{Start, WatcherSpec},
};

const STREAMS: u64 = 3;
const KEYS: [&str; 5] = ["a", "aa", "ab", "b", "c"];
const RANGES: [(&str, &str); 7] =
    [("a", ""), ("b", ""), ("c", ""), ("a", "b"), ("aa", "c"), ("a", "\0"), ("b", "\0")];

#[derive(Clone, Debug)]
enum Step {
    /// A transaction of puts and deletes. The hub is notified later.
    Write(Vec<(usize, bool)>),
    /// Notifies the hub of at most this many pending revisions.
    Notify(usize),
    /// Drops the pending revisions. Unless that is `reported`, the hub must detect the gap.
    Drop {
        reported: bool,
    },
    Watch {
        stream: u64,
        range: usize,
        start: i64,
        flags: u8,
    },
    Cancel {
        stream: u64,
        nth: usize,
    },
    /// A client reads this many messages.
    Read {
        stream: u64,
        count: usize,
    },
    Sync,
    /// Compacts all but the last `keep` revisions.
    Compact {
        keep: i64,
    },
    Progress {
        stream: u64,
    },
    Tick {
        stream: u64,
    },
    Restored,
    /// Drops all revisions so far from memory.
    Evict,
    Load,
}

fn step() -> impl Strategy<Value = Step> {
    let stream = 0..STREAMS;
    let op = (0..KEYS.len(), any::<bool>());
    prop_oneof![
        12 => proptest::collection::vec(op, 1..4).prop_map(Step::Write),
        12 => (1usize..5).prop_map(Step::Notify),
        1 => any::<bool>().prop_map(|reported| Step::Drop { reported }),
        4 => (stream.clone(), 0..RANGES.len(), -8i64..8, any::<u8>())
            .prop_map(|(stream, range, start, flags)| Step::Watch { stream, range, start, flags }),
        1 => (stream.clone(), any::<usize>()).prop_map(|(stream, nth)| Step::Cancel { stream, nth }),
        5 => (stream.clone(), 1usize..6).prop_map(|(stream, count)| Step::Read { stream, count }),
        5 => Just(Step::Sync),
        1 => (0i64..10).prop_map(|keep| Step::Compact { keep }),
        2 => stream.clone().prop_map(|stream| Step::Progress { stream }),
        2 => stream.prop_map(|stream| Step::Tick { stream }),
        1 => Just(Step::Restored),
        1 => Just(Step::Evict),
        3 => Just(Step::Load),
    ]
}

struct Client {
    spec: WatcherSpec,
    /// The first revision that has not been received.
    next: i64,
    /// The revision of the last progress notification.
    progress: i64,
    compacted: bool,
}

/// Returns the events of a transaction that a watcher must receive.
fn wanted<'a>(spec: &'a WatcherSpec, change: &'a Changes) -> Vec<&'a Event> {
    let wants = |event: &&Event| {
        let filtered = match event.kind {
            EventKind::Put => spec.filter_put,
            EventKind::Delete => spec.filter_delete,
        };
        spec.range.contains(&event.key) && !filtered
    };
    change.events.iter().filter(wants).collect()
}

impl Client {
    /// Checks that these are exactly the next matching events, in whole transactions.
    fn receive(&mut self, events: &[mvccpb::Event], header_revision: i64, store: &Store) {
        assert!(!events.is_empty() && !self.compacted);
        let mut rest = events;
        let next = self.next;
        for change in store.changes.iter().filter(|change| change.revision >= next) {
            let wanted = wanted(&self.spec, change);
            if rest.is_empty() {
                break;
            }
            assert!(rest.len() >= wanted.len(), "a revision is split");
            let (received, after) = rest.split_at(wanted.len());
            for (received, wanted) in received.iter().zip(&wanted) {
                self.compare(received, wanted, store);
            }
            if !wanted.is_empty() {
                assert!(change.revision > self.progress, "progress overtook events");
                assert!(header_revision >= change.revision);
                self.next = change.revision + 1;
            }
            rest = after;
        }
        assert!(rest.is_empty(), "events that nobody wrote: {rest:?}");
        assert!(header_revision <= store.revision());
        let is_owed = |change: &Changes| {
            (self.next..=header_revision).contains(&change.revision)
                && !wanted(&self.spec, change).is_empty()
        };
        assert!(!store.changes.iter().any(is_owed), "header {header_revision} overtook events");
    }

    fn compare(&self, received: &mvccpb::Event, wanted: &Event, store: &Store) {
        let kind = match wanted.kind {
            EventKind::Put => mvccpb::event::EventType::Put,
            EventKind::Delete => mvccpb::event::EventType::Delete,
        };
        assert_eq!(received.r#type(), kind);
        assert_eq!(received.kv.as_ref(), Some(&wanted.kv));
        match &received.prev_kv {
            None if self.spec.prev_kv => {
                // The previous value may be missing only if it is compacted.
                assert_eq!(store.prev_kv(wanted), None);
            }
            None => {}
            Some(prev) => {
                assert!(self.spec.prev_kv);
                let prev = prev.decode().unwrap();
                assert_eq!(prev.key, wanted.key);
                assert_eq!(Some(prev.mod_revision), wanted.prev.map(|prev| prev.main));
            }
        }
    }

    fn receive_progress(&mut self, revision: i64, store: &Store) {
        assert!(!self.compacted);
        let undelivered = store.changes.iter().filter(|change| {
            (self.next..=revision).contains(&change.revision)
                && !wanted(&self.spec, change).is_empty()
        });
        assert_eq!(undelivered.count(), 0, "progress {revision} with events before it missing");
        assert!(revision + 1 >= self.next, "progress {revision} below what was received");
        let (Start::At(first) | Start::After(first)) = self.spec.start;
        assert!(revision >= first, "progress {revision} before the start {first}");
        assert!(revision >= self.progress && revision <= store.revision());
        self.progress = revision;
    }
}

struct Model {
    world: World,
    pending: Vec<Changes>,
    clients: BTreeMap<(u64, i64), Client>,
    next_id: i64,
    /// The cancelled watchers, which may still have queued messages.
    cancelled: BTreeSet<(u64, i64)>,
    /// For each queued stream-wide progress notification, the watchers that existed at the time.
    notices: BTreeMap<u64, VecDeque<Vec<i64>>>,
    /// The streams that have requested such a notification since their last one.
    asked: BTreeSet<u64>,
}

impl Model {
    fn new(capacity: usize, budget: Budget) -> Model {
        let world = World::with_budget(STREAMS, capacity, budget);
        Model {
            world,
            pending: Vec::new(),
            clients: BTreeMap::new(),
            next_id: 0,
            cancelled: BTreeSet::new(),
            notices: BTreeMap::new(),
            asked: BTreeSet::new(),
        }
    }

    fn step(&mut self, step: &Step) {
        let world = &mut self.world;
        match step {
            Step::Write(ops) => self.write(ops),
            Step::Notify(count) => {
                let count = (*count).min(self.pending.len());
                let batch: Vec<Changes> = self.pending.drain(..count).collect();
                world.notify(&batch);
            }
            Step::Drop { reported } => {
                let dropped = std::mem::take(&mut self.pending);
                if let (true, Some(last)) = (reported, dropped.last()) {
                    world.hub.lagged(last.revision);
                }
            }
            Step::Watch { stream, range, start, flags } => {
                self.watch(*stream, *range, *start, *flags);
            }
            Step::Cancel { stream, nth } => self.cancel(*stream, *nth),
            Step::Read { stream, count } => self.read(*stream, *count),
            Step::Sync => {
                world.hub.sync(&world.store, &mut world.sink).unwrap();
            }
            Step::Compact { keep } => {
                let revision = world.store.revision() - keep;
                if revision > world.store.compact_revision() && revision > 1 {
                    world.store.compact(revision);
                }
            }
            Step::Progress { stream } => {
                world.progress(*stream);
                self.asked.insert(*stream);
            }
            Step::Tick { stream } => world.tick(*stream),
            Step::Restored => world.hub.lagged(world.store.revision()),
            Step::Evict => world.store.cached_from = world.store.revision() + 1,
            Step::Load => drop(world.load()),
        }
        self.note_notices();
    }

    /// Records the watchers to which new stream-wide progress notifications apply.
    fn note_notices(&mut self) {
        for (&StreamId(stream), queue) in &self.world.sink.queues {
            let queued = queue.iter().filter(|it| it.watch_id() == NO_WATCH_ID);
            let ids = self.ids(stream);
            let notices = self.notices.entry(stream).or_default();
            if queued.count() > notices.len() && self.asked.remove(&stream) {
                notices.push_back(ids);
            }
        }
    }

    fn write(&mut self, ops: &[(usize, bool)]) {
        let revision = self.world.store.revision() + 1;
        let value = format!("v{revision}");
        let ops: BTreeMap<&str, Option<&str>> =
            ops.iter().map(|(key, put)| (KEYS[*key], put.then_some(&value[..]))).collect();
        let mut ops: Vec<_> = ops.into_iter().collect();
        // Deleting a missing key changes nothing, so this put guarantees a new revision.
        ops.push(("z", Some(&value)));
        let change = self.world.store.write(&ops);
        self.pending.push(change);
    }

    fn watch(&mut self, stream: u64, range: usize, start: i64, flags: u8) {
        let current = self.world.store.revision();
        let start = match start {
            0 => Start::After(current),
            offset => Start::At((current + offset).max(1)),
        };
        let (key, range_end) = RANGES[range];
        let spec = WatcherSpec {
            prev_kv: flags & 1 != 0,
            filter_put: flags & 0b110 == 0b110,
            filter_delete: flags & 0b11000 == 0b11000,
            progress_notify: flags & 32 != 0,
            ..spec(key, range_end, start)
        };
        self.world.watch(stream, self.next_id, spec.clone());
        let next = start.first_revision();
        let client = Client { spec, next, progress: 0, compacted: false };
        self.clients.insert((stream, self.next_id), client);
        self.next_id += 1;
    }

    /// Returns the watchers of a stream that have not been cancelled.
    fn ids(&self, stream: u64) -> Vec<i64> {
        let of_stream = self.clients.range((stream, i64::MIN)..=(stream, i64::MAX));
        of_stream.map(|((_, id), _)| *id).collect()
    }

    fn cancel(&mut self, stream: u64, nth: usize) {
        let ids = self.ids(stream);
        if let Some(id) = ids.get(nth % ids.len().max(1)) {
            self.cancel_watcher(stream, *id);
        }
    }

    fn cancel_watcher(&mut self, stream: u64, id: i64) {
        assert!(self.world.cancel(stream, id), "an id is in use until it is cancelled");
        self.clients.remove(&(stream, id));
        self.cancelled.insert((stream, id));
    }

    fn read(&mut self, stream: u64, count: usize) {
        for _ in 0..count {
            let queue = self.world.sink.queues.entry(StreamId(stream)).or_default();
            let Some(delivery) = queue.pop_front() else { break };
            self.receive(stream, delivery);
        }
        self.world.hub.resume_stream(StreamId(stream));
    }

    fn receive(&mut self, stream: u64, delivery: Delivery) {
        let store = &self.world.store;
        let watch_id = delivery.watch_id();
        if let Delivery::Progress { watch_id: NO_WATCH_ID, revision } = delivery {
            // The notification applies to the watchers that existed when it was queued.
            let reported = self.notices.entry(stream).or_default().pop_front();
            for watch_id in reported.expect("every notice was asked for") {
                if let Some(client) = self.clients.get_mut(&(stream, watch_id)) {
                    client.receive_progress(revision, store);
                }
            }
            return;
        }
        let Some(client) = self.clients.get_mut(&(stream, watch_id)) else {
            assert!(self.cancelled.contains(&(stream, watch_id)), "an unknown watcher");
            return;
        };
        match delivery {
            Delivery::Events { header_revision, events, .. } => {
                client.receive(&events, header_revision, store);
            }
            Delivery::Large { events: large, .. } => match read_all(&large, store) {
                Ok(events) => client.receive(&events, large.header_revision, store),
                // This store's compactions wait for nobody, so the stream cancels the watcher.
                Err(_) => {
                    assert!(large.first.main < store.compact_revision());
                    self.cancel_watcher(stream, watch_id);
                }
            },
            Delivery::Compacted { compact_revision, .. } => {
                assert!(compact_revision <= store.compact_revision());
                assert!(client.next < compact_revision && !client.compacted);
                client.compacted = true;
            }
            Delivery::Progress { revision, .. } => {
                assert!(client.spec.progress_notify);
                client.receive_progress(revision, store);
            }
        }
    }

    /// Lets all watchers catch up, and checks that none has missed an event.
    fn finish(mut self) {
        self.pending.clear();
        self.world.hub.lagged(self.world.store.revision());
        for round in 0.. {
            assert!(round < 10_000, "does not settle");
            self.world.sync();
            self.step(&Step::Load);
            for stream in 0..STREAMS {
                self.read(stream, 100);
            }
            if !self.world.hub.needs_sync() && self.world.hub.stats().slow_watchers == 0 {
                break;
            }
        }
        let current = self.world.store.revision();
        let open = self.clients.values();
        assert_eq!(self.world.hub.revision(), current);
        let open: Vec<&Client> = open.filter(|client| !client.compacted).collect();
        assert_eq!(self.world.hub.stats().watchers, open.len());
        for client in open {
            let missing = self.world.store.changes.iter().filter(|change| {
                change.revision >= client.next && !wanted(&client.spec, change).is_empty()
            });
            assert_eq!(missing.count(), 0, "events never came: {:?}", client.spec);
        }
        for stream in 0..STREAMS {
            assert!(self.world.hub.close_stream(StreamId(stream)));
        }
        let stats = self.world.hub.stats();
        assert_eq!((stats.watchers, stats.slow_watchers, stats.blocked_streams), (0, 0, 0));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn every_watcher_receives_its_events_once_and_in_order(
        steps in proptest::collection::vec(step(), 1..300),
        capacity in 1usize..5,
        budget in (1usize..5, 1usize..6, 40usize..400),
        listed_max in 1usize..6,
        indexed_max in proptest::option::of(0usize..7),
    ) {
        let (max_watchers, max_revisions, max_bytes) = budget;
        let budget = Budget { max_watchers, max_revisions, max_bytes };
        let mut model = Model::new(capacity, budget);
        model.world.store.listed_max = Some(listed_max);
        model.world.store.indexed_max = indexed_max;
        for steps in steps.chunks(16) {
            steps.iter().for_each(|step| model.step(step));
            model.world.hub.check_invariants().unwrap();
        }
        model.finish();
    }
}
