//! The watch thread: owns the hub, feeds it with what apply changed and with requests of streams, and
//! lets watchers that fell behind catch up between the two.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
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

/// The outlets of all streams, as the hub's sink.
#[derive(Default)]
struct Outlets(BTreeMap<StreamId, Arc<Outlet>>);

impl Sink for Outlets {
    fn offer(&mut self, stream: StreamId, delivery: Delivery) -> Result<(), Full> {
        self.0.get(&stream).map_or(Ok(()), |outlet| outlet.offer(delivery))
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
}

/// Runs until [`WatchCommand::Stop`].
pub fn run(handle: &Handle) {
    let hub = WatchHub::new(handle.shared().store().revision(), Budget::ETCD);
    let (outlets, ticks, tick_of) = (Outlets::default(), BTreeSet::new(), BTreeMap::new());
    let mut watch = WatchLoop { handle, hub, outlets, ticks, tick_of };
    let mut batch = Vec::new();
    let mut more = false;
    let mut eager = true;
    loop {
        let deadline = if more { Some(Instant::now()) } else { watch.next_deadline() };
        let has_streams = !watch.outlets.0.is_empty();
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
        watch.tick(Instant::now());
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
                let told = self.outlets.0.get(&stream).is_none_or(|outlet| outlet.fail());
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
        self.ticks.first().map(|(at, _)| *at)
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
                self.outlets.0.insert(stream, outlet);
                self.hub.open_stream(stream);
                self.schedule(stream);
            }
            WatchCommand::Close(stream) => {
                self.outlets.0.remove(&stream);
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
            backlog_bytes: self.outlets.0.get(&key.stream).map_or(0, |it| it.queued_bytes()),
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
