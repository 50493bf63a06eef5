//! Collects the history of a load and the members' final hashes, and checks them.

use std::{
    fmt,
    path::Path,
    time::{Duration, Instant},
};

use crate::history::{History, Options, Report, lease::Deadline, operations::Compaction};
use anyhow::{Context, Result};

use crate::{
    cluster::{Cluster, READY_LIMIT, until},
    ledger::{Allowance, Ledger},
    load::{self, Load},
};

/// A lease counts as forgotten this long after its TTL. On a busy machine, each election restarts
/// the TTL.
const LEASE_SLACK: Duration = Duration::from_secs(60);
/// More than the longest TTL of the load's leases.
const LEASE_TTL: Duration = Duration::from_secs(11);

/// The record of a load, before it is checked.
pub struct Evidence {
    requests: (u64, u64),
    hash: Result<(i64, u32, usize), String>,
    pub(crate) history: History,
    options: Options,
    ledger: Ledger,
}

/// The record of a load, with the results of the checks.
#[derive(Debug)]
pub struct Judgement {
    /// The numbers of requests with and without a response.
    pub requests: (u64, u64),
    /// The common revision and `HashKV` and the number of members, or a description of how they
    /// differ.
    pub hash: Result<(i64, u32, usize), String>,
    pub report: Option<Report>,
    /// How long the checkers took.
    pub checked_in: Duration,
    pub history: History,
    /// The parameters that the checkers were given.
    pub options: Options,
}

impl Evidence {
    /// Stops a load, waits until its leases have expired and the members agree, and reads all keys
    /// from each member. All members must be serving, and no more faults may be injected.
    pub async fn collect(cluster: &Cluster, mut load: Load) -> Evidence {
        let clock = load.clock();
        let calm = clock.now();
        tokio::time::sleep(Duration::from_secs(2)).await;
        let mut history = load.stop_writers().await;
        let running = cluster.running();
        let ledger = cluster.ledger.clone();

        let drained = async || load.is_drained(&running).await;
        if until(drained, LEASE_TTL).await.is_err() {
            ledger.excuse(Allowance::LateLease);
            // The checkers report a lease that outlives this wait.
            let _ = until(drained, LEASE_SLACK).await;
        }

        let mut equal = cluster.wait_equal(READY_LIMIT).await;
        let read = async || load.read_everything(&running, &mut history).await;
        if let Err(error) = until(read, READY_LIMIT).await {
            equal = equal.and(Err(error));
        }
        let leases = Deadline { calm, slack: LEASE_SLACK.as_nanos() as u64, end: clock.now() };
        let options = Options { leases, ..Options::default() };
        let requests = load.counts();
        let revision = load.newest().max(equal.as_ref().map_or(0, |(revision, _)| *revision));
        load::join(&mut history, load.stop_watchers(revision, &running).await);
        load.report_to(&ledger);

        let hash = equal.map(|(revision, hash)| (revision, hash, running.len()));
        Evidence {
            requests,
            hash: hash.map_err(|error| format!("{error:#}")),
            history,
            options,
            ledger,
        }
    }

    /// Runs the checkers. After a violation, the history is written to `directory`.
    pub fn judge(self, directory: Option<&Path>) -> Result<Judgement> {
        let Evidence { requests, hash, mut history, options, ledger } = self;
        let began = Instant::now();
        let report = crate::history::check(&mut history, options);
        let checked_in = began.elapsed();
        ledger.excuse_many(Allowance::CompactedPrevKv, report.watch.compacted_prevs);
        ledger.excuse_many(Allowance::CompactedWatcher, report.watch.compacted_watchers);
        if let (false, Some(directory)) = (report.is_ok(), directory) {
            keep(&history, &report, directory)?;
        }
        Ok(Judgement { requests, hash, report: Some(report), checked_in, history, options })
    }
}

impl Default for Judgement {
    fn default() -> Judgement {
        Judgement {
            requests: (0, 0),
            hash: Err("not compared".into()),
            report: None,
            checked_in: Duration::ZERO,
            history: History::default(),
            options: Options::default(),
        }
    }
}

impl Judgement {
    pub fn is_ok(&self) -> bool {
        self.report.as_ref().is_some_and(Report::is_ok) && self.hash.is_ok()
    }
}

impl fmt::Display for Judgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (completed, pending) = self.requests;
        writeln!(f, "requests: {completed} answered, {pending} unanswered")?;
        if let Some(report) = &self.report {
            write!(f, "{report}")?;
            writeln!(f, "checked in {:.1?}", self.checked_in)?;
        }
        match &self.hash {
            Ok((revision, hash, members)) => {
                writeln!(f, "HashKV: {hash} at revision {revision} on all {members} members")
            }
            Err(error) => writeln!(f, "HashKV: NOT EQUAL: {error}"),
        }
    }
}

/// Writes the report and the full history to `history.txt`.
fn keep(history: &History, report: &Report, directory: &Path) -> Result<()> {
    use std::io::Write;
    let path = directory.join("history.txt");
    let file = std::fs::File::create(&path).context("write the history")?;
    let mut file = std::io::BufWriter::new(file);
    writeln!(file, "{report}")?;
    for violation in report.violations() {
        writeln!(file, "{violation}\n")?;
    }
    let mut operations: Vec<_> = history.operations.iter().enumerate().collect();
    operations.sort_by_key(|(_, operation)| operation.invoked);
    for (index, operation) in operations {
        writeln!(file, "{index}: {operation}")?;
    }
    for record in &history.watches {
        writeln!(file, "{} from {}", record.name, record.start_revision)?;
        for message in &record.messages {
            let at = message.at as f64 / 1e6;
            let kind = message.kind;
            writeln!(file, "  {at:.3} ms, revision {}: {kind:?}", message.revision)?;
            for watched in &message.events {
                writeln!(file, "    {}", watched.event)?;
            }
        }
    }
    for Compaction { invoked, revision } in &history.compactions {
        writeln!(file, "compaction of {revision} requested at {:.3} ms", *invoked as f64 / 1e6)?;
    }
    for lease in &history.leases {
        writeln!(file, "{lease:?}")?;
    }
    file.flush()?;
    println!("history of the violation: {}", path.display());
    Ok(())
}
