//! `compare`: runs the same workloads on two servers in turn, on the same machine.
//!
//! Every run starts a new server with an empty data directory. The rounds alternate which server
//! goes first, so that a slow drift in the machine's speed affects both equally.

mod machine;
pub(crate) mod workloads;

use crate::{
    args::{
        Verb,
        compare::{CompareArgs, FillArgs},
    },
    launch::{
        Program,
        members::{Layout, Members},
    },
    report::{
        Report,
        comparison::{self, Comparison, RunResult},
        emit,
        figures::Figures,
        table,
    },
    single, verbs,
};
use anyhow::{Result, bail, ensure};
use std::time::Duration;
use workloads::{Kind, Workload};

/// How long the `idle` and `restart` workloads wait before they read the memory usage.
const REST: Duration = Duration::from_secs(3);
const RESTART_VALUE_BYTES: usize = 1024;

/// Runs the command. Returns `false` if any run failed.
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
                let quiet = machine::await_quiet(args.await_quiet).await;
                let noise = if quiet { "" } else { " (other processes are using the CPU)" };
                eprintln!("round {}: {} on {}{noise}", round + 1, workload.name, server.name);
                runs.push(run_once(args, workload, server, round).await);
            }
        }
    }
    let names: Vec<_> = servers.iter().map(|server| server.name.clone()).collect();
    let medians = comparison::medians(&names, &runs);
    let mut text = table::comparison(&names, &medians);
    for run in &runs {
        text += &run.problems();
        if let Some(warning) = run.report.as_ref().and_then(Report::unsteady) {
            eprintln!("warning: {}: {warning}", run.place());
        }
    }
    let failed = runs.iter().any(|run| run.error.is_some());
    let cores = std::thread::available_parallelism().map_or(0, |cores| cores.get());
    let versions = servers.iter().map(Program::version).collect();
    let machine = machine::describe(&args.host.dir);
    let rounds = args.rounds;
    let seconds = args.duration.as_secs_f64();
    let comparison =
        Comparison { servers: names, cores, machine, versions, rounds, seconds, runs, medians };
    text.extend(comparison.notes().iter().map(|note| format!("note: {note}\n")));
    emit(&comparison, &text, args.json.as_deref())?;
    Ok(!failed)
}

/// Returns the servers in the order in which they run in `round`.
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
        Kind::FirstWrite => single::first_write(server, &args.host).await,
        Kind::Reconnect => single::reconnect(server, &args.host, args.reconnect_clients).await,
        Kind::Idle => single::idle(server, &args.host, REST).await,
        Kind::Restart { revisions, cold } => {
            let fill = FillArgs {
                revisions: *revisions,
                cold: *cold,
                keys: args.restart_keys,
                val_size: RESTART_VALUE_BYTES,
                txn_ops: 1,
                rest: REST,
            };
            single::restart(server, &args.host, &fill).await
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

/// Runs one load on a new member or cluster.
async fn load(
    args: &CompareArgs,
    verb: &Verb,
    program: &Program,
    layout: Layout,
) -> Result<Report> {
    let program =
        if verb.load().background.is_some() { program.with_large_quota() } else { program.clone() };
    let mut verb = verb.clone();
    let load = verb.load_mut();
    let members = Members::start(program, &args.host, layout, load).await?;
    load.warmup = load.warmup.max(args.warmup);
    if load.total.is_none() && load.duration.is_none() {
        load.duration = Some(args.duration);
    }
    let report = verbs::run(&verb).await?;
    if let Some(error) = report.failure() {
        bail!("{error}");
    }
    members.stop().await?;
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_alternate_which_server_goes_first() {
        let order = |round| in_turn(&["a", "b"], round).copied().collect::<Vec<_>>();
        assert_eq!(order(0), ["a", "b"]);
        assert_eq!(order(1), ["b", "a"]);
        assert_eq!(order(2), ["a", "b"]);
        assert_eq!(in_turn(&["a"], 5).count(), 1);
    }
}
