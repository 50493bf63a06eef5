//! Runs the workload at one rate after another on the same objects, and recovers from overload.

use super::{
    ControlPlane, State,
    deliveries::Deliveries,
    mix::{LEASES, Mix, PODS},
};
use crate::{
    args::load::KubernetesArgs,
    grpc::{CallError, Channel, Keep, Method},
    load::{Fleet, Limit, Outcome, Run, drive},
    probe::{Costs, Probe, costs},
};
use anyhow::{Context as _, Result};
use api::etcdserverpb::CompactionRequest;
use std::{
    cell::RefCell,
    rc::Rc,
    time::{Duration, Instant},
};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

/// A request that takes longer than this is late.
const LATENCY_LIMIT: Duration = Duration::from_millis(100);
/// How long an overloaded cluster may take to accept a write again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
const PODS_PER_NODE: u64 = 10;
/// Objects in one transaction. etcd keeps thousands of entries in memory, whatever their size.
const FILL_BATCH: u64 = 20;
const FILL_CLIENTS: usize = 32;

/// One attempt to hold a rate.
#[derive(Clone, Copy)]
pub(crate) struct Trial {
    pub(crate) rate: f64,
    pub(crate) duration: Duration,
    /// The share of the requests that may be late.
    pub(crate) late_share: f64,
    /// Whether the trial starts with a compaction, so that a rate which cannot sustain one fails
    /// early.
    pub(crate) compacts: bool,
}

/// A filled cluster.
pub(crate) struct Trials {
    plane: ControlPlane,
    fleet: Fleet,
}

impl Trials {
    /// Creates the usual objects, or those of `nodes` nodes that only renew their Leases.
    pub(crate) async fn prepare(args: &KubernetesArgs, nodes: Option<u64>) -> Result<Self> {
        let plane = ControlPlane::new(args).await?;
        let fleet = Fleet::connect(&plane.targets, args.load.connections).await?;
        let Some(nodes) = nodes else {
            plane.fill(fleet.channel(0), RECOVERY_TIMEOUT).await?;
            return Ok(Self { plane, fleet });
        };
        plane.state.borrow_mut().mix = Mix::renewals(args.load.seed);
        let mut clients = JoinSet::new();
        for (resource, total) in [(PODS, nodes * PODS_PER_NODE), (LEASES, nodes)] {
            for (index, first) in (0..total).step_by(FILL_BATCH as usize).enumerate() {
                if clients.len() == FILL_CLIENTS
                    && let Some(created) = clients.join_next().await
                {
                    created??;
                }
                // Writing through every member keeps the slowest one from falling behind.
                let channel = fleet.channel(index);
                let state = Rc::clone(&plane.state);
                clients.spawn_local(create(
                    channel,
                    state,
                    resource,
                    FILL_BATCH.min(total - first),
                ));
            }
        }
        clients.join_all().await.into_iter().collect::<Result<()>>()?;
        Ok(Self { plane, fleet })
    }

    /// Waits until every member has applied a new write, and starts new watchers from there. An
    /// object whose write failed is no longer used, because its revision is unknown.
    async fn recover(&mut self) -> Result<()> {
        let plane = &mut self.plane;
        plane.background.shutdown().await;
        plane.state.borrow_mut().streams.clear();
        self.fleet = Fleet::connect(&plane.targets, self.fleet.len()).await?;
        for index in 0..self.fleet.len() {
            create(self.fleet.channel(index), Rc::clone(&plane.state), PODS, 1).await?;
            // The compactions of abandoned trials must not pile up. etcd refuses this request if
            // the revision is already compacted, but only after the earlier compactions have
            // finished.
            let barrier = CompactionRequest { revision: 1, physical: true };
            let mut channel = self.fleet.channel(index);
            let call = channel.call(Method::Compact, &barrier);
            let _refused = timeout(RECOVERY_TIMEOUT, call).await;
        }
        plane.state.borrow_mut().deliveries = Deliveries::new(plane.targets.len());
        plane.state.borrow_mut().failure = None;
        plane.start_background(&self.fleet, RECOVERY_TIMEOUT).await
    }

    /// Runs a trial, which has held its rate if the outcome has no errors. It is abandoned as soon
    /// as more requests are late than the whole trial allows.
    pub(crate) async fn run(&mut self, trial: Trial) -> Result<(Outcome, Costs)> {
        let revision = self.plane.state.borrow().mix.revision;
        self.recover().await.context("the cluster did not recover")?;
        let plane = &mut self.plane;
        let mut channel = self.fleet.channel(0);
        // With this many clients, a request waits for a client only if others are already late.
        plane.args.load.clients = (2.0 * trial.rate * LATENCY_LIMIT.as_secs_f64()).ceil() as usize;
        let probe = Probe::new(&plane.args.load.server_pid, &plane.targets);
        let before = probe.before().await;
        let run = Run::begin(Limit::of_duration(trial.duration), Some(trial.rate))?;
        let allowed = (trial.rate * trial.duration.as_secs_f64() * trial.late_share) as u64;
        let state = Rc::clone(&plane.state);
        let watched = Rc::clone(&run);
        plane.background.spawn_local(async move {
            let request = CompactionRequest { revision, physical: false };
            if trial.compacts
                && let Err(failure) = channel.call(Method::Compact, &request).await
            {
                state.borrow_mut().fail(failure);
            }
            loop {
                sleep(LATENCY_LIMIT).await;
                if let Some(failure) = too_late(&watched, allowed) {
                    return state.borrow_mut().fail(failure);
                }
            }
        });
        let stall = plane.args.load.stall();
        let driven = drive(plane, &self.fleet, &run, stall, "capacity");
        let mean_private_kib = probe.mean_private_kib(driven).await;
        let elapsed = run.pacer.begun.elapsed();
        if let Some(failure) = too_late(&run, allowed).or_else(|| deferred_work(&run)) {
            run.failed(failure);
        }
        let outcome = run.outcome();
        let costs = costs(&before, &probe.after().await, outcome.ops, elapsed, None);
        Ok((outcome, Costs { mean_private_kib, ..costs }))
    }
}

fn too_late(run: &Run, allowed: u64) -> Option<CallError> {
    let late = run.recorder.borrow().latencies.count_above(LATENCY_LIMIT);
    (late > allowed).then(|| {
        CallError::Transport(format!("more than {allowed} requests took over {LATENCY_LIMIT:?}"))
    })
}

/// Fails a server that kept its latency low by falling behind with watch events or compactions.
fn deferred_work(run: &Run) -> Option<CallError> {
    let outcome = run.outcome();
    let text = if outcome.series.get("watch").is_some_and(|watch| watch.p99_us > 1e6) {
        "the p99 of watch events was above 1s"
    } else if outcome.seconds.round() >= 120.0 && !outcome.counters.contains_key("compactions") {
        "a compaction did not finish within a minute"
    } else {
        return None;
    };
    Some(CallError::Transport(text.into()))
}

/// Creates objects, and retries while the member is overloaded or times out.
async fn create(
    mut channel: Channel,
    state: Rc<RefCell<State>>,
    resource: usize,
    count: u64,
) -> Result<()> {
    let request = state.borrow_mut().mix.create_if(Vec::new(), resource, count);
    let begun = Instant::now();
    let response = loop {
        let call = channel.unary(request.method, request.message.clone(), Keep::Message);
        match timeout(RECOVERY_TIMEOUT, call).await.context("a write timed out")? {
            Err(CallError::Status { text, .. })
                if api::error::Error::from_message(&text) != Some(api::error::Error::NoSpace)
                    && begun.elapsed() < RECOVERY_TIMEOUT =>
            {
                sleep(LATENCY_LIMIT).await
            }
            response => break response?,
        }
    };
    state.borrow_mut().mix.responded(&request, response.message)?;
    Ok(())
}
