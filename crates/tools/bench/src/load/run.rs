//! Runs the clients of a load, shows its progress, and detects stalls.

use crate::{
    grpc::{CallError, Channel, Target},
    load::{Limit, Outcome, Recorder, Summary, pace::Pacer},
    report::text::micros,
};
use anyhow::{Result, ensure};
use std::{
    cell::RefCell,
    io::{IsTerminal as _, stderr},
    rc::Rc,
    time::{Duration, Instant},
};
use tokio::{
    task::JoinSet,
    time::{MissedTickBehavior, interval},
};

/// The state that the clients of one run share.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) pacer: Pacer,
    pub(crate) recorder: RefCell<Recorder>,
}

impl Run {
    /// Begins a run. With a `rate` in requests per second, it is an open loop.
    pub(crate) fn begin(limit: Limit, rate: Option<f64>) -> Result<Rc<Self>> {
        let pacer = Pacer::begin(limit, rate)?;
        let recorder = RefCell::new(Recorder::new(pacer.begun));
        Ok(Rc::new(Self { pacer, recorder }))
    }

    pub(crate) fn outcome(&self) -> Outcome {
        self.recorder.borrow().outcome()
    }

    pub(crate) fn latency(&self) -> Summary {
        self.recorder.borrow().latencies.summary()
    }

    /// Records an operation that has just succeeded.
    pub(crate) fn done(&self, start: Instant, response_bytes: usize) {
        self.recorder.borrow_mut().done(start, Instant::now(), response_bytes);
    }

    pub(crate) fn failed(&self, failure: CallError) {
        self.recorder.borrow_mut().failed(failure);
    }
}

pub(crate) trait Load {
    /// Sets up the load, once, before it is measured. No single step may take longer than `stall`.
    async fn prepare(&mut self, _fleet: &Fleet, _stall: Duration) -> Result<()> {
        Ok(())
    }

    /// Starts the clients. This is called for the warm-up and again for the measurement.
    fn spawn(&mut self, fleet: &Fleet, run: &Rc<Run>, clients: &mut JoinSet<()>);
}

/// Runs the clients of `load` until they finish, or until no operation has completed for `stall`.
/// If standard error is a terminal, it prints a progress line each second.
pub(crate) async fn drive(
    load: &mut impl Load,
    fleet: &Fleet,
    run: &Rc<Run>,
    stall: Duration,
    label: &str,
) {
    let mut clients = JoinSet::new();
    load.spawn(fleet, run, &mut clients);
    let mut tick = interval(Duration::from_secs(1));
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    tick.tick().await;
    let mut advanced = (0, Instant::now());
    let shows_progress = stderr().is_terminal();
    let mut shown = 0;
    loop {
        tokio::select! {
            ended = clients.join_next() => match ended {
                Some(Ok(())) => {}
                Some(Err(error)) => std::panic::resume_unwind(error.into_panic()),
                None => break,
            },
            _ = tick.tick() => {
                let recorder = run.recorder.borrow();
                if shows_progress {
                    shown = print_progress(label, run, shown);
                }
                if recorder.finished != advanced.0 {
                    advanced = (recorder.finished, Instant::now());
                } else if advanced.1.elapsed() >= stall {
                    drop(recorder);
                    run.failed(CallError::Transport(format!("no request completed for {stall:?}")));
                    break;
                }
            }
        }
    }
    clients.shutdown().await;
}

/// Prints the progress line of one second. `shown` is the number of operations at the previous
/// line, and the current number is returned.
fn print_progress(label: &str, run: &Run, shown: u64) -> u64 {
    let latency = run.latency();
    eprintln!(
        "{label} {:>4} s  {:>8} ops/s  p50 {}  p99 {}  max {}  errors {}",
        run.pacer.begun.elapsed().as_secs(),
        latency.count - shown,
        micros(latency.p50_us),
        micros(latency.p99_us),
        micros(latency.max_us),
        run.recorder.borrow().error_count(),
    );
    latency.count
}

/// The connections of a load, which its clients share.
#[derive(Clone, Debug)]
pub(crate) struct Fleet {
    channels: Vec<Channel>,
}

impl Fleet {
    /// Opens `connections` connections, distributed round-robin over `targets`.
    pub(crate) async fn connect(targets: &[Target], connections: usize) -> Result<Self> {
        ensure!(connections > 0, "at least one connection is required");
        ensure!(!targets.is_empty(), "at least one endpoint is required");
        let mut channels = Vec::with_capacity(connections);
        for target in targets.iter().cycle().take(connections) {
            channels.push(Channel::connect(target).await?);
        }
        Ok(Self { channels })
    }

    /// Returns the connection of client `index`. Clients are assigned round-robin.
    pub(crate) fn channel(&self, index: usize) -> Channel {
        self.channels[index % self.channels.len()].clone()
    }

    pub(crate) fn len(&self) -> usize {
        self.channels.len()
    }
}
