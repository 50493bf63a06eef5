//! The rounds of a comparison.

use crate::{
    args::compare::{CompareArgs, FillArgs},
    compare::{
        machine,
        members::Members,
        quiet, reconnect, table,
        workloads::{self, Kind, Layout, Workload},
    },
    launch::Program,
    report::{Report, emit, figures::Figures},
    single, verbs,
};
use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};

/// Rest of `idle` and `restart` before memory is read.
const REST: Duration = Duration::from_secs(3);
/// Bytes of a value in `restart`.
const RESTART_VALUE_BYTES: usize = 1024;

/// One workload on one server in one round.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RunResult {
    /// The workload.
    pub(crate) workload: String,
    /// The server's name.
    pub(crate) server: String,
    /// The round, from 0.
    pub(crate) round: usize,
    /// What was measured; empty when the run failed.
    pub(crate) figures: Figures,
    /// The full report of a load.
    pub(crate) report: Option<Report>,
    /// Why the run failed.
    pub(crate) error: Option<String>,
}

impl RunResult {
    /// A run that has no figures yet.
    pub(crate) fn new(workload: &str, server: &str, round: usize) -> Self {
        let (workload, server) = (workload.to_owned(), server.to_owned());
        Self { workload, server, round, figures: Figures::default(), report: None, error: None }
    }

    /// Names the run in a message.
    pub(crate) fn place(&self) -> String {
        format!("{} on {}, round {}", self.workload, self.server, self.round + 1)
    }
}

/// A whole comparison.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// Names of the servers; ratios are the first's figure over the last's.
    pub(crate) servers: Vec<String>,
    /// Cores of the machine.
    pub(crate) cores: usize,
    /// The processor, the kernel and the file system of the data directories.
    pub(crate) machine: String,
    /// Versions of the servers, as they say themselves.
    pub(crate) versions: Vec<String>,
    /// Rounds of every workload.
    pub(crate) rounds: usize,
    /// Measured seconds of a load.
    pub(crate) seconds: f64,
    /// All runs.
    pub(crate) runs: Vec<RunResult>,
    /// Medians over the rounds.
    pub(crate) medians: Vec<table::Row>,
}

impl Comparison {
    /// Returns the medians of one figure of one workload.
    pub(crate) fn row(&self, workload: &str, figure: &str) -> Option<&table::Row> {
        self.medians.iter().find(|row| row.workload == workload && row.figure == figure)
    }

    /// Returns the caveats that apply to its figures, each once.
    pub(crate) fn notes(&self) -> BTreeSet<&'static str> {
        self.runs.iter().filter_map(|run| run.report.as_ref()?.costs.disk_caveat()).collect()
    }
}

/// Runs the verb. `Ok(false)` when a run failed.
pub(crate) async fn run(args: &CompareArgs) -> Result<bool> {
    if args.list {
        for (name, line) in workloads::list() {
            println!("{name:<16} {line}");
        }
        return Ok(true);
    }
    let workloads = workloads::select(&args.workloads, &args.own)?;
    let servers = Program::both(args.oxetcd.as_deref(), args.etcd.as_deref(), &args.host)?;
    ensure!(args.rounds > 0, "--rounds must be greater than zero");
    let mut runs = Vec::new();
    for round in 0..args.rounds {
        for workload in &workloads {
            for server in in_turn(&servers, round) {
                let quiet = quiet::wait(args.await_quiet).await;
                let noise = if quiet { "" } else { " (other processes are using the CPU)" };
                eprintln!("round {}: {} on {}{noise}", round + 1, workload.name, server.name);
                runs.push(run_once(args, workload, server, round).await);
            }
        }
    }
    let names: Vec<_> = servers.iter().map(|server| server.name.clone()).collect();
    let medians = table::medians(&names, &runs);
    let mut text = table::text(&names, &medians);
    for run in &runs {
        text += &complaints(run);
        if let Some(warning) = run.report.as_ref().and_then(Report::unsteady) {
            eprintln!("warning: {}: {warning}", run.place());
        }
    }
    let failed = runs.iter().any(|run| run.error.is_some());
    let cores = std::thread::available_parallelism().map_or(0, |cores| cores.get());
    let versions = servers.iter().map(Program::version).collect();
    let machine = machine::describe(&args.host.dir);
    let (rounds, seconds) = (args.rounds, args.duration.as_secs_f64());
    let comparison =
        Comparison { servers: names, cores, machine, versions, rounds, seconds, runs, medians };
    text.extend(comparison.notes().iter().map(|note| format!("note: {note}\n")));
    emit(&comparison, &text, args.json.as_deref())?;
    Ok(!failed)
}

/// Returns a line for each kind of error of a run, and one if it did not reach its rate.
pub(crate) fn complaints(run: &RunResult) -> String {
    let place = run.place();
    let errors = run.report.iter().flat_map(|report| &report.outcome.errors);
    let refused = errors.map(|error| {
        format!("request errors: {place}: {} x {}: {}\n", error.count, error.code, error.text)
    });
    let failed = run.error.iter().map(|error| format!("FAILED: {place}: {error}\n"));
    let shortfall = run.report.as_ref().and_then(Report::shortfall);
    refused.chain(failed).chain(shortfall.map(|note| format!("note: {place}: {note}\n"))).collect()
}

/// The servers in the order of one round.
fn in_turn<T>(servers: &[T], round: usize) -> impl Iterator<Item = &T> {
    let count = servers.len();
    (0..count).map(move |i| &servers[(i + round) % count])
}

async fn run_once(
    args: &CompareArgs,
    workload: &Workload,
    server: &Program,
    round: usize,
) -> RunResult {
    let mut result = RunResult::new(&workload.name, &server.name, round);
    let outcome = match &workload.kind {
        Kind::Load(verb, layout) => load(args, verb, server, *layout).await.map(|report| {
            let mut figures = Figures::of_report(&report);
            if args.profile {
                figures.push_profile(&report.costs);
            }
            result.report = Some(report);
            figures
        }),
        Kind::FirstWrite => single::first_write::measure(server, &args.host).await,
        Kind::Reconnect => reconnect::measure(server, &args.host, args.reconnect_clients).await,
        Kind::Idle => single::idle::measure(server, &args.host, REST).await,
        Kind::Restart { revisions, cold } => {
            let fill = FillArgs {
                revisions: *revisions,
                cold: *cold,
                keys: args.restart_keys,
                val_size: RESTART_VALUE_BYTES,
                txn_ops: 1,
                rest: REST,
            };
            single::restart::measure(server, &args.host, &fill).await
        }
    };
    match outcome {
        Ok(figures) => result.figures = figures,
        Err(error) => {
            eprintln!("  failed: {error:#}");
            result.error = Some(format!("{error:#}"));
        }
    }
    result
}

/// One load on a fresh server, or on a fresh cluster.
async fn load(
    args: &CompareArgs,
    verb: &crate::args::Verb,
    program: &Program,
    layout: Layout,
) -> Result<Report> {
    let program = if verb.load().beside.is_some() { program.with_room() } else { program.clone() };
    let mut verb = verb.clone();
    let load = verb.load_mut();
    let members = Members::start(program, &args.host, layout, load).await?;
    load.warmup = load.warmup.max(args.warmup);
    if load.total.is_none() && load.duration.is_none() {
        load.duration = Some(args.duration);
    }
    let report = verbs::run(&verb).await?;
    if let Some(error) = report.failure() {
        bail!("{} x {}: {}", error.count, error.code, error.text);
    }
    members.stop().await?;
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_alternate_who_goes_first() {
        let order = |round| in_turn(&["a", "b"], round).copied().collect::<Vec<_>>();
        assert_eq!(order(0), ["a", "b"]);
        assert_eq!(order(1), ["b", "a"]);
        assert_eq!(order(2), ["a", "b"]);
        assert_eq!(in_turn(&["a"], 5).count(), 1);
    }
}
