//! Rolling upgrades and downgrades. One member at a time is stopped gracefully, and the other
//! executable starts on the same data with the same flags. Clients read, write, watch and keep
//! leases alive throughout, and their history is checked.
//!
//! A round replaces all members: first a follower, then a follower that was down until the leader
//! had to send it a snapshot, and finally the leader. Before that last step, a member of the old
//! release gets a snapshot from a leader of the new one. Rounds alternate between upgrading and
//! downgrading. 0.1.0 does not know a backend at `member/snap/db`, so that is exported for a
//! downgrade, as the manual says.
//!
//! The last steps skip the export, and check that the older release either reads the data or
//! refuses it without modifying it. They then downgrade anyway: an empty member joins, or a single
//! member is restored from a snapshot.

mod faults;
mod healing;

use std::{
    fmt,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

pub use self::healing::Healing;
use crate::{
    binary::Binary,
    chaos::{self, nemesis::Nemesis},
    cluster::{Cluster, Options, READY_LIMIT, until},
    corruption::is_backend,
    http,
    judgement::{Evidence, Judgement},
    load::{self, Clock, Load},
    process::{command, stdout_of},
};

/// The values of `--snapshot-count` and `--snapshot-catchup-entries`. A stopped member misses that
/// many entries within seconds.
const SNAPSHOT: (u64, u64) = (300, 1000);
/// The pause after each step, during which only the clients are active.
const STEP_PAUSE: Duration = Duration::from_secs(2);
/// The longest acceptable gap between writes while one of several members is replaced: two default
/// election timeouts, plus a margin for a busy machine.
const PAUSE_LIMIT: Duration = Duration::from_secs(4);
/// How long the older release may take to refuse data that it cannot read.
const REFUSAL_LIMIT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub struct Plan {
    pub members: usize,
    /// The executable that the members run at first.
    pub from: Binary,
    /// The executable that they are upgraded to.
    pub to: Binary,
    /// How often all members are replaced, alternating between the two executables. 1 only
    /// upgrades.
    pub rounds: usize,
    /// Injects faults while the releases are mixed.
    pub faults: bool,
    /// Makes members heal in this way while the releases are mixed.
    pub healing: Option<Healing>,
    pub load: load::Plan,
    pub flags: Vec<String>,
    /// The directory for logs, data and, after a violation, the history.
    pub directory: Option<PathBuf>,
}

#[derive(Debug, Default)]
pub struct Summary {
    pub replaced: usize,
    /// The longest time without an acknowledged write during a replacement.
    pub pause: Duration,
    /// The problems that were found outside the history.
    pub faults: Vec<String>,
    pub judgement: Judgement,
}

impl Summary {
    pub fn is_ok(&self) -> bool {
        self.judgement.is_ok() && self.faults.is_empty()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { replaced, pause, faults, judgement } = self;
        writeln!(
            f,
            "{replaced} members replaced; longest time without an answered write during a replacement: {pause:.1?}"
        )?;
        write!(f, "{judgement}")?;
        for fault in faults {
            writeln!(f, "- {fault}")?;
        }
        write!(f, "result: {}", if self.is_ok() { "PASSED" } else { "FAILED" })
    }
}

/// Runs the rounds, prints each step, and checks the history.
pub fn run(plan: &Plan) -> Result<Summary> {
    ensure!(!plan.faults || plan.members > 2, "faults need at least three members");
    ensure!(plan.healing.is_none() || plan.members > 2, "healing needs at least three members");
    ensure!(plan.healing.is_none() || plan.rounds == 1, "a healing member cannot be exported");
    let mut options = Options::of(plan.from.clone(), plan.members);
    options.wired = plan.faults;
    options.volatile = plan.faults;
    options.seed = plan.load.seed;
    options.flags = plan.from.short_log_flags(SNAPSHOT.0, SNAPSHOT.1);
    options.flags.extend_from_slice(&plan.flags);
    options.flags.extend(plan.healing.map(|healing| healing.flag().to_owned()));
    options.directory.clone_from(&plan.directory);
    let of = plan.clone();
    let (mut summary, evidence) = Cluster::with(options, async move |cluster| {
        let load = Load::start(cluster.servers(), of.load, Clock::start());
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let chaos = chaos::Plan { seed: of.load.seed, verbose: true, ..chaos::Plan::default() };
        let mut nemesis = Nemesis::new(&chaos, load.clock());
        let mut run = Run { cluster, load, leader, plan: &of, summary: Summary::default() };
        tokio::time::sleep(STEP_PAUSE).await;
        run.load.write_large();
        for round in 0..of.rounds {
            let (from, to) = if round % 2 == 0 { (&of.from, &of.to) } else { (&of.to, &of.from) };
            println!("round {}: {} to {}", round + 1, from.path.display(), to.path.display());
            if of.faults {
                run.round_with(&mut nemesis, to).await?;
            } else if let Some(healing) = of.healing {
                run.round_with_healing(healing, from, to).await?;
            } else {
                run.round(round, from, to).await?;
            }
        }
        if of.faults {
            println!("faults that struck: {:?}", nemesis.summary.faults);
            println!("faults that had nothing to strike: {:?}", nemesis.summary.missed);
        }

        let Run { cluster, load, mut summary, .. } = run;
        let lost = load.lost_leases();
        if lost > 0 {
            summary.faults.push(format!("{lost} leases ended though a client kept them alive"));
        }
        let evidence = Evidence::collect(cluster, load).await;
        summary.faults.extend(cluster.crashes());
        if of.rounds > 1 && of.rounds % 2 == 1 {
            downgrade_without_export(cluster, &of).await.context("without an export")?;
        }
        Ok((summary, evidence))
    })?;
    summary.judgement = evidence.judge(plan.directory.as_deref())?;
    Ok(summary)
}

struct Run<'a> {
    cluster: &'a mut Cluster,
    load: Load,
    /// The leader at the start of each round, which is replaced last. Its process has not sent a
    /// snapshot yet, which would make it retain more of the Raft log.
    leader: usize,
    plan: &'a Plan,
    summary: Summary,
}

impl Run<'_> {
    /// Replaces all members, which currently run `from`, by `to`.
    async fn round(&mut self, number: usize, from: &Binary, to: &Binary) -> Result<()> {
        let mut all = self.cluster.configured();
        if all.len() < 3 {
            for slot in all {
                self.step("a member", slot, to, false).await?;
            }
            return Ok(());
        }
        let leader = self.leader;
        all.retain(|&slot| slot != leader);
        // A different follower gets the snapshot in each round.
        let first = number % all.len();
        all.rotate_left(first);
        let (&behind, followers) = all.split_last().context("a cluster has followers")?;
        for &follower in followers {
            self.step("a follower", follower, to, false).await?;
        }
        self.cluster.make_leader(leader, READY_LIMIT).await?;
        self.step("a follower, which got a snapshot", behind, to, true).await?;
        self.cluster.make_leader(followers[0], READY_LIMIT).await?;
        self.step("the leader before, left as it is, which got a snapshot", leader, from, true)
            .await?;
        self.cluster.make_leader(leader, READY_LIMIT).await?;
        self.step("the leader", leader, to, false).await
    }

    /// Stops a member gracefully, starts `binary` on its data, and checks the cluster. With `late`,
    /// the member stays down until the leader has to send it a snapshot.
    async fn step(&mut self, what: &str, slot: usize, binary: &Binary, late: bool) -> Result<()> {
        self.load.pause();
        let (_, pending) = self.load.counts();
        let began = Instant::now();
        let log = self.cluster.member(slot).log().len();
        self.cluster.member(slot).terminate().await?;
        if late {
            self.leave_behind().await?;
        }
        let data_dir = self.cluster.member(slot).data_dir();
        if binary.path == self.plan.from.path && is_backend(&data_dir.join("member/snap/db"))? {
            tool(&self.plan.to, &["utl", "export", "--data-dir"], &data_dir)?;
        }
        self.cluster.member(slot).install(binary);
        self.cluster.start(slot).await?;
        let took = began.elapsed();
        if late {
            let log = self.cluster.member(slot).log().split_off(log);
            ensure!(log.contains("applied snapshot"), "member {slot} got no snapshot");
        }
        check_http(self.cluster, slot).await?;
        tokio::time::sleep(STEP_PAUSE).await;
        self.cluster.wait_equal_at(self.load.newest(), READY_LIMIT).await?;
        let pause = self.load.pause();
        let pending = self.load.counts().1 - pending;
        println!(
            "  {slot}: {what}: {took:.1?}, {pending} writes unanswered, none answered for {pause:.1?}"
        );
        self.summary.replaced += 1;
        self.summary.pause = self.summary.pause.max(pause);
        if self.plan.members > 2 && !self.plan.faults && pause > PAUSE_LIMIT {
            self.summary.faults.push(format!("{what}: no write was answered for {pause:.1?}"));
        }
        self.summary.faults.extend(self.cluster.crashes());
        Ok(())
    }

    /// Waits until the leader has discarded the entries that a member which just stopped would
    /// need.
    async fn leave_behind(&mut self) -> Result<()> {
        let goal = applied(self.cluster).await? + SNAPSHOT.0 + SNAPSHOT.1 + 200;
        let has_passed = async || {
            let applied = applied(self.cluster).await?;
            ensure!(applied > goal, "the log is at {applied}, not at {goal}");
            Ok(())
        };
        until(has_passed, READY_LIMIT * 2).await
    }
}

/// Returns the leader's applied index.
async fn applied(cluster: &Cluster) -> Result<u64> {
    let leader = cluster.wait_leader(READY_LIMIT).await?;
    Ok(cluster.connection(leader).status().await?.raft_applied_index)
}

/// Checks that a member is healthy, reports its own version, and reports the lowest member version
/// as the cluster version. A reversible member holds the cluster at an earlier version.
async fn check_http(cluster: &mut Cluster, slot: usize) -> Result<()> {
    let address = cluster.network.client_endpoint(slot);
    let version = cluster.member(slot).binary.version.clone();
    let mut lowest = version.clone();
    for other in cluster.configured() {
        lowest = lowest.min(cluster.member(other).binary.version.clone());
    }
    let minor = lowest.rsplit_once('.').map_or("", |(minor, _)| minor);
    let is_held = cluster.member(slot).data_dir().join("member/snap/oxetcd.reversible").exists();
    let minor = if is_held { "3.".to_owned() } else { format!("{minor}.0") };
    let wanted = [
        ("/health", r#""health":"true""#.to_owned()),
        ("/version", format!(r#""etcdserver":"{version}","etcdcluster":"{minor}"#)),
    ];
    for (path, wanted) in wanted {
        let check = async || {
            let http::Response { status, body, .. } =
                http::ask(&address, &format!("GET {path}"), &[], "").await?;
            ensure!(status == 200 && body.contains(&wanted), "{path} of {slot}: {status} {body}");
            Ok(())
        };
        until(check, READY_LIMIT).await?;
    }
    Ok(())
}

/// Writes a large value, and tests a downgrade of one member without an export.
async fn downgrade_without_export(cluster: &mut Cluster, plan: &Plan) -> Result<()> {
    let value = "large ".repeat(5000);
    cluster.connection(0).put("large", &value).await?;
    let before = cluster.wait_equal(READY_LIMIT).await?;
    let leader = cluster.wait_leader(READY_LIMIT).await?;
    let slot = cluster.running().into_iter().find(|&slot| slot != leader).unwrap_or(leader);
    let snapshot = cluster.directory.join("snapshot.db");
    let member = cluster.member(slot);
    tool(&plan.to, &["ctl", "--endpoints", member.client_url(), "snapshot", "save"], &snapshot)?;
    cluster.member(slot).terminate().await?;
    cluster.member(slot).install(&plan.from);
    let log = cluster.member(slot).log().len();
    cluster.member(slot).start()?;
    match cluster.member(slot).wait_exit(REFUSAL_LIMIT).await {
        Err(_) => println!("  {slot}: the older release reads what the newer one wrote"),
        Ok(code) => {
            let log_tail = cluster.member(slot).log().split_off(log);
            let refusals = [" has format ", "which is unchanged"];
            let reason = log_tail.lines().find(|line| refusals.iter().any(|it| line.contains(it)));
            let reason = reason.with_context(|| format!("no reason was told:\n{log_tail}"))?;
            ensure!(code.is_some_and(|code| code != 0), "ended with {code:?}");
            println!("  {slot}: the older release refuses the store: {reason}");
            // A cluster of two has no quorum to replace a member.
            if plan.members != 2 {
                match plan.members {
                    1 => restore(cluster, slot, &plan.from, &snapshot).await?,
                    _ => join_empty(cluster, slot).await?,
                }
                let equal = cluster.wait_equal(READY_LIMIT).await?;
                ensure!(equal == before, "{before:?} before, {equal:?} after");
            }
        }
    }
    if cluster.member(slot).is_running() {
        cluster.member(slot).terminate().await?;
    }
    cluster.member(slot).install(&plan.to);
    cluster.start(slot).await?;
    let equal = cluster.wait_equal(READY_LIMIT).await?;
    ensure!(equal == before, "{before:?} before, {equal:?} after");
    let read = cluster.connection(slot).get("large", true).await?;
    ensure!(read.is_some_and(|read| read == value), "the large value is another one");
    println!("  {slot}: the newer release has everything");
    Ok(())
}

/// Restores a single member from a snapshot with the older release, and starts it.
async fn restore(cluster: &mut Cluster, slot: usize, of: &Binary, snapshot: &Path) -> Result<()> {
    let member = cluster.member(slot);
    member.replace()?;
    member.join_as(&member.initial_entry(), "new");
    let flags = [
        format!("--name={}", member.name()),
        format!("--initial-cluster={}", member.initial_entry()),
        format!("--initial-advertise-peer-urls={}", member.peer_url()),
        format!("--data-dir={}", member.data_dir().display()),
    ];
    let mut arguments = vec!["utl", "snapshot", "restore"];
    arguments.extend(flags.iter().map(String::as_str));
    tool(of, &arguments, snapshot)?;
    cluster.start(slot).await?;
    println!("  {slot}: the older release starts from a snapshot");
    Ok(())
}

/// Replaces a member that cannot read its data by an empty member of the older release.
async fn join_empty(cluster: &mut Cluster, slot: usize) -> Result<()> {
    until(async || cluster.remove(slot).await, READY_LIMIT).await?;
    cluster.member(slot).replace()?;
    until(async || cluster.add(slot, false).await, READY_LIMIT).await?;
    cluster.start(slot).await?;
    println!("  {slot}: an empty member of the older release takes its place");
    Ok(())
}

/// Runs a tool of the binary `of`, with `file` as its last argument.
pub(crate) fn tool(of: &Binary, arguments: &[&str], file: &Path) -> Result<()> {
    // The first argument selects the tool only if the program name does not.
    stdout_of(command(&of.path).arg0("oxetcd").args(arguments).arg(file)).map(drop)
}
