//! Passes applied changes to the watchers, and bounds those that are queued for the watch thread.
//!
//! Waking that thread costs more than delivering a few events. While it is idle, the thread that
//! has applied them therefore delivers them itself, and the thread of a stream executes that
//! stream's requests. They do so only if every earlier command has been executed, so watchers see
//! the same order either way.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use api::event::Changes;
use executor::Shortcut;
#[cfg(test)]
use interleave::{Mutex, MutexGuard};
use mvcc::Store;
#[cfg(not(test))]
use parking_lot::{Mutex, MutexGuard};
use watch::{
    delivery::{Delivery, Full, Sink, StreamId},
    hub::{Budget, Stats, WatchHub},
};

use super::{StreamRequest, WatchCommand, outlet::Outlet};
use crate::{common::Inbox, reads::history};

/// The most memory of one delivery, whatever the budget.
const DELIVERY_BYTES_MAX: usize = 64 << 20;
const IS_OPEN: &str = "only a hub that is open is locked for a shortcut";

/// The outlets of all streams, as the hub's sink.
#[derive(Default)]
pub(crate) struct Outlets {
    pub(crate) open: BTreeMap<StreamId, Arc<Outlet>>,
    /// The streams that lack memory, in the order in which they were refused.
    pub(crate) starved: Vec<StreamId>,
}

impl Sink for Outlets {
    fn offer(&mut self, stream: StreamId, delivery: Delivery) -> Result<(), Full> {
        let Some(outlet) = self.open.get(&stream) else { return Ok(()) };
        let was_starved = outlet.lacks_memory();
        let offered = outlet.offer(delivery);
        if !was_starved && outlet.lacks_memory() {
            self.starved.push(stream);
        }
        offered
    }
}

/// All watchers and their streams.
pub(crate) struct Watchers {
    pub(crate) hub: WatchHub,
    pub(crate) outlets: Outlets,
}

impl Watchers {
    /// Runs `work` in place of the watch thread, and wakes that for whatever is left to do.
    fn work_directly(
        &mut self,
        inbox: &Inbox<WatchCommand>,
        stats: &parking_lot::Mutex<Option<Stats>>,
        work: impl FnOnce(&mut WatchHub, &mut Outlets),
    ) {
        let Watchers { hub, outlets } = self;
        let starved = outlets.starved.len();
        work(hub, outlets);
        *stats.lock() = Some(hub.stats());
        if hub.needs_sync() || hub.has_loads() || outlets.starved.len() > starved {
            inbox.push_always(WatchCommand::Resume);
        }
    }
}

/// The watchers, and the count of the changes that the watch thread has not taken yet.
#[derive(Default)]
pub(crate) struct Backlog {
    /// It is `None` while the watch thread does not run.
    watchers: Mutex<Option<Watchers>>,
    bytes: AtomicUsize,
    lagged: AtomicBool,
}

fn bytes_of(changes: &[Changes]) -> usize {
    let events = changes.iter().flat_map(|changes| changes.events.iter());
    events.map(|event| event.kv.0.len() + size_of::<api::event::Event>()).sum()
}

/// Returns the most memory of one delivery. The hub builds events before they are counted, so this
/// is only a small part of the clients' memory `budget`.
pub(crate) fn delivery_bytes_max(budget: usize) -> usize {
    (budget / 32).min(DELIVERY_BYTES_MAX)
}

impl Backlog {
    /// Creates the hub, which will be notified of every change after `revision`.
    pub(crate) fn open(&self, revision: i64, budget: usize) {
        let mut hub = WatchHub::new(revision, Budget::ETCD);
        hub.limit_deliveries(delivery_bytes_max(budget));
        *self.lock() = Some(Watchers { hub, outlets: Outlets::default() });
    }

    /// Locks the watchers for the watch thread.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Option<Watchers>> {
        self.watchers.lock()
    }

    /// Delivers changes on this thread, if the watch thread is idle and they are little work, and
    /// then updates `stats`. Returns whether it did so. It never waits for the watch thread.
    pub(crate) fn try_deliver(
        &self,
        inbox: &Inbox<WatchCommand>,
        changes: &[Changes],
        store: &Store,
        stats: &parking_lot::Mutex<Option<Stats>>,
    ) -> bool {
        let is_light = |hub: &WatchHub| hub.is_light(changes, |prev| store.is_in_memory(prev));
        let accepts =
            |hub: &WatchHub| Shortcut::DirectWatch.forced().unwrap_or_else(|| is_light(hub));
        let Some(mut watchers) = self.lock_if_idle(inbox, accepts) else { return false };
        Shortcut::DirectWatch.count();
        watchers.as_mut().expect(IS_OPEN).work_directly(inbox, stats, |hub, outlets| {
            hub.notify(changes, &history(store), outlets);
        });
        true
    }

    /// Executes a request on this thread if the watch thread is idle, and otherwise queues it.
    /// `revision` is that of the store. It never waits, and reads no history.
    pub(crate) fn submit(
        &self,
        inbox: &Inbox<WatchCommand>,
        request: StreamRequest,
        revision: i64,
        stats: &parking_lot::Mutex<Option<Stats>>,
    ) {
        let is_progress = matches!(request, StreamRequest::Progress(..));
        let accepts = |hub: &WatchHub| {
            (!is_progress || hub.revision() >= revision && hub.is_settled())
                && Shortcut::DirectWatch.forced().unwrap_or(true)
        };
        let Some(mut watchers) = self.lock_if_idle(inbox, accepts) else {
            return inbox.push_always(WatchCommand::Request(request));
        };
        watchers.as_mut().expect(IS_OPEN).work_directly(inbox, stats, |hub, outlets| {
            request.execute(hub, |hub, stream| {
                hub.report_progress(stream, outlets);
            });
        });
    }

    /// Locks the watchers if the watch thread has finished all commands, and their hub is one that
    /// the caller `accepts`.
    fn lock_if_idle(
        &self,
        inbox: &Inbox<WatchCommand>,
        accepts: impl FnOnce(&WatchHub) -> bool,
    ) -> Option<MutexGuard<'_, Option<Watchers>>> {
        let watchers = self.watchers.try_lock()?;
        let hub = &watchers.as_ref()?.hub;
        (inbox.is_idle() && accepts(hub)).then_some(watchers)
    }

    /// Queues changes for the watch thread. If more than `bytes_max` are already queued, it drops
    /// them and sends a single [`WatchCommand::Lagged`] instead.
    pub(crate) fn hand_over(
        &self,
        inbox: &Inbox<WatchCommand>,
        changes: Vec<Changes>,
        bytes_max: usize,
    ) {
        if self.bytes.load(Ordering::SeqCst) <= bytes_max {
            self.bytes.fetch_add(bytes_of(&changes), Ordering::SeqCst);
            inbox.push_always(WatchCommand::Changed(changes));
        } else if !self.lagged.swap(true, Ordering::SeqCst) {
            inbox.push_always(WatchCommand::Lagged);
        }
    }

    /// Records that the watch thread has taken these changes.
    pub(crate) fn taken(&self, changes: &[Changes]) {
        self.bytes.fetch_sub(bytes_of(changes), Ordering::SeqCst);
    }

    /// Allows the next overflow to be reported again.
    pub(crate) fn caught_up(&self) {
        self.lagged.store(false, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use api::{
        etcdserverpb::{WatchCreateRequest, WatchRequest, watch_request::RequestUnion},
        ids::LeaseId,
    };
    use backend::mem::MemBackend;
    use tokio::sync::oneshot;
    use watch::{
        delivery::{NO_WATCH_ID, WatcherKey},
        request::{Action, StreamState},
    };

    use super::*;
    use crate::watchers::Item;

    const STREAM: StreamId = StreamId(1);

    /// Returns the request for a watcher of the key `k` and its previous values after `revision`.
    fn creation(watch_id: i64, revision: i64) -> StreamRequest {
        let create =
            WatchCreateRequest { key: "k".into(), prev_kv: true, ..WatchCreateRequest::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let actions = StreamState::new().handle(request, revision, |_| Ok(()));
        let Some(Action::Create { spec, .. }) = actions.into_iter().last() else {
            panic!("the watcher was refused")
        };
        StreamRequest::Create(WatcherKey { stream: STREAM, watch_id }, Box::new(spec), -1)
    }

    /// Creates a stream with such a watcher, whose ID is 0.
    fn watch(backlog: &Backlog, outlet: Arc<Outlet>) {
        let mut watchers = backlog.lock();
        let Watchers { hub, outlets } = watchers.as_mut().unwrap();
        outlets.open.insert(STREAM, outlet);
        hub.open_stream(STREAM);
        creation(0, hub.revision()).execute(hub, |_, _| ());
    }

    fn put(store: &Store, bytes: usize) -> Vec<Changes> {
        let mut ops = Vec::new();
        let mut txn = store.write(&mut ops);
        txn.put("k".into(), vec![0; bytes].into(), LeaseId(0));
        Vec::from_iter(txn.end())
    }

    #[test]
    fn a_previous_value_in_the_backend_is_left_to_the_watch_thread() {
        let nothing = mvcc::RecentLimits { bytes: 0, revisions: 0 };
        let store = Store::open_with(Arc::new(MemBackend::new()), nothing).unwrap().store;
        let backlog = Backlog::default();
        backlog.open(store.revision(), usize::MAX);
        watch(&backlog, Outlet::new(8));
        let [first, second] = [1, 1].map(|bytes| put(&store, bytes));
        let watchers = backlog.lock();
        let hub = &watchers.as_ref().unwrap().hub;
        assert!(hub.is_light(&second, |prev| store.is_in_memory(prev)));
        store.committed(first[0].revision);
        assert!(!hub.is_light(&second, |prev| store.is_in_memory(prev)));
    }

    #[test]
    fn light_changes_are_delivered_without_the_watch_thread_while_it_is_idle() {
        let store = Store::open(Arc::new(MemBackend::new())).unwrap().store;
        let inbox = Inbox::new(0);
        let backlog = Backlog::default();
        let stats = parking_lot::Mutex::default();
        let outlet = Outlet::new(8);
        backlog.open(store.revision(), usize::MAX);
        watch(&backlog, outlet.clone());
        let deliver = |changes: &[Changes]| backlog.try_deliver(&inbox, changes, &store, &stats);
        let [small, large, later] = [1, 1 << 20, 1].map(|bytes| put(&store, bytes));
        assert!(!deliver(&small), "the watch thread does not wait yet");
        let (delivered, commands) = std::thread::scope(|scope| {
            let thread = scope.spawn(|| {
                let mut commands = Vec::new();
                inbox.drain(None, &mut commands);
                commands
            });
            while !inbox.is_idle() {
                std::thread::sleep(Duration::from_millis(1));
            }
            let mut delivered = vec![deliver(&small), deliver(&large)];
            backlog.hand_over(&inbox, large, usize::MAX);
            delivered.push(deliver(&later));
            (delivered, thread.join().unwrap())
        });
        assert_eq!(delivered, [true, false, false]);
        assert!(matches!(commands[..], [WatchCommand::Changed(_)]));
        assert_eq!(outlet.close().count(), 1);
        assert_eq!(stats.lock().unwrap().delivered_events, 1);
    }

    /// A store, and a hub with one watcher.
    struct Member {
        store: Store,
        inbox: Inbox<WatchCommand>,
        backlog: Backlog,
        outlet: Arc<Outlet>,
    }

    /// The requests that have reached the watch thread, and all that were submitted.
    static QUEUED: AtomicUsize = AtomicUsize::new(0);
    static SUBMITTED: AtomicUsize = AtomicUsize::new(0);

    impl Member {
        fn start() -> (Arc<Member>, interleave::thread::JoinHandle<()>) {
            let store = Store::open(Arc::new(MemBackend::new())).unwrap().store;
            let backlog = Backlog::default();
            let outlet = Outlet::new(16);
            backlog.open(store.revision(), usize::MAX);
            watch(&backlog, outlet.clone());
            let member = Arc::new(Member { store, inbox: Inbox::new(0), backlog, outlet });
            (member.clone(), interleave::thread::spawn(move || member.run_watch_thread()))
        }

        fn run_watch_thread(&self) {
            let history = history(&self.store);
            let mut batch = Vec::new();
            loop {
                self.inbox.drain(None, &mut batch);
                let mut watchers = self.backlog.lock();
                let Watchers { hub, outlets } = watchers.as_mut().unwrap();
                let mut is_last = false;
                let mut has_work = false;
                for command in batch.drain(..) {
                    is_last |= matches!(command, WatchCommand::Stop);
                    has_work |= !is_last;
                    match command {
                        WatchCommand::Changed(changes) => hub.notify(&changes, &history, outlets),
                        WatchCommand::Request(request) => {
                            QUEUED.fetch_add(1, Ordering::Relaxed);
                            request.execute(hub, |hub, stream| {
                                hub.progress(stream, &history, outlets);
                            });
                        }
                        _ => {}
                    }
                }

                // The stop must not make up for a wake-up that is missing.
                while has_work && hub.needs_sync() {
                    hub.sync(&history, outlets).unwrap();
                }
                if is_last {
                    return;
                }
            }
        }

        fn apply(&self, bytes: usize) {
            let Member { store, inbox, backlog, .. } = self;
            let changes = put(store, bytes);
            if !backlog.try_deliver(inbox, &changes, store, &parking_lot::Mutex::default()) {
                backlog.hand_over(inbox, changes, usize::MAX);
            }
        }

        fn submit(&self, request: StreamRequest) {
            SUBMITTED.fetch_add(1, Ordering::Relaxed);
            let stats = parking_lot::Mutex::default();
            self.backlog.submit(&self.inbox, request, self.store.revision(), &stats);
        }

        /// Returns the watcher and the revision of each event and progress notification.
        fn stop(&self, thread: interleave::thread::JoinHandle<()>) -> Vec<(i64, i64)> {
            self.inbox.push_always(WatchCommand::Stop);
            thread.join().unwrap();
            let sent = self.outlet.close().flat_map(|item| match item {
                Item::Delivery(Delivery::Events { watch_id, header_revision, events, .. }) => {
                    let first = header_revision + 1 - events.len() as i64;
                    Vec::from_iter((first..=header_revision).map(|revision| (watch_id, revision)))
                }
                Item::Delivery(Delivery::Progress { watch_id, revision }) => {
                    vec![(watch_id, revision)]
                }
                _ => panic!("an unexpected item was queued"),
            });
            sent.collect()
        }
    }

    #[test]
    fn changes_are_delivered_once_and_in_order_in_any_interleaving() {
        interleave::check(|| {
            let (member, watch_thread) = Member::start();
            // The large change always goes to the watch thread, and later ones must not overtake
            // it.
            [1, 1 << 17, 1, 1].into_iter().for_each(|bytes| member.apply(bytes));
            assert_eq!(member.stop(watch_thread), [(0, 2), (0, 3), (0, 4), (0, 5)]);
        });
    }

    #[test]
    fn requests_take_effect_once_and_in_order_in_any_interleaving() {
        interleave::check(|| {
            let (member, watch_thread) = Member::start();
            let applier = member.clone();
            let applier = interleave::thread::spawn(move || (0..2).for_each(|_| applier.apply(1)));

            let written = member.store.revision();
            member.submit(StreamRequest::Progress(STREAM, oneshot::channel().0));
            member.submit(creation(1, 1));
            member.submit(creation(2, 3));
            let key = WatcherKey { stream: STREAM, watch_id: 2 };
            member.submit(StreamRequest::Cancel(key, oneshot::channel().0));
            applier.join().unwrap();

            let sent = member.stop(watch_thread);
            let of = |id| Vec::from_iter(sent.iter().filter(|it| it.0 == id).map(|it| it.1));
            assert_eq!([of(0), of(1)], [[2, 3], [2, 3]]);
            assert_eq!(member.backlog.lock().as_ref().unwrap().hub.stats().watchers, 2);
            let [progress] = of(NO_WATCH_ID)[..] else { panic!("{sent:?}") };
            assert!(progress >= written);
            assert_eq!(sent[progress as usize - 1], (NO_WATCH_ID, progress), "after its events");
        });
        let queued = QUEUED.load(Ordering::Relaxed);
        assert!(0 < queued && queued < SUBMITTED.load(Ordering::Relaxed));
    }
}
