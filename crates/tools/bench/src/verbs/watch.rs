//! `watch` and `watch-latency`: the delivery of events to watchers.
//!
//! Each value carries the time at which its put was due, and the latency of an event counts from
//! that time. The operations are the events, and the latencies of the puts are the series `put`.
//!
//! A putter finishes only after all its events have been delivered, unless a watch fails or the
//! load stalls.

use crate::{
    args::load::WatchArgs,
    grpc::{CallError, Channel, Keep, Method, Receiver, Sender, framed, watch_request},
    load::{Fleet, KeyPicker, KeySpace, Load, Order, Run, STAMP_BYTES, Source, stamp_of},
};
use anyhow::{Context as _, Result, ensure};
use api::etcdserverpb::{PutRequest, WatchCreateRequest, WatchResponse};
use bytes::Bytes;
use prost::Message as _;
use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::{Duration, Instant},
};
use tokio::{sync::Notify, task::JoinSet, time::timeout};

/// How watchers are spread over keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spread {
    /// All watchers watch the same key.
    OneKey,
    /// Each watcher has its own key.
    OwnKeys,
}

/// The watchers, and the clients that put their keys.
pub(crate) struct WatchLoad {
    spread: Spread,
    watchers: usize,
    streams: usize,
    putters: usize,
    lockstep: bool,
    source: Rc<RefCell<Source>>,
    deliveries: Rc<Deliveries>,
    /// One task for each stream. They are aborted when the load is dropped.
    readers: JoinSet<()>,
}

impl WatchLoad {
    pub(crate) fn new(args: &WatchArgs, spread: Spread) -> Result<Self> {
        ensure!(args.watchers > 0, "--watchers must be greater than zero");
        ensure!(args.values.val_size >= STAMP_BYTES, "--val-size must be at least {STAMP_BYTES}");
        let streams = args.streams.unwrap_or(args.load.connections).min(args.watchers);
        ensure!(streams > 0, "--streams must be greater than zero");
        let keys = match spread {
            Spread::OneKey => 1,
            Spread::OwnKeys => args.watchers as u64,
        };
        let seed = args.load.seed;
        let source = Source {
            space: KeySpace::new("", args.key_size, keys)?,
            picker: KeyPicker::new(Order::Random, keys, seed),
            values: args.values.values(seed),
        };
        Ok(Self {
            spread,
            watchers: args.watchers,
            streams,
            putters: args.load.clients,
            lockstep: args.load.rate.is_none(),
            source: Rc::new(RefCell::new(source)),
            deliveries: Rc::new(Deliveries::new()),
            readers: JoinSet::new(),
        })
    }

    /// Returns the number of events that one put causes.
    fn fan_out(&self) -> u64 {
        match self.spread {
            Spread::OneKey => self.watchers as u64,
            Spread::OwnKeys => 1,
        }
    }
}

impl Load for WatchLoad {
    async fn prepare(&mut self, fleet: &Fleet, stall: Duration) -> Result<()> {
        for index in 0..self.streams {
            let mut channel = fleet.channel(index);
            let (mut sender, mut receiver) =
                channel.open(Method::Watch).await.context("failed to open a watch stream")?;
            for watcher in (index..self.watchers).step_by(self.streams) {
                let number = if self.spread == Spread::OneKey { 0 } else { watcher as u64 };
                let key = self.source.borrow().space.key(number);
                let create = WatchCreateRequest { key, ..WatchCreateRequest::default() };
                let created = watch(&mut sender, &mut receiver, create);
                timeout(stall, created).await.context("timed out creating a watcher")??;
            }
            let deliveries = Rc::clone(&self.deliveries);
            self.readers.spawn_local(async move { read(sender, receiver, &deliveries).await });
        }
        Ok(())
    }

    fn spawn(&mut self, fleet: &Fleet, run: &Rc<Run>, clients: &mut JoinSet<()>) {
        self.deliveries.attach(Rc::clone(run));
        for index in 0..self.putters {
            let putter = Putter {
                channel: fleet.channel(index),
                source: Rc::clone(&self.source),
                deliveries: Rc::clone(&self.deliveries),
                run: Rc::clone(run),
                fan_out: self.fan_out(),
                lockstep: self.lockstep,
            };
            clients.spawn_local(putter.run());
        }
    }
}

/// Creates a watcher, and waits for the server's confirmation.
pub(super) async fn watch(
    sender: &mut Sender,
    receiver: &mut Receiver,
    create: WatchCreateRequest,
) -> Result<()> {
    sender.send(watch_request(create)).context("failed to send a watch request")?;
    let message = receiver.next().await.context("failed to create a watcher")?;
    let response = WatchResponse::decode(message.context("the watch stream was closed")?)?;
    ensure!(response.created && !response.canceled, "watch refused: {}", response.cancel_reason);
    Ok(())
}

/// Decodes a watch response, and fails if the watcher was canceled.
pub(super) fn decode(message: Bytes) -> Result<WatchResponse, CallError> {
    let response = WatchResponse::decode(message).map_err(CallError::watch)?;
    if response.canceled {
        return Err(CallError::watch(format!("canceled: {}", response.cancel_reason)));
    }
    Ok(response)
}

/// Reads the events of one stream until it fails. Holding `_sender` keeps the stream open.
async fn read(_sender: Sender, mut receiver: Receiver, deliveries: &Deliveries) {
    loop {
        let message = receiver.require("the watch stream was closed").await;
        if let Err(failure) = message.and_then(|message| deliveries.take(message)) {
            return deliveries.broke(failure);
        }
    }
}

/// Counts the expected and the delivered events.
#[derive(Debug)]
struct Deliveries {
    /// Stamps are nanoseconds since this time.
    base: Instant,
    run: RefCell<Option<Rc<Run>>>,
    expected: Cell<u64>,
    delivered: Cell<u64>,
    broken: Cell<bool>,
    changed: Notify,
}

impl Deliveries {
    fn new() -> Self {
        Self {
            base: Instant::now(),
            run: RefCell::default(),
            expected: Cell::new(0),
            delivered: Cell::new(0),
            broken: Cell::new(false),
            changed: Notify::new(),
        }
    }

    /// Records all further events in `run`.
    fn attach(&self, run: Rc<Run>) {
        *self.run.borrow_mut() = Some(run);
    }

    fn stamp(&self, start: Instant) -> u64 {
        start.saturating_duration_since(self.base).as_nanos() as u64
    }

    /// Records the events of one message.
    fn take(&self, message: Bytes) -> Result<(), CallError> {
        let now = Instant::now();
        let mut bytes = message.len() + http_stack::grpc::PREFIX_BYTES;
        let response = decode(message)?;
        for event in response.events {
            let kv = event.kv.ok_or_else(|| CallError::watch("event without a key"))?;
            let kv = kv.decode().map_err(CallError::watch)?;
            let stamp = stamp_of(&kv.value).ok_or_else(|| {
                CallError::watch("received a value that this benchmark did not write")
            })?;
            self.delivered.set(self.delivered.get() + 1);
            if let Some(run) = &*self.run.borrow() {
                let start = self.base + Duration::from_nanos(stamp);
                run.recorder.borrow_mut().done(start, now, bytes);
                bytes = 0;
            }
        }
        if self.delivered.get() >= self.expected.get() {
            self.changed.notify_waiters();
        }
        Ok(())
    }

    fn broke(&self, failure: CallError) {
        if let Some(run) = &*self.run.borrow() {
            run.failed(failure);
        }
        self.broken.set(true);
        self.changed.notify_waiters();
    }

    /// Waits until all expected events have arrived. Returns `false` if a watch has failed.
    async fn complete(&self) -> bool {
        loop {
            let changed = self.changed.notified();
            if self.broken.get() {
                return false;
            }
            if self.delivered.get() >= self.expected.get() {
                return true;
            }
            changed.await;
        }
    }
}

struct Putter {
    channel: Channel,
    source: Rc<RefCell<Source>>,
    deliveries: Rc<Deliveries>,
    run: Rc<Run>,
    fan_out: u64,
    lockstep: bool,
}

impl Putter {
    async fn run(mut self) {
        while let Some(start) = self.run.pacer.next_start().await {
            let framed = self.put(start);
            match self.channel.unary(Method::Put, framed, Keep::Nothing).await {
                Ok(_) => {
                    self.run.recorder.borrow_mut().record_in("put", start.elapsed());
                    let expected = &self.deliveries.expected;
                    expected.set(expected.get() + self.fan_out);
                }
                Err(failure @ CallError::Transport(_)) => return self.run.failed(failure),
                Err(failure) => self.run.failed(failure),
            }
            if self.lockstep && !self.deliveries.complete().await {
                return;
            }
        }
        self.deliveries.complete().await;
    }

    fn put(&self, start: Instant) -> Bytes {
        let Source { space, picker, values } = &mut *self.source.borrow_mut();
        let key = space.key(picker.pick());
        let value = values.stamped(self.deliveries.stamp(start));
        framed(&PutRequest { key, value, ..PutRequest::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::{Limit, Values};
    use api::{kv::KeyValue, mvccpb};

    fn event(value: Bytes) -> mvccpb::Event {
        let kv = KeyValue { key: Bytes::from_static(b"0"), value, ..KeyValue::default() };
        mvccpb::Event { kv: Some(kv.to_raw()), ..mvccpb::Event::default() }
    }

    #[tokio::test(flavor = "local")]
    async fn events_are_timed_by_their_stamps() {
        let deliveries = Deliveries::new();
        let run = Run::begin(Limit::of_total(1), None).expect("a closed loop needs no timer");
        deliveries.attach(Rc::clone(&run));
        let stamp = deliveries.stamp(Instant::now());
        let value = Values::new(16, 1).stamped(stamp);
        let response = WatchResponse {
            events: vec![event(value.clone()), event(value)],
            ..WatchResponse::default()
        };
        deliveries.expected.set(2);
        std::thread::sleep(Duration::from_millis(5));
        deliveries.take(response.encode_to_vec().into()).expect("read");
        assert!(deliveries.complete().await);
        let outcome = run.outcome();
        assert_eq!(outcome.ops, 2);
        assert!(outcome.latency.min_us >= 4_900.0, "{:?}", outcome.latency);
    }

    #[tokio::test(flavor = "local")]
    async fn a_cancelled_watch_breaks_the_load() {
        let deliveries = Deliveries::new();
        let response = WatchResponse {
            canceled: true,
            cancel_reason: "compacted".into(),
            ..WatchResponse::default()
        };
        let failure = deliveries.take(response.encode_to_vec().into()).expect_err("cancelled");
        assert!(failure.text().contains("compacted"));
        deliveries.expected.set(1);
        deliveries.broke(failure);
        assert!(!deliveries.complete().await);
    }
}
