//! `etcdutl recover`: collects, plans, asks, applies and verifies (`docs/operate/recovery.md`).
//!
//! Other members are only read. The survivor's data dir has to be on this machine: a stopped member's is
//! changed here, and a running member finds an order in it.

mod ask;
mod collect;
mod tell;

use std::{
    io::Write,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use api::ids::{ClusterId, MemberId};
use datadir::{DataDir, Failure, Superseded};
use repair::{
    plan::{self, Order, Refusal, Wishes},
    standing::{Standing, State},
};

use self::{
    ask::{Asker, Reply},
    collect::Found,
};

/// The time for a running survivor to serve once its data dir is ready: a start with 8 GB on a slow disk.
const VERIFY_LIMIT: Duration = Duration::from_secs(120);
/// The pause between two looks at it.
const PAUSE: Duration = Duration::from_millis(100);

/// The flags of the command.
pub(crate) struct Recover {
    pub(crate) dirs: Vec<DataDir>,
    /// Peer URLs to ask beside those that the data dirs know.
    pub(crate) peers: Vec<String>,
    pub(crate) tls: tls::ClientOptions,
    /// The name or id of the survivor; empty for the best.
    pub(crate) from: String,
    pub(crate) wishes: Wishes,
    pub(crate) dry_run: bool,
    pub(crate) yes: bool,
}

/// Runs the command; returns its last words.
pub(crate) fn recover(config: &Recover) -> Result<String> {
    let asker = Asker::new(config.tls.clone())?;
    let found = collect::collect(config, &asker)?;
    print!("{}", tell::table(&found));
    if let Some(done) = nothing_to_do(&found) {
        if !config.dry_run {
            mark(found.superseded.iter(), found.cluster())?;
        }
        return Ok(done);
    }
    let wishes = Wishes { from: found.named(&config.from)?, ..config.wishes };
    let salt =
        crate::backup::random_id().map_err(|failure| anyhow::anyhow!(failure.to_string()))?;
    let plan = plan::plan(&found.standings, wishes, salt)?;
    print!("{}", tell::plan(&found, &plan));
    if config.dry_run {
        return Ok("Dry run: nothing was changed.\n".to_owned());
    }
    ensure!(
        found.unclear.is_empty() || wishes.force,
        "a running member did not report its Raft state, so the cluster may still have quorum: \
         specify the peer certificates (--cacert, --cert, --key), stop that member, or use \
         --force"
    );
    let (order, name) = (&plan.order, plan.order.survivor.label());
    let dir = found.dirs.get(&order.survivor.id).with_context(|| {
        format!(
            "the data directory of {name} was not specified: run this command on that member's \
             machine, or choose another member with --from"
        )
    })?;
    if !config.yes {
        confirm()?;
        // The question may have stood for long.
        let again = collect::collect(config, &asker)?;
        ensure!(
            again.unclear.is_empty() || wishes.force,
            "a member has become reachable since the plan was shown: run this command again"
        );
        let again = plan::plan(&again.standings, wishes, salt)?;
        ensure!(
            again == plan,
            "the state of the members has changed since the plan was shown: run this command \
             again"
        );
    }
    let (new, aside) = apply(dir, order, &asker)?;
    let others = found.dirs.iter().filter(|(id, _)| **id != order.survivor.id);
    mark(others.map(|(_, dir)| dir), new.cluster)?;
    Ok(tell::done(&name, &new, &aside))
}

/// Says so if the cluster serves, or is one sound member that only has to be started.
fn nothing_to_do(found: &Found) -> Option<String> {
    let cluster = ClusterId(found.cluster());
    match plan::plan(&found.standings, Wishes::default(), 0) {
        Err(Refusal::HasQuorum) => {
            Some(format!("Cluster {cluster} has quorum: nothing to recover.\n"))
        }
        Err(Refusal::QuorumFound { voters: 1, .. }) => Some(format!(
            "The only voter of cluster {cluster} has intact data: nothing to recover. Start it \
             if it is stopped.\n"
        )),
        _ => None,
    }
}

fn mark<'a>(mut dirs: impl Iterator<Item = &'a DataDir>, by: u64) -> Result<()> {
    let marked = dirs.try_for_each(|dir| dir.write(&Superseded { by, ..Superseded::default() }));
    marked.context(
        "the cluster was recovered, but an old member's data directory could not be marked as \
         superseded",
    )
}

fn confirm() -> Result<()> {
    print!("Type \"yes\" to continue: ");
    std::io::stdout().flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    ensure!(
        answer.trim() == "yes",
        "the recovery was not confirmed, and nothing was changed; use --yes to skip the prompt"
    );
    Ok(())
}

/// Returns the standing of the new member, and where the old data is.
fn apply(dir: &DataDir, order: &Order, asker: &Asker) -> Result<(Standing, String)> {
    let held = dir.hold()?;
    if !matches!(held.lock_store(), Err(backend::Error::Locked(_))) {
        dir.remove::<Order>()?;
        return held.recover(order);
    }
    dir.remove::<Failure>()?;
    dir.write(order)?;
    drop(held);
    println!("Waiting for member {} to restart and copy its backend.", MemberId(order.survivor.id));
    let new = verify(dir, order, asker);
    // An order that was not taken must not surprise a later start.
    dir.remove::<Order>()?;
    Ok((new?, format!("{}/member.before-recovery*", dir.root().display())))
}

/// Waits until the survivor has committed an entry as the new cluster.
fn verify(dir: &DataDir, order: &Order, asker: &Asker) -> Result<Standing> {
    let began = Instant::now();
    while dir.path_of::<Order>().exists() {
        ensure!(
            began.elapsed() < plan::ORDER_VALID,
            "the running member did not pick up the recovery request: stop it, and run this \
             command again"
        );
        std::thread::sleep(PAUSE);
    }
    // The member holds the data dir while it works.
    drop(dir.hold()?);
    if let Some(Failure(why)) = dir.read()? {
        bail!("{why}; the member's data was not changed");
    }
    let is_done = collect::owner(dir)?.cluster_id == order.new_cluster;
    ensure!(
        is_done,
        "the member did not perform the recovery, and its data was not changed: see its server \
         log for the cause"
    );
    let began = Instant::now();
    while began.elapsed() < VERIFY_LIMIT {
        for reply in asker.ask(&order.survivor.urls) {
            if let Reply::Told(new) = reply
                && (new.cluster, new.state) == (order.new_cluster, State::Serving)
            {
                return Ok(new);
            }
        }
        std::thread::sleep(PAUSE);
    }
    bail!(
        "the data directory was recovered, but the member is not serving requests: see its \
         server log for the cause"
    )
}
