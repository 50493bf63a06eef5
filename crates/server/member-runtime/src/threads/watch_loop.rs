//! The watch thread: owns the hub, feeds it with what apply changed and with requests of streams, and
//! lets watchers that fell behind catch up between the two.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use member_core::history::StoreHistory;
use mvcc::ReadError;
use rand::Rng;
use watch::{
    delivery::{Delivery, Full, Sink, StreamId},
    history::{History as _, HistoryError},
    hub::{Budget, WatchHub},
};

use super::{WatchCommand, events::Surveyed, outlet::Outlet};
use crate::{fatal::fatal, handle::Handle};

/// The interval at which streams that lack memory check the budget again.
const MEMORY_RETRY: Duration = Duration::from_millis(20);

/// The outlets of all streams, as the hub's sink.
#[derive(Default)]
struct Outlets {
    open: BTreeMap<StreamId, Arc<Outlet>>,
    /// The streams that lack memory, in the order in which they were refused.
    starved: Vec<StreamId>,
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

/// The store as the hub reads it.
fn history(handle: &Handle) -> StoreHistory<'_> {
    StoreHistory::new(handle.shared().store(), |error| {
        fatal("failed to read a previous value for watchers", error)
    })
}

/// Whether history could not be read because stored rows are damaged.
fn is_damage(error: &(dyn std::error::Error + Send + Sync + 'static)) -> bool {
    let error = error.downcast_ref::<ReadError>();
    matches!(error, Some(ReadError::Storage(error)) if error.is_damage())
}

struct WatchLoop<'a> {
    handle: &'a Handle,
    hub: WatchHub,
    outlets: Outlets,
    /// When each stream is next told of progress.
    ticks: BTreeSet<(Instant, StreamId)>,
    tick_of: BTreeMap<StreamId, Instant>,
    /// When streams that lack memory are next checked.
    retry_at: Instant,
}

/// Runs until [`WatchCommand::Stop`].
pub fn run(handle: &Handle) {
    let hub = WatchHub::new(handle.shared().store().revision(), Budget::ETCD);
    let (outlets, ticks, tick_of) = (Outlets::default(), BTreeSet::new(), BTreeMap::new());
    let mut watch = WatchLoop { handle, hub, outlets, ticks, tick_of, retry_at: Instant::now() };
    let mut batch = Vec::new();
    let mut more = false;
    let mut eager = true;
    loop {
        let deadline = if more { Some(Instant::now()) } else { watch.next_deadline() };
        let has_streams = !watch.outlets.open.is_empty();
        if std::mem::replace(&mut eager, has_streams) != has_streams {
            handle.watch().set_eager(has_streams);
        }
        handle.watch().drain(deadline, &mut batch);
        for command in batch.drain(..) {
            if matches!(command, WatchCommand::Stop) {
                return;
            }
            watch.execute(command);
        }
        let now = Instant::now();
        watch.tick(now);
        watch.retry_starved(now);
        let history = history(handle);
        more = watch.hub.needs_sync() && watch.sync(&history);
        *handle.watch_stats().lock() = Some(watch.hub.stats());
    }
}

impl WatchLoop<'_> {
    /// Lets watchers catch up for a while; whether there is more to do now.
    fn sync(&mut self, history: &StoreHistory<'_>) -> bool {
        match self.hub.sync(history, &mut self.outlets) {
            Ok(state) => state.more,
            Err(HistoryError::Failed(error)) if is_damage(&*error) => {
                let Some(stream) = self.hub.unreadable() else {
                    fatal("failed to read history for watchers", &error)
                };
                // Its client is told, and may read on elsewhere; all others go on.
                let told = self.outlets.open.get(&stream).is_none_or(|outlet| outlet.fail());
                if told {
                    self.execute(WatchCommand::Close(stream));
                }
                // Without room it is tried again when something happens.
                told && self.hub.needs_sync()
            }
            Err(error) => fatal("failed to read history for watchers", &error),
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        let retry = (!self.outlets.starved.is_empty()).then_some(self.retry_at);
        self.ticks.first().map(|(at, _)| *at).into_iter().chain(retry).min()
    }

    /// Resumes the streams for which the memory budget has capacity again.
    fn retry_starved(&mut self, now: Instant) {
        if now < self.retry_at {
            return;
        }
        self.retry_at = now + MEMORY_RETRY;
        let (Outlets { open, starved }, mut promised) = (&mut self.outlets, 0);
        starved.retain(|stream| {
            let Some(outlet) = open.get(stream) else { return false };
            let resumes = outlet.has_memory(&mut promised);
            if resumes {
                self.hub.stream_has_room(*stream);
            }
            !resumes
        });
    }

    fn execute(&mut self, command: WatchCommand) {
        let history = history(self.handle);
        match command {
            WatchCommand::Changed(changes) => {
                self.handle.watch_backlog().taken(&changes);
                self.hub.notify(&changes, &history, &mut self.outlets);
            }
            WatchCommand::Lagged => {
                self.handle.watch_backlog().caught_up();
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
                if let Some(at) = self.tick_of.remove(&stream) {
                    self.ticks.remove(&(at, stream));
                }
            }
            WatchCommand::Create(key, spec) => {
                self.hub.create(key, *spec);
            }
            WatchCommand::Cancel(key, done) => {
                self.hub.cancel(key);
                let _gone = done.send(());
            }
            WatchCommand::Progress(stream, done) => {
                self.hub.progress(stream, &history, &mut self.outlets);
                let _gone = done.send(());
            }
            WatchCommand::Room(stream) => self.hub.stream_has_room(stream),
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

    /// Sets the next progress notification of a stream: the interval and up to a tenth of it more,
    /// so that streams opened together do not stay together.
    fn schedule(&mut self, stream: StreamId) {
        let interval = self.handle.limits().watch_progress_interval;
        let jitter = interval / 10 * rand::rng().random_range(0..1000) / 1000;
        let at = Instant::now() + interval + jitter;
        self.ticks.insert((at, stream));
        self.tick_of.insert(stream, at);
    }

    fn tick(&mut self, now: Instant) {
        while let Some((at, stream)) = self.ticks.first().copied() {
            if at > now {
                return;
            }
            self.ticks.remove(&(at, stream));
            let history = history(self.handle);
            self.hub.progress_tick(stream, &history, &mut self.outlets);
            self.schedule(stream);
        }
    }
}
