//! Members of one release are replaced by those of another, one after the other, as users do it: the
//! process is asked to end, and the other executable starts on the same data with the same flags.
//! Clients read, write, watch and keep leases alive all the while; what they saw is judged.
//!
//! A round replaces all members: a follower; one that was away until the leader, of the release that
//! goes, had to send it a snapshot; at last the leader. Between, a member of the release that goes gets
//! a snapshot from a leader of the one that comes. Rounds go there, back, there again.
//!
//! The way back may end: the newer release has written what the older cannot read. The last steps write
//! such a thing (a large value), see that the older says so and harms nothing, and go back all the same: an
//! empty member of it joins, and a member on its own is restored from a snapshot.

use std::{
    fmt,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

use crate::{
    binary::Binary,
    cluster::{Cluster, Options, READY_LIMIT, until},
    http,
    judgement::{Evidence, Judgement},
    load::{self, Clock, Load},
    process::{command, stdout_of},
};

/// A snapshot every so many entries; so many before it are kept, which a member misses in some seconds.
const SNAPSHOT: (u64, u64) = (300, 1000);
/// How long clients have the cluster to themselves after each step.
const CALM: Duration = Duration::from_secs(2);
/// A write may wait so long while one member of several is replaced: the default election timeout
/// twice, and a busy machine.
const PAUSE_LIMIT: Duration = Duration::from_secs(4);
/// How long the older release may take to say that it cannot read its data.
const REFUSAL_LIMIT: Duration = Duration::from_secs(30);

/// What is replaced by what.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Voters.
    pub members: usize,
    /// What they run first.
    pub from: Binary,
    /// What they run in the end.
    pub to: Binary,
    /// How often all members are replaced: there, back, there. With one there is no way back.
    pub rounds: usize,
    /// What clients do.
    pub load: load::Plan,
    /// Further flags of members.
    pub flags: Vec<String>,
    /// Where logs, data and, after a violation, the history are kept.
    pub directory: Option<PathBuf>,
}

/// What came of it.
#[derive(Debug, Default)]
pub struct Summary {
    /// Members replaced.
    pub replaced: usize,
    /// The longest time without an answered write.
    pub pause: Duration,
    /// What is wrong beside what clients saw.
    pub faults: Vec<String>,
    /// What clients saw, judged.
    pub judgement: Judgement,
}

impl Summary {
    /// Whether nothing was found.
    pub fn is_ok(&self) -> bool {
        self.judgement.is_ok() && self.faults.is_empty()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { replaced, pause, faults, judgement } = self;
        writeln!(
            f,
            "{replaced} members replaced; longest time without an answered write: {pause:.1?}"
        )?;
        write!(f, "{judgement}")?;
        for fault in faults {
            writeln!(f, "- {fault}")?;
        }
        write!(f, "result: {}", if self.is_ok() { "PASSED" } else { "FAILED" })
    }
}

/// Runs a plan from start to judgement; tells each step.
pub fn run(plan: &Plan) -> Result<Summary> {
    let mut options = Options::of(plan.from.clone(), plan.members);
    options.flags = plan.from.short_log_flags(SNAPSHOT.0, SNAPSHOT.1);
    options.flags.extend_from_slice(&plan.flags);
    options.directory.clone_from(&plan.directory);
    let of = plan.clone();
    let (mut summary, evidence) = Cluster::with(options, async move |cluster| {
        let load = Load::start(cluster.servers(), of.load, Clock::start());
        let leader = cluster.wait_leader(READY_LIMIT).await?;
        let mut run = Run { cluster, load, leader, plan: &of, summary: Summary::default() };
        tokio::time::sleep(CALM).await;
        for round in 0..of.rounds {
            if round + 1 == of.rounds {
                // After this one there is no way back.
                run.load.write_large();
            }
            let (from, to) = if round % 2 == 0 { (&of.from, &of.to) } else { (&of.to, &of.from) };
            run.round(round, from, to).await?;
        }
        let Run { cluster, load, mut summary, .. } = run;
        let lost = load.lost_leases();
        if lost > 0 {
            summary.faults.push(format!("{lost} leases ended though a client kept them alive"));
        }
        let evidence = Evidence::collect(cluster, load).await;
        summary.faults.extend(cluster.crashes());
        if of.rounds > 1 && of.rounds % 2 == 1 {
            no_way_back(cluster, &of).await.context("once the way back has ended")?;
        }
        Ok((summary, evidence))
    })?;
    summary.judgement = evidence.judge(plan.directory.as_deref())?;
    Ok(summary)
}

struct Run<'a> {
    cluster: &'a mut Cluster,
    load: Load,
    /// Who leads when a round begins, and is replaced last. Its process has sent no snapshot yet: after
    /// one, members keep more of the log.
    leader: usize,
    plan: &'a Plan,
    summary: Summary,
}

impl Run<'_> {
    /// Replaces all members, which run `from`.
    async fn round(&mut self, number: usize, from: &Binary, to: &Binary) -> Result<()> {
        println!("round {}: {} to {}", number + 1, from.path().display(), to.path().display());
        let mut all = self.cluster.configured();
        if all.len() < 3 {
            for slot in all {
                self.step("a member", slot, to, false).await?;
            }
            return Ok(());
        }
        let leader = self.leader;
        all.retain(|&slot| slot != leader);
        // Another one each time is the last.
        let first = number % all.len();
        all.rotate_left(first);
        let (&behind, followers) = all.split_last().context("a cluster has followers")?;
        for &follower in followers {
            self.step("a follower", follower, to, false).await?;
        }
        self.lead_by(leader).await?;
        self.step("a follower, which got a snapshot", behind, to, true).await?;
        self.lead_by(followers[0]).await?;
        self.step("the leader before, left as it is, which got a snapshot", leader, from, true)
            .await?;
        self.lead_by(leader).await?;
        self.step("the leader", leader, to, false).await
    }

    /// Stops a member in order and starts `binary` on its data; with `late`, after so many writes
    /// that the leader has to send it a snapshot. Then everything has to be as it should.
    async fn step(&mut self, what: &str, slot: usize, binary: &Binary, late: bool) -> Result<()> {
        self.load.pause();
        let (_, unanswered) = self.load.counts();
        let began = Instant::now();
        let log = self.cluster.member(slot).log().len();
        self.cluster.member(slot).terminate().await?;
        if late {
            self.leave_behind().await?;
        }
        self.cluster.member(slot).install(binary);
        self.cluster.member(slot).start()?;
        self.cluster.wait_member(slot, Instant::now() + READY_LIMIT).await?;
        let took = began.elapsed();
        if late {
            let log = self.cluster.member(slot).log().split_off(log);
            ensure!(log.contains("applied snapshot"), "member {slot} got no snapshot");
        }
        check_http(self.cluster, slot).await?;
        tokio::time::sleep(CALM).await;
        self.cluster.wait_equal_at(self.load.newest(), READY_LIMIT).await?;
        let pause = self.load.pause();
        let unanswered = self.load.counts().1 - unanswered;
        println!(
            "  {slot}: {what}: {took:.1?}, {unanswered} writes unanswered, none answered for {pause:.1?}"
        );
        self.summary.replaced += 1;
        self.summary.pause = self.summary.pause.max(pause);
        if self.plan.members > 2 && pause > PAUSE_LIMIT {
            self.summary.faults.push(format!("{what}: no write was answered for {pause:.1?}"));
        }
        self.summary.faults.extend(self.cluster.crashes());
        Ok(())
    }

    /// Waits until the leader has dropped what a member that just ended lacks.
    async fn leave_behind(&mut self) -> Result<()> {
        let goal = applied(self.cluster).await? + SNAPSHOT.0 + SNAPSHOT.1 + 200;
        until(
            async || {
                let applied = applied(self.cluster).await?;
                ensure!(applied > goal, "the log is at {applied}, not at {goal}");
                Ok(())
            },
            READY_LIMIT * 2,
        )
        .await
    }

    async fn lead_by(&mut self, slot: usize) -> Result<()> {
        let lead = async || {
            if self.cluster.leader().await != Some(slot) {
                self.cluster.move_leader(slot).await?;
                ensure!(self.cluster.leader().await == Some(slot), "{slot} does not lead");
            }
            Ok(())
        };
        until(lead, READY_LIMIT).await
    }
}

/// How far the leader has applied the log.
async fn applied(cluster: &Cluster) -> Result<u64> {
    let leader = cluster.wait_leader(READY_LIMIT).await?;
    Ok(cluster.connection(leader).status().await?.raft_applied_index)
}

/// A member has to be healthy and of its release, in a cluster of the lowest. A reversible member holds
/// the cluster at an earlier one.
async fn check_http(cluster: &mut Cluster, slot: usize) -> Result<()> {
    let address = cluster.network.client_endpoint(slot);
    let version = cluster.member(slot).binary.version().to_owned();
    let mut lowest = version.clone();
    for other in cluster.configured() {
        lowest = lowest.min(cluster.member(other).binary.version().to_owned());
    }
    let minor = lowest.rsplit_once('.').map_or("", |(minor, _)| minor);
    let is_held = cluster.member(slot).data_dir().join("member/snap/oxetcd.reversible").exists();
    let minor = if is_held { "3.".to_owned() } else { format!("{minor}.0") };
    let wanted = [
        ("/health", r#""health":"true""#.to_owned()),
        ("/version", format!(r#""etcdserver":"{version}","etcdcluster":"{minor}"#)),
    ];
    for (path, wanted) in wanted {
        let asked = async || {
            let http::Answer { status, body, .. } =
                http::ask(&address, &format!("GET {path}"), &[], "").await?;
            ensure!(status == 200 && body.contains(&wanted), "{path} of {slot}: {status} {body}");
            Ok(())
        };
        until(asked, READY_LIMIT).await?;
    }
    Ok(())
}

/// All members run the newer release, and one writes what the older one may not be able to read.
async fn no_way_back(cluster: &mut Cluster, plan: &Plan) -> Result<()> {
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
    match cluster.member(slot).wait_end(REFUSAL_LIMIT).await {
        Err(_) => println!("  {slot}: the older release reads what the newer one wrote"),
        Ok(code) => {
            let told = cluster.member(slot).log().split_off(log);
            let reason = told.lines().find(|line| line.contains(" has format "));
            let reason = reason.with_context(|| format!("no reason was told:\n{told}"))?;
            ensure!(code.is_some_and(|code| code != 0), "ended with {code:?}");
            println!("  {slot}: the older release refuses the store: {reason}");
            // Two members cannot spare one.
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
    cluster.member(slot).start()?;
    cluster.wait_member(slot, Instant::now() + READY_LIMIT).await?;
    let equal = cluster.wait_equal(READY_LIMIT).await?;
    ensure!(equal == before, "{before:?} before, {equal:?} after");
    let read = cluster.connection(slot).get("large", true).await?;
    ensure!(read.is_some_and(|read| read == value), "the large value is another one");
    println!("  {slot}: the newer release has everything");
    Ok(())
}

/// Starts a member on its own, of the older release, on what a snapshot has.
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
    member.start()?;
    cluster.wait_member(slot, Instant::now() + READY_LIMIT).await?;
    println!("  {slot}: the older release starts from a snapshot");
    Ok(())
}

/// An empty member of the older release takes the place of one that cannot read its data.
async fn join_empty(cluster: &mut Cluster, slot: usize) -> Result<()> {
    until(async || cluster.remove(slot).await, READY_LIMIT).await?;
    cluster.member(slot).replace()?;
    until(async || cluster.add(slot, false).await, READY_LIMIT).await?;
    cluster.member(slot).start()?;
    cluster.wait_member(slot, Instant::now() + READY_LIMIT).await?;
    println!("  {slot}: an empty member of the older release takes its place");
    Ok(())
}

/// Runs a command-line tool of a release on a file.
pub(crate) fn tool(of: &Binary, arguments: &[&str], file: &Path) -> Result<()> {
    // The name decides what the executable is; by its own it is what the first argument says.
    stdout_of(command(of.path()).arg0("oxetcd").args(arguments).arg(file)).map(drop)
}
