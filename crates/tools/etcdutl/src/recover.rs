//! `etcdutl recover`: collects, plans, checks, asks, applies and verifies
//! (`docs/operate/recovery.md`).
//!
//! Other members are only read. The survivor's data dir has to be on this machine: a stopped
//! member's is changed here, and a running member finds a recovery request in it.

mod collect;
mod compare;
mod proposal;
mod report;
mod start;

use std::{
    collections::BTreeSet,
    io::Write,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use api::ids::{ClusterId, MemberId};
use datadir::{DataDir, DroppedRows, Fence, RecoveryFailure, Repair};
use go_flags::progress::Step;
use repair::{
    reports::{Activity, MemberReport},
    rules::plan::{self, Order, PlanOptions, Refusal},
};

use self::{
    collect::{Found, Unclear},
    proposal::Proposal,
};
use crate::{
    certificates::Certificates,
    member_dir::MemberDir,
    open::Timeout,
    peer_query::{PeerQuery, Reply},
};

/// The time for a running survivor to serve once its data dir is ready: a start with 8 GB on a slow
/// disk.
const VERIFY_LIMIT: Duration = Duration::from_secs(120);
/// The pause between two checks of a running survivor.
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Recover {
    pub(crate) dirs: Vec<DataDir>,
    /// Peer URLs to query in addition to those that the data dirs know.
    pub(crate) peers: Vec<String>,
    /// Accepts a data dir that is marked as superseded, if the cluster that replaced it does not
    /// respond.
    pub(crate) force: bool,
    /// A recovered cluster that is to be replaced, even if it responds.
    pub(crate) overrule: Option<ClusterId>,
    pub(crate) timeout: Timeout,
    pub(crate) certificates: Certificates,
    /// The name or ID of the survivor; empty for the best one.
    pub(crate) from: String,
    /// `None` leaves the decision to the plan.
    pub(crate) bump_revision: Option<u32>,
    pub(crate) drop_corrupt_rows: bool,
    /// Treats members that accept connections without reporting their Raft state as down.
    pub(crate) assume_down: bool,
    pub(crate) dry_run: bool,
    pub(crate) yes: bool,
}

impl Recover {
    /// Returns the command line that runs `words` on a member, with the certificates that were
    /// specified.
    fn command(&self, dir: &DataDir, words: &str) -> String {
        dir.command(words) + &self.certificates.flags()
    }
}

/// Runs the command, and returns the end of its output.
pub(crate) fn recover(config: &Recover) -> Result<String> {
    let peers = PeerQuery::new(&config.certificates, config.dirs.first())?;
    let found = collect::collect(config, &peers)?;
    print!("{}", report::table(&found));
    for dir in &config.dirs {
        crate::open::warn_of_torn_tail(dir.wal());
    }

    if let Some(done) = nothing_to_do(&found, config) {
        let current = found.states.iter().max_by_key(|one| one.applied);
        let fence = Fence::of(current.expect("a member was found"));
        return Ok(done + &fence_all(&found.superseded, &fence, config)?);
    }

    let salt = crate::backup::random_id().map_err(|failure| anyhow!(failure.to_string()))?;
    let mut proposal = Proposal::new(&found, config, salt)?;
    print!("{}", report::plan(&found, &proposal));

    let id = proposal.plan.order.survivor.id;
    let name = proposal.plan.order.survivor.label();
    let survivor = found.state_of(id).expect("the survivor was found");
    let dir = found.dirs.get(&id);
    if let Some(dir) = dir {
        preflight(dir, survivor)?;
    }
    if config.dry_run {
        return Ok("Dry run: nothing was changed.\n".to_owned());
    }

    check_responses(&found, config)?;
    let dir = dir.with_context(|| {
        format!(
            "the data directory of {name} was not specified: run this command on that member's \
             machine, or choose another member with --from"
        )
    })?;
    if !config.yes {
        confirm()?;
        proposal = plan_again(config, &peers, &found, &proposal, salt)?;
    }

    carry_out(dir, &proposal, &found, &peers, config)
}

fn preflight(dir: &DataDir, survivor: &MemberReport) -> Result<()> {
    // A running member does the work itself, without root's permissions.
    let checked = if !survivor.is_running() {
        let _owner = dir.act_as_owner()?;
        dir.preflight(Repair::Recover)
    } else {
        dir.preflight_as_member(Repair::Recover)
    };
    checked.context("nothing was changed")
}

/// Plans from new reports, because the prompt may have been open for a long time. Fails unless the
/// operator's consent covers the result.
fn plan_again(
    config: &Recover,
    peers: &PeerQuery,
    found: &Found,
    confirmed: &Proposal,
    salt: u64,
) -> Result<Proposal> {
    let again = collect::collect(config, peers)?;
    check_responses(&again, config)?;
    let current = Proposal::new(&again, config, salt)?;
    ensure!(
        current.is_covered_by(confirmed),
        "the state of {} has changed since the plan was shown, and nothing was changed: run \
         this command again (if a supervisor keeps restarting a member, stop it first)",
        changed_members(found, &again)
    );
    Ok(current)
}

/// Recovers the survivor in `dir`, and fences the other data dirs. Returns the end of the output.
fn carry_out(
    dir: &DataDir,
    proposal: &Proposal,
    found: &Found,
    peers: &PeerQuery,
    config: &Recover,
) -> Result<String> {
    let id = proposal.plan.order.survivor.id;
    let name = proposal.plan.order.survivor.label();
    let (new, aside) = apply(dir, &proposal.order(), found, peers, config)?;

    let dropped = dir.read::<DroppedRows>().ok().flatten().unwrap_or_default();
    print!("{}", report::done(&name, dir, &new, &aside, &dropped.0));
    if let Some(overruled) = proposal.plan.order.overrule {
        print!("{}", report::after_overrule(dir, overruled));
    }
    if proposal.backup.has_more() {
        println!(
            "The backup has writes that the recovered cluster lacks. It keeps them, and reports a \
             conflict until you give them up with `etcdctl backup now --accept-timeline`."
        );
    }

    let others = found.dirs.iter().filter(|(other, _)| **other != id);
    let others = others.filter_map(|(id, dir)| Some((dir.clone(), found.state_of(*id)?.clone())));
    let fenced = fence_all(&others.collect::<Vec<_>>(), &Fence::of(&new), config)?;

    // A member that ignores `start_revision` may have started after its data dir was read.
    if let Some(start) = proposal.start.revision.filter(|start| new.revision < *start) {
        bail!(
            "{name} was recovered at revision {} instead of {start}, so revisions may repeat: stop \
             it, and restore its backend with etcdutl snapshot restore, --mark-compacted and \
             --bump-revision={}",
            new.revision,
            start - new.revision
        );
    }
    Ok(fenced)
}

/// Names the members whose state differs between two surveys.
fn changed_members(before: &Found, after: &Found) -> String {
    let state =
        |found: &Found, id: MemberId| found.state_of(id).map(|one| (one.activity, one.applied));
    let ids: BTreeSet<MemberId> =
        before.states.iter().chain(&after.states).map(|one| one.member).collect();
    let changed = ids.into_iter().filter(|id| state(before, *id) != state(after, *id));
    let names: Vec<String> = changed.map(|id| before.label(id)).collect();
    if names.is_empty() { "the members or the backup".to_owned() } else { names.join(", ") }
}

/// Returns a message if the cluster has quorum, or is one intact member that only has to be
/// started.
fn nothing_to_do(found: &Found, config: &Recover) -> Option<String> {
    let cluster = found.cluster();
    // A voter that has not learned of the others' removal still needs their votes.
    let members = plan::members(&found.states);
    let mut voters =
        members.iter().filter(|it| !it.is_learner).filter_map(|it| found.state_of(it.id));
    let is_alone = voters.all(|one| one.voters().count() <= 1);
    match plan::plan(&found.states, PlanOptions::default(), 0) {
        Err(Refusal::HasQuorum) => {
            Some(format!("Cluster {cluster} has quorum: nothing to recover.\n"))
        }
        Err(Refusal::QuorumFound { voters: 1, .. }) if is_alone && config.overrule.is_none() => {
            Some(format!(
                "The only voter of cluster {cluster} has intact data: nothing to recover. Start it \
                 if it is stopped.\n"
            ))
        }
        _ => None,
    }
}

/// Refuses while a member that might be part of a quorum has not reported its Raft state.
fn check_responses(found: &Found, config: &Recover) -> Result<()> {
    let Some((url, why)) = found.unclear.first() else { return Ok(()) };
    let certificates = match url.starts_with("https") && *why != Unclear::Stalled {
        true => "specify the peer certificates (--cacert, --cert, --key), ",
        false => "",
    };
    ensure!(
        config.assume_down || config.force,
        "the member at {url} did not report its Raft state, so the cluster may still have quorum \
         ({why}): {certificates}stop that member, or add --assume-down"
    );
    Ok(())
}

/// Marks the data dirs of members that are not part of the recovered cluster, and returns
/// instructions for rejoining it.
fn fence_all(old: &[(DataDir, MemberReport)], fence: &Fence, config: &Recover) -> Result<String> {
    let mut text = String::new();
    for (dir, own) in old {
        let member = MemberDir::hold(dir, config.timeout)?;
        let root = dir.root().display();
        // A member with --self-heal may have rejoined since its data dir was read.
        if member.ids()?.cluster != own.cluster {
            continue;
        }
        if !config.dry_run {
            dir.write(fence).and_then(|()| dir.drop_outdated_database()).with_context(|| {
                format!("the cluster was recovered, but {root} could not be marked as superseded")
            })?;
            text += &format!("Marked {root} as superseded by cluster {}.\n", fence.by);
        }
        text += &report::rejoining(config, dir, own, fence);
    }
    Ok(text)
}

fn confirm() -> Result<()> {
    print!("Type \"yes\" to continue: ");
    std::io::stdout().flush()?;
    let mut reply = String::new();
    std::io::stdin().read_line(&mut reply)?;
    ensure!(
        reply.trim() == "yes",
        "the recovery was not confirmed, and nothing was changed; use --yes to skip the prompt"
    );
    Ok(())
}

/// Returns the Raft state of the new member, and where the old data is.
fn apply(
    dir: &DataDir,
    order: &Order,
    found: &Found,
    peers: &PeerQuery,
    config: &Recover,
) -> Result<(MemberReport, String)> {
    let member = MemberDir::hold(dir, config.timeout)?;
    if !matches!(member.held.lock_backend(), Err(backend::Error::Locked(_))) {
        dir.remove::<Order>()?;
        let step = Step::begin("Copying and verifying the backend");
        let recovered = member.held.recover(order)?;
        drop(step);
        let replies = peers.ask(&found.urls_of_others(&order.survivor));
        let reports: Vec<MemberReport> =
            replies.into_iter().filter_map(Reply::into_state).collect();
        plan::recheck(order, &reports).context("nothing was changed")?;
        return recovered.commit();
    }

    // The survivor is running, and carries out the order itself.
    dir.remove::<RecoveryFailure>()?;
    dir.write(order)?;
    drop(member);
    println!("Waiting for member {} to restart and copy its backend.", order.survivor.id);
    let new = verify(dir, order, found.urls_of(&order.survivor), peers, config);
    // Remove a request that was not picked up, so that a later start does not act on it.
    let _owner = dir.act_as_owner()?;
    dir.remove::<Order>()?;

    let mut aside =
        format!("the highest-numbered {}/member.before-recovery*", dir.root().display());
    if !dir.wal().starts_with(dir.root().join("member")) {
        aside += &format!(" and {}.before-recovery*", dir.wal().display());
    }
    Ok((new?, aside))
}

/// Waits until the survivor at `urls` has committed an entry as the new cluster.
fn verify(
    dir: &DataDir,
    order: &Order,
    urls: &[String],
    peers: &PeerQuery,
    config: &Recover,
) -> Result<MemberReport> {
    let step = Step::begin("The member is copying and verifying its backend");
    let began = Instant::now();
    while dir.path_of::<Order>().exists() {
        ensure!(
            began.elapsed() < plan::ORDER_VALID,
            "the running member did not pick up the recovery request: stop it, and run `{}` again",
            config.command(dir, "recover")
        );
        std::thread::sleep(PAUSE);
    }

    // The member holds the data dir while it works.
    let owner = dir.act_as_owner()?;
    drop((dir.hold()?, step));
    if let Some(RecoveryFailure(why)) = dir.read()? {
        bail!("{why}; the member's data was not changed");
    }
    ensure!(
        wal::Wal::owner(&vfs::os::OsFs, dir.wal())?.cluster_id == order.new_cluster.0,
        "the member did not perform the recovery, and its data was not changed: see its server \
         log for the cause"
    );
    drop(owner);

    await_service(dir, order, urls, peers)
}

fn await_service(
    dir: &DataDir,
    order: &Order,
    urls: &[String],
    peers: &PeerQuery,
) -> Result<MemberReport> {
    let _step = Step::begin("Waiting for the member to serve requests");
    let began = Instant::now();
    while began.elapsed() < VERIFY_LIMIT {
        let reports = peers.ask(urls).into_iter().filter_map(Reply::into_state);
        for new in reports.filter(|new| new.cluster == order.new_cluster) {
            if new.has_quorum() {
                return Ok(new);
            }
            ensure!(
                new.activity != Activity::Waiting || new.waiting_for.is_empty(),
                "the data directory was recovered, but the member is waiting: {}",
                new.waiting_for
            );
        }
        if let Some(Fence { by, .. }) = dir.read()? {
            bail!(
                "another member has recovered the cluster first, as cluster {}: to join it, stop \
                 this member and run `{}`",
                by,
                dir.command("rebuild --replace")
            );
        }
        std::thread::sleep(PAUSE);
    }

    bail!(
        "the data directory was recovered, but the member is not serving requests after {} seconds: \
         it may still be starting, so see its server log before you run this command again",
        VERIFY_LIMIT.as_secs()
    )
}
