//! `kubernetes`: the requests, watchers and compactions of one API server for each member.
//!
//! Invariant: the first failure stops the workload and is reported, even if it happened during the
//! warm-up. A run that has no failure has received every event on every member.

mod deliveries;
mod mix;
pub(crate) mod trials;

use crate::{
    args::load::KubernetesArgs,
    grpc::{CallError, Channel, Keep, Method, Receiver, Sender, Target, framed, open_targets},
    load::{Fleet, Load, Run},
    verbs::{txn, watch},
};
use anyhow::{Context as _, Result, ensure};
use api::etcdserverpb::{
    CompactionRequest, TxnRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    watch_request::RequestUnion,
};
use deliveries::Deliveries;
use mix::{Action, Mix, Request};
use std::{
    cell::{Cell, RefCell},
    convert::Infallible,
    rc::Rc,
    time::{Duration, Instant},
};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

/// Watchers on each member. Those that [`mix::watched`] does not name receive no events.
const WATCHERS: usize = 55;
/// How often the last client checks whether all events have arrived.
const DRAIN_INTERVAL: Duration = Duration::from_millis(1);

pub(crate) struct ControlPlane {
    args: KubernetesArgs,
    targets: Vec<Target>,
    state: Rc<RefCell<State>>,
    /// The watchers and the compactor, which run until the workload is dropped.
    background: JoinSet<()>,
}

/// The state that all tasks share.
struct State {
    mix: Mix,
    deliveries: Deliveries,
    /// The sending sides of the watch streams, and the number of progress requests so far.
    streams: Vec<Sender>,
    progress_requests: usize,
    run: Option<Rc<Run>>,
    failure: Option<CallError>,
}

impl State {
    fn new(mix: Mix, deliveries: Deliveries) -> Self {
        Self {
            mix,
            deliveries,
            streams: Vec::new(),
            progress_requests: 0,
            run: None,
            failure: None,
        }
    }

    fn fail(&mut self, failure: CallError) {
        self.failure.get_or_insert(failure);
    }

    fn record(&self, series: &'static str, latencies: impl IntoIterator<Item = Duration>) {
        if let Some(run) = &self.run {
            let mut recorder = run.recorder.borrow_mut();
            latencies.into_iter().for_each(|latency| recorder.record_in(series, latency));
        }
    }

    /// Returns the next call. A progress request may get no response, so it is sent here and not
    /// counted.
    fn next_request(&mut self) -> Result<Request, CallError> {
        loop {
            let action = self.mix.draw();
            if let Some(request) = self.mix.request(action) {
                return Ok(request);
            }
            let progress = RequestUnion::ProgressRequest(WatchProgressRequest::default());
            let stream = self.progress_requests % self.streams.len();
            self.progress_requests += 1;
            self.streams[stream].send(framed(&WatchRequest { request_union: Some(progress) }))?;
        }
    }
}

impl ControlPlane {
    pub(crate) async fn new(args: &KubernetesArgs) -> Result<Self> {
        ensure!(args.initial_pods > 0, "--initial-pods must be greater than zero");
        let targets = open_targets(&args.load.endpoints, &args.load.security).await?;
        let state = State::new(Mix::new(args.load.seed), Deliveries::new(targets.len()));
        let state = Rc::new(RefCell::new(state));
        Ok(Self { args: args.clone(), targets, state, background: JoinSet::new() })
    }

    /// Deletes the keys of an earlier run, and creates the objects and the first lease.
    async fn fill(&self, mut channel: Channel, stall: Duration) -> Result<()> {
        let (key, end) = mix::bounds("");
        let clear = TxnRequest { success: vec![txn::delete(key, end)], ..TxnRequest::default() };
        timeout(stall, channel.call(Method::Txn, &clear)).await??;
        let grant = self.state.borrow_mut().mix.request(Action::Grant);
        let creates = Mix::initial(self.args.initial_pods)
            .map(|(resource, count)| self.state.borrow_mut().mix.create(resource, count));
        for request in grant.into_iter().chain(creates) {
            let call = channel.unary(request.method, request.message.clone(), Keep::Message);
            let response = timeout(stall, call).await??;
            self.state.borrow_mut().mix.responded(&request, response.message)?;
        }
        Ok(())
    }

    /// Starts the watchers and the compactor.
    async fn start_background(&mut self, fleet: &Fleet, stall: Duration) -> Result<()> {
        for target in self.targets.clone() {
            let unused = (0..).map(|number| format!("unused-{number}"));
            for directory in mix::watched().map(str::to_owned).chain(unused).take(WATCHERS) {
                timeout(stall, self.watch(&target, &directory))
                    .await
                    .context("timed out creating a watcher")??;
            }
        }
        let state = Rc::clone(&self.state);
        let interval = self.args.compact_interval;
        if !interval.is_zero() {
            let channel = fleet.channel(0);
            self.background.spawn_local(async move {
                let failure = compact(channel, interval, &state).await;
                state.borrow_mut().fail(failure);
            });
        }
        Ok(())
    }

    /// Starts a watcher on a connection of its own.
    async fn watch(&mut self, target: &Target, directory: &str) -> Result<()> {
        let mut channel = Channel::connect(target).await?;
        let (mut sender, mut receiver) = channel.open(Method::Watch).await?;
        let (key, range_end) = mix::bounds(directory);
        let create = WatchCreateRequest {
            key,
            range_end,
            // A member that is behind must not send the initial objects.
            start_revision: self.state.borrow().mix.revision + 1,
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        watch::watch(&mut sender, &mut receiver, create).await?;
        self.state.borrow_mut().streams.push(sender);
        let state = Rc::clone(&self.state);
        self.background.spawn_local(async move {
            let _connection = channel;
            let Err(failure) = receive(receiver, &state).await;
            state.borrow_mut().fail(failure);
        });
        Ok(())
    }
}

impl Load for ControlPlane {
    async fn prepare(&mut self, fleet: &Fleet, stall: Duration) -> Result<()> {
        self.fill(fleet.channel(0), stall).await.context("failed to create the initial objects")?;
        self.start_background(fleet, stall).await
    }

    fn spawn(&mut self, fleet: &Fleet, run: &Rc<Run>, clients: &mut JoinSet<()>) {
        self.state.borrow_mut().run = Some(Rc::clone(run));
        let limit = self.args.list_slower_than;
        run.recorder.borrow_mut().slow_above = (!limit.is_zero()).then_some(limit);

        let running = Rc::new(Cell::new(self.args.load.clients));
        // Missing events must be reported as such, before the run counts as stalled.
        let max_wait = self.args.load.stall() / 2;
        for index in 0..self.args.load.clients {
            let state = Rc::clone(&self.state);
            let run = Rc::clone(run);
            let channel = fleet.channel(index);
            let running = Rc::clone(&running);
            clients.spawn_local(async move {
                if let Err(failure) = client(channel, &run, &state).await {
                    state.borrow_mut().fail(failure);
                }
                running.set(running.get() - 1);
                if running.get() == 0
                    && let Err(failure) = drain(&state, max_wait).await
                {
                    run.failed(failure);
                }
            });
        }
    }
}

/// Sends requests until the run is over or anything has failed.
async fn client(mut channel: Channel, run: &Run, state: &RefCell<State>) -> Result<(), CallError> {
    while let Some(start) = run.pacer.next_start().await {
        if state.borrow().failure.is_some() {
            break;
        }
        let request = state.borrow_mut().next_request()?;
        let response =
            channel.unary(request.method, request.message.clone(), Keep::Message).await?;
        let mut state = state.borrow_mut();
        if let Some(revision) = state.mix.responded(&request, response.message)? {
            let latencies = state.deliveries.written(revision, start);
            state.record("watch", latencies);
        }
        if let Some(series) = request.action.series() {
            state.record(series, [start.elapsed()]);
        }
        run.done(start, response.bytes);
    }
    Ok(())
}

/// Waits for the outstanding events, and returns the first failure of the workload.
async fn drain(state: &RefCell<State>, max_wait: Duration) -> Result<(), CallError> {
    let begun = Instant::now();
    loop {
        if let Some(failure) = &state.borrow().failure {
            return Err(failure.clone());
        }
        let missing = state.borrow().deliveries.missing();
        if missing == 0 {
            return Ok(());
        }
        if begun.elapsed() >= max_wait {
            let text = format!("{missing} watch events did not arrive within {max_wait:?}");
            state.borrow_mut().fail(CallError::Transport(text));
        }
        sleep(DRAIN_INTERVAL).await;
    }
}

/// Receives the events of one watcher until it fails.
async fn receive(mut receiver: Receiver, state: &RefCell<State>) -> Result<Infallible, CallError> {
    let mut last = 0;
    loop {
        let message = receiver.require("the watch stream was closed").await?;
        let now = Instant::now();
        let revisions = deliveries::revisions(message, &mut last)?;
        let mut state = state.borrow_mut();
        for revision in revisions {
            let latencies = state.deliveries.arrived(revision, now);
            state.record("watch", latencies);
        }
    }
}

/// Compacts once in each interval, to the revision of a few seconds ago, and counts the compactions
/// that have finished, until one fails. The revisions that a watcher still needs are kept.
async fn compact(mut channel: Channel, interval: Duration, state: &RefCell<State>) -> CallError {
    let mut compacted = 0;
    let kept = (interval / 2).min(Duration::from_secs(5));
    loop {
        sleep(interval - kept).await;
        let earlier = state.borrow().mix.revision;
        sleep(kept).await;
        let oldest = state.borrow().deliveries.oldest();
        let revision = oldest.map_or(earlier, |oldest| earlier.min(oldest - 1));
        if revision <= compacted {
            continue;
        }
        let request = CompactionRequest { revision, physical: true };
        if let Err(failure) = channel.call(Method::Compact, &request).await {
            return failure;
        }
        compacted = revision;
        if let Some(run) = &state.borrow().run {
            run.recorder.borrow_mut().count("compactions", 1);
        }
    }
}

#[cfg(test)]
mod tests;
