//! The watch thread. It passes applied changes and the requests of streams to the hub, and lets
//! watchers that are behind catch up in between. While it is idle, other threads may use the hub
//! (see [`backlog`](super::backlog)).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use member_core::history::StoreHistory;
use mvcc::ReadError;
use rand::RngExt;
use watch::{
    delivery::StreamId,
    history::{History as _, HistoryError},
    hub::WatchHub,
};

use crate::{
    common::fatal,
    handle::Handle,
    watchers::{
        Surveyed, WatchCommand,
        backlog::{Outlets, Watchers, delivery_bytes_max},
    },
};

/// The interval at which streams that lack memory check the budget again, and a compaction that
/// waits for watchers learns of their progress.
const MEMORY_RETRY: Duration = Duration::from_millis(20);

fn history(handle: &Handle) -> StoreHistory<'_> {
    crate::reads::history(&handle.shared().store)
}

/// Returns whether the history could not be read because rows are corrupt.
fn is_corruption(error: &(dyn std::error::Error + Send + Sync + 'static)) -> bool {
    let error = error.downcast_ref::<ReadError>();
    matches!(error, Some(ReadError::Storage(error)) if error.is_corruption())
}

/// The times at which the thread has work without a command.
struct Timers {
    /// The time of each stream's next progress notification.
    ticks: BTreeSet<(Instant, StreamId)>,
    tick_of: BTreeMap<StreamId, Instant>,
    /// When streams that lack memory are next checked.
    retry_at: Instant,
}

/// The thread's state while it has locked the watchers.
struct WatchLoop<'a> {
    handle: &'a Handle,
    hub: &'a mut WatchHub,
    outlets: &'a mut Outlets,
    timers: &'a mut Timers,
}

/// Runs until [`WatchCommand::Stop`].
pub(crate) fn run(handle: &Handle) {
    /// Closes all streams when the thread exits, also if the member halts.
    struct Close<'a>(&'a Handle);
    impl Drop for Close<'_> {
        fn drop(&mut self) {
            *self.0.watch_backlog.lock() = None;
        }
    }

    handle
        .watch_backlog
        .open(handle.shared().store.revision(), handle.limits().client_memory_bytes());
    handle.shared().store.pin_for_watchers(i64::MAX);
    let _close = Close(handle);
    let mut timers =
        Timers { ticks: BTreeSet::new(), tick_of: BTreeMap::new(), retry_at: Instant::now() };
    let mut batch = Vec::new();
    let mut deadline = None;
    loop {
        handle.watch.drain(deadline, &mut batch);
        let mut watchers = handle.watch_backlog.lock();
        let Watchers { hub, outlets } = watchers.as_mut().expect("the hub was created above");
        hub.limit_deliveries(delivery_bytes_max(handle.limits().client_memory_bytes()));
        let mut watch = WatchLoop { handle, hub, outlets, timers: &mut timers };
        for command in batch.drain(..) {
            if matches!(command, WatchCommand::Stop) {
                return;
            }
            watch.execute(command);
        }
        let now = Instant::now();
        watch.tick(now);
        if watch.delays_compaction()
            && (now >= watch.timers.retry_at || watch.hub.stats().slow_watchers == 0)
        {
            handle.shared().store.pin_for_watchers(watch.hub.oldest_needed(&history(handle)));
        }
        watch.retry_starved(now);
        let has_more = watch.hub.needs_sync() && watch.sync(&history(handle));
        watch.start_loads();
        deadline = if has_more { Some(now) } else { watch.next_deadline() };
        *handle.watch_stats.lock() = Some(watch.hub.stats());
    }
}

impl WatchLoop<'_> {
    /// Lets lagging watchers catch up for a while. Returns whether more work is ready.
    fn sync(&mut self, history: &StoreHistory<'_>) -> bool {
        match self.hub.sync(history, self.outlets) {
            Ok(state) => state.more,
            Err(HistoryError::Failed(error)) if is_corruption(&*error) => self.fail_stream(&error),
            Err(error @ HistoryError::Diverged) => self.fail_stream(&error),
            Err(error) => fatal("failed to read history for watchers", &error),
        }
    }

    /// Ends only the stream whose history could not be read, so that its client can resume at
    /// another member. Returns whether more work is ready.
    fn fail_stream(&mut self, error: &dyn std::fmt::Display) -> bool {
        let Some(stream) = self.hub.unreadable() else {
            fatal("failed to read history for watchers", error)
        };

        let is_notified = self.outlets.open.get(&stream).is_none_or(|outlet| outlet.fail());
        if is_notified {
            self.execute(WatchCommand::Close(stream));
        }
        // If the stream's queue is full, this is retried at the next wake-up.
        is_notified && self.hub.needs_sync()
    }

    fn start_loads(&mut self) {
        for load in self.hub.take_loads() {
            let handle = self.handle.clone();
            self.handle.tasks().spawn(async move {
                handle.lists.loader.for_watchers(&handle.shared().store, load.clone()).await;
                handle.watch.push_always(WatchCommand::Loaded(load));
            });
        }
    }

    fn delays_compaction(&self) -> bool {
        let store = &self.handle.shared().store;
        store.oldest_watchable() < store.compact_revision()
    }

    fn next_deadline(&self) -> Option<Instant> {
        let retry = (!self.outlets.starved.is_empty() || self.delays_compaction())
            .then_some(self.timers.retry_at);
        self.timers.ticks.first().map(|(at, _)| *at).into_iter().chain(retry).min()
    }

    /// Resumes the streams for which the memory budget has capacity again.
    fn retry_starved(&mut self, now: Instant) {
        if now < self.timers.retry_at {
            return;
        }
        self.timers.retry_at = now + MEMORY_RETRY;
        let Outlets { open, starved } = &mut *self.outlets;
        let mut promised = 0;
        starved.retain(|stream| {
            let Some(outlet) = open.get(stream) else { return false };
            let resumes = outlet.has_memory(&mut promised);
            if resumes {
                self.hub.resume_stream(*stream);
            }
            !resumes
        });
    }

    fn execute(&mut self, command: WatchCommand) {
        let history = history(self.handle);
        match command {
            WatchCommand::Changed(changes) => {
                self.handle.watch_backlog.taken(&changes);
                self.hub.notify(&changes, &history, self.outlets);
            }
            WatchCommand::Lagged => {
                self.handle.watch_backlog.caught_up();
                self.hub.lagged(history.revision());
            }
            WatchCommand::Open(stream, outlet) => {
                self.outlets.open.insert(stream, outlet);
                self.hub.open_stream(stream);
                self.schedule(stream);
            }
            WatchCommand::Close(stream) => {
                self.outlets.open.remove(&stream);
                self.hub.close_stream(stream);
                if let Some(at) = self.timers.tick_of.remove(&stream) {
                    self.timers.ticks.remove(&(at, stream));
                }
            }
            WatchCommand::Request(request) => request.execute(self.hub, |hub, stream| {
                hub.progress(stream, &history, self.outlets);
            }),
            WatchCommand::HasCapacity(stream) => self.hub.resume_stream(stream),
            WatchCommand::Loaded(load) => self.hub.loaded(&load),
            WatchCommand::Resume => {}
            WatchCommand::Survey(reply) => drop(reply.send(self.survey())),
            WatchCommand::Stop => unreachable!("handled by the loop"),
        }
    }

    fn survey(&self) -> Vec<Surveyed> {
        let watchers = self.hub.watchers().map(|(key, spec, examined)| Surveyed {
            key,
            range: spec.range.clone(),
            behind: self.hub.revision().saturating_sub(examined).try_into().unwrap_or(0),
            backlog_bytes: self.outlets.open.get(&key.stream).map_or(0, |it| it.queued_bytes()),
        });
        watchers.collect()
    }

    /// Schedules a stream's next progress notification. Up to 10% of jitter keeps streams that were
    /// opened together from staying in step.
    fn schedule(&mut self, stream: StreamId) {
        let interval = self.handle.limits().watch_progress_interval;
        let jitter = interval / 10 * rand::rng().random_range(0..1000) / 1000;
        let at = Instant::now() + interval + jitter;
        self.timers.ticks.insert((at, stream));
        self.timers.tick_of.insert(stream, at);
    }

    fn tick(&mut self, now: Instant) {
        while let Some((at, stream)) = self.timers.ticks.first().copied() {
            if at > now {
                return;
            }
            self.timers.ticks.remove(&(at, stream));
            let history = history(self.handle);
            self.hub.progress_tick(stream, &history, self.outlets);
            self.schedule(stream);
        }
    }
}
