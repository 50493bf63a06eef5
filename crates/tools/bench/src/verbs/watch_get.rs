//! `watch-get`: watchers that start at a past revision, and the latency of concurrent reads.
//!
//! One key is put several times. Each client then repeatedly opens a watcher at the first of these
//! revisions, and an operation completes when the watcher has received the last. Meanwhile the key
//! is read, one request at a time, and those latencies are the series `get`.

use crate::{
    args::load::WatchGetArgs,
    grpc::{CallError, Channel, Keep, Method, framed, watch_request},
    load::{Fleet, Load, Run, Values},
};
use anyhow::{Context as _, Result, ensure};
use api::etcdserverpb::{PutRequest, PutResponse, RangeRequest, WatchCreateRequest};
use bytes::Bytes;
use prost::Message;
use std::{
    rc::Rc,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::timeout};

const KEY: &[u8] = b"watch-get";

/// Watchers that catch up, and one client that reads.
pub(crate) struct CatchUps {
    clients: usize,
    events: u64,
    values: Values,
    get_interval: Duration,
    /// The first revision to watch from.
    from: i64,
}

impl CatchUps {
    pub(crate) fn new(args: &WatchGetArgs) -> Result<Self> {
        ensure!(args.events > 0, "--events must be greater than zero");
        Ok(Self {
            clients: args.load.clients,
            events: args.events,
            values: args.values.values(args.load.seed),
            get_interval: args.get_interval,
            from: 0,
        })
    }
}

impl Load for CatchUps {
    async fn prepare(&mut self, fleet: &Fleet, stall: Duration) -> Result<()> {
        let mut channel = fleet.channel(0);
        for number in 0..self.events {
            let key = Bytes::from_static(KEY);
            let value = self.values.next();
            let message = framed(&PutRequest { key, value, ..PutRequest::default() });
            let put = channel.unary(Method::Put, message, Keep::Message);
            let response = timeout(stall, put).await.context("a put timed out")?.context("put")?;
            if number == 0 {
                let response =
                    PutResponse::decode(response.message).context("failed to decode a response")?;
                self.from = response.header.context("the response has no header")?.revision;
            }
        }
        Ok(())
    }

    fn spawn(&mut self, fleet: &Fleet, run: &Rc<Run>, clients: &mut JoinSet<()>) {
        for index in 0..self.clients {
            let channel = fleet.channel(index);
            let run = Rc::clone(run);
            let from = self.from;
            let events = self.events;
            clients.spawn_local(async move {
                if let Err(failure) = watch(channel, from, events, &run).await {
                    run.failed(failure);
                }
            });
        }
        let channel = fleet.channel(0);
        let run = Rc::clone(run);
        let interval = self.get_interval;
        // This task is not in `clients`, because it must not keep the load running.
        tokio::task::spawn_local(async move {
            if let Err(failure) = get(channel, interval, &run).await {
                run.failed(failure);
            }
        });
    }
}

/// Opens one watcher after another, and waits for each to catch up.
async fn watch(mut channel: Channel, from: i64, events: u64, run: &Run) -> Result<(), CallError> {
    let create = WatchCreateRequest {
        key: Bytes::from_static(KEY),
        start_revision: from,
        ..WatchCreateRequest::default()
    };
    let message = watch_request(create);
    while let Some(start) = run.pacer.next_start().await {
        let (mut sender, mut receiver) = channel.open(Method::Watch).await?;
        sender.send(message.clone())?;
        let mut seen = 0;
        let mut bytes = 0;
        while seen < events {
            let message = receiver.require("watch: the stream was closed").await?;
            bytes += message.len() + http_stack::grpc::PREFIX_BYTES;
            seen += super::watch::decode(message)?.events.len() as u64;
        }
        sender.close()?;
        run.done(start, bytes);
    }
    Ok(())
}

/// Reads the key until the load is over.
async fn get(mut channel: Channel, interval: Duration, run: &Rc<Run>) -> Result<(), CallError> {
    let range = RangeRequest { key: Bytes::from_static(KEY), ..RangeRequest::default() };
    let message = framed(&range);
    // Each watcher holds a reference to the run, so the count drops when they finish.
    while Rc::strong_count(run) > 2 {
        let start = Instant::now();
        channel.unary(Method::Range, message.clone(), Keep::Nothing).await?;
        run.recorder.borrow_mut().record_in("get", start.elapsed());
        tokio::time::sleep(interval).await;
    }
    Ok(())
}
