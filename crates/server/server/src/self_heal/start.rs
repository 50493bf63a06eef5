//! The repairs that precede a start: an interrupted swap, a requested recovery, healing and rejoining.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use api::ids::{ClusterId, MemberId};
use backend::{
    Backend,
    engine::{DATA_NAME, DB_NAME, LmdbBackend, LmdbOptions, STORE_NAME},
};
use datadir::{DataDir, Failure, Superseded};
use member_runtime::{peer_client::PeerClient, running::Parts};
use membership::{InitialCluster, Member};
use repair::{
    fence::{self, Claim},
    healing::Request,
    loss,
    plan::{ORDER_VALID, Order},
    rejoin::{EmptyStart, empty_start},
    standing::{Activity, Fault, Log, Standing},
};
use tls::Acceptor;
use tokio::time::{Instant, sleep};
use wal::Wal;

use super::{
    fenced,
    local::Local,
    peers::{self, HEAL_PATH, NO_LEADER, REJOIN_PATH, Reply},
    replace::{Applicant, Outcome, PAUSE, Version},
    standby::Standby,
};
use crate::{listen::Listener, settings::Settings};

/// The time for another survivor with a recovery request to withdraw it.
const CLAIM_LIMIT: Duration = Duration::from_secs(10);

/// What follows a step of the preparation.
enum Next {
    /// The member opens its data. `is_corrupt` says whether that is known to have corrupt rows.
    Start { is_corrupt: bool },
    /// The data dir has changed, and must be examined again.
    Examine,
}

const START: Next = Next::Start { is_corrupt: false };

struct Starter<'a> {
    settings: &'a Settings,
    client: &'a PeerClient,
    local: Local,
    standby: Standby,
}

/// Does what must be done to the data dir before it is opened, and responds on the peer `listeners` in the
/// meantime. Returns whether the member starts with corrupt rows, because it cannot heal yet.
pub(crate) async fn prepare(
    settings: &Settings,
    client: &PeerClient,
    listeners: &[(Listener, Acceptor)],
) -> Result<bool> {
    let local = Local::new(settings);
    if !(local.heals || local.dir.is_in_repair() || local.dir.path_of::<Superseded>().exists()) {
        return Ok(false);
    }
    let standby =
        Standby::new(Standing { self_heal: local.heals, ..outline(settings, &local.dir) });
    let starter = Starter { settings, client, local, standby };
    let steps = async {
        loop {
            if let Next::Start { is_corrupt } = starter.step().await? {
                return Ok(is_corrupt);
            }
        }
    };
    tokio::select! {
        prepared = steps => prepared,
        never = starter.standby.serve(listeners) => match never {},
    }
}

/// Returns what is known about a member without reading its backend.
fn outline(settings: &Settings, dir: &DataDir) -> Standing {
    let ids = Wal::owner(&*settings.fs, dir.wal()).unwrap_or_default();
    Standing {
        cluster: ids.cluster_id,
        member: ids.node_id,
        members: dir.roster(),
        ..Standing::default()
    }
}

impl Starter<'_> {
    async fn step(&self) -> Result<Next> {
        let Local { dir, heals, .. } = &self.local;
        if dir.is_in_repair() && self.obey().await? {
            return Ok(START);
        }
        let is_fenced = dir.path_of::<Superseded>().exists();
        if !is_fenced && !heals {
            return Ok(START);
        }
        // A data dir that cannot be read is reported by the start, in etcd's words.
        match Wal::exists(&*self.settings.fs, dir.wal()) {
            Ok(false) if !is_fenced && is_empty(dir) => return self.start_empty().await,
            Ok(false) | Err(_) if !is_fenced => return Ok(START),
            _ => {}
        }
        let (local, fs) = (self.local.clone(), self.settings.fs.clone());
        let examine = move || {
            let held = local.dir.hold()?;
            let own = held.examine()?.context("another process has locked the backend")?;
            let mark = local.dir.read::<Superseded>()?;
            let log = mark.as_ref().and_then(|_| Log::read(&*fs, local.dir.wal()).ok());
            anyhow::Ok((own, mark, log, Version::of(&local.dir)))
        };
        match executor::blocking(examine).await? {
            Ok((mut own, mark, log, version)) => {
                self.local.add_origin(&mut own);
                match mark {
                    Some(mark) => self.rejoin(&own, log, mark, version).await,
                    None => self.heal(&own, version).await,
                }
            }
            Err(error) if is_fenced => Err(error.context(
                "this member's cluster was recovered without it, and its data dir cannot be examined",
            )),
            Err(error) => {
                tracing::warn!(error = %format!("{error:#}"), "failed to examine the data dir");
                Ok(START)
            }
        }
    }

    /// Completes an interrupted swap, and carries out the request of `etcdutl recover`. Returns whether it has
    /// recovered the cluster. After a failure, the member is unchanged.
    async fn obey(&self) -> Result<bool> {
        let dir = &self.local.dir;
        let owned = dir.clone();
        let held = Arc::new(executor::blocking(move || owned.hold()).await??);
        let Some(order) = dir.read::<Order>().transpose() else { return Ok(false) };
        let order = check_age(&dir.path_of::<Order>()).and(order);
        // A request that crashes the process, or that returns with the old data, must not run again.
        dir.remove::<Order>()?;
        let old = outline(self.settings, dir);
        let recovered = async {
            let (order, held) = (order?, held.clone());
            self.claim(&old, &order).await?;
            self.standby.report(&old, Activity::Recovering);
            executor::blocking(move || held.recover(&order)).await?
        };
        match recovered.await {
            Ok((new, aside)) => {
                self.standby.report(&new, Activity::None);
                tracing::warn!(
                    "cluster-id" = %ClusterId(new.cluster),
                    "local-member-id" = %MemberId(new.member),
                    revision = new.revision,
                    "old-data" = aside,
                    "recovered as a new cluster of one member"
                );
                Ok(true)
            }
            Err(error) if dir.is_in_repair() => Err(error),
            Err(error) => {
                self.standby.report(&old, Activity::None);
                let error = format!("{error:#}");
                tracing::error!(error, "failed to recover the cluster; the member is unchanged");
                // If the disk is full, the server log is the only report.
                let _ = dir.write(&Failure(error));
                Ok(false)
            }
        }
    }

    /// Makes sure that no member within reach is recovering the same cluster.
    async fn claim(&self, own: &Standing, order: &Order) -> Result<()> {
        self.standby.report(own, Activity::Claiming);
        let (_, others) = self.local.addresses(own, &[]);
        let deadline = Instant::now() + CLAIM_LIMIT;
        loop {
            match fence::claim(order, &peers::reports(self.client, &others).await) {
                Claim::Granted => return Ok(()),
                Claim::LostTo(other) => {
                    bail!(
                        "member {} is recovering the cluster, or has already recovered it",
                        MemberId(other)
                    )
                }
                Claim::Undecided => {
                    ensure!(
                        Instant::now() < deadline,
                        "another member was also asked to recover the cluster"
                    );
                    sleep(PAUSE).await;
                }
            }
        }
    }

    /// Has a corrupt member replaced. One that can still serve does so if it cannot heal now.
    async fn heal(&self, own: &Standing, version: Version) -> Result<Next> {
        let Some(fault @ (Fault::Rows(_) | Fault::Files(_))) = &own.fault else { return Ok(START) };
        tracing::warn!(damage = %fault, "the member's data is corrupt; asking the leader to replace the member");
        self.standby.report(own, Activity::Healing);
        let can_serve = matches!(fault, Fault::Rows(_));
        let applicant = self.applicant(
            own,
            HEAL_PATH,
            &Superseded {
                by: own.cluster,
                recoveries: own.recoveries.clone(),
                ..Superseded::default()
            },
            version,
        );
        loop {
            match applicant.attempt().await? {
                Outcome::Replaced => return Ok(START),
                Outcome::Gone => bail!("the member has been permanently removed from the cluster"),
                // The running member logs the reason, and keeps trying.
                Outcome::Wait(_) | Outcome::Unable(_) if can_serve => {
                    return Ok(Next::Start { is_corrupt: true });
                }
                Outcome::Unable(error) => {
                    return Err(error.context(format!(
                        "the member cannot start because {fault}, and cannot heal"
                    )));
                }
                Outcome::Wait(_) if applicant.others.is_empty() => {
                    bail!("the member cannot start, and has no peer that could replace it: {fault}")
                }
                Outcome::Wait(why) => self.standby.wait_for(&why),
                Outcome::Interrupted => self.standby.wait_for(NO_LEADER),
            }
            sleep(PAUSE).await;
            let replies = peers::ask(self.client, &applicant.others, None).await;
            if let Some(mark) = fenced::find(self.client, own, &applicant.others, &replies).await {
                self.local.dir.write(&mark)?;
            }
            if Version::of(&self.local.dir) != version {
                return Ok(Next::Examine);
            }
        }
    }

    /// Has a fenced member rejoin, or returns the reason why it does not start.
    async fn rejoin(
        &self,
        own: &Standing,
        log: Option<Log>,
        mut mark: Superseded,
        version: Version,
    ) -> Result<Next> {
        let dir = &self.local.dir;
        self.standby.report(own, Activity::Fenced);
        let mut is_logged = false;
        loop {
            let (_, others) = self.local.addresses(own, &mark.peer_urls);
            mark = fence::refreshed(own, mark, &peers::reports(self.client, &others).await);
            let applicant = self.applicant(own, REJOIN_PATH, &mark, version);
            let loss = loss::assess(own, log.as_ref(), &mark.recoveries);
            let refusal = fenced::refusal(dir, own, &mark, loss);
            ensure!(self.local.heals && loss.is_none(), refusal);
            if !std::mem::replace(&mut is_logged, true) {
                tracing::warn!(
                    "{}; this member {loss}, so it rejoins automatically",
                    fenced::cause(own, &mark)
                );
            }
            match applicant.attempt().await? {
                Outcome::Replaced => return Ok(START),
                Outcome::Gone => {
                    bail!("the recovered cluster does not expect this member: {refusal}")
                }
                Outcome::Unable(error) => {
                    return Err(error.context("the member cannot rejoin the recovered cluster"));
                }
                Outcome::Wait(why) => self.standby.wait_for(&why),
                Outcome::Interrupted => {}
            }
            sleep(PAUSE).await;
            if Version::of(dir) != version {
                return Ok(Next::Examine);
            }
        }
    }

    /// Has a member without data rejoin a recovered cluster that expects it, or wait for a recovery.
    async fn start_empty(&self) -> Result<Next> {
        let (own, version) = (Standing::default(), Version::of(&self.local.dir));
        let (urls, others) = self.local.addresses(&own, &[]);
        // `None` until the member has waited. Only then is it worth the delay to ask about quorum.
        let (mut quorum_limit, mut has_waited) = (None, false);
        loop {
            let replies = peers::ask(self.client, &others, quorum_limit.take()).await;
            let reports: Vec<Standing> = replies.into_iter().filter_map(Reply::report).collect();
            let decision = empty_start(&urls, founded_cluster(self.settings), has_waited, &reports);
            if decision != EmptyStart::Ordinary && !std::mem::replace(&mut has_waited, true) {
                self.standby.report(&own, Activity::Empty);
            }
            let unexpected = |cluster| {
                anyhow!(
                    "the data dir is empty, and the recovered cluster {} does not expect this member: if \
                     its volume is not mounted, mount it; otherwise remove it from the cluster (etcdctl \
                     member remove), add it again (etcdctl member add --learner), and start it with the \
                     flags that this prints",
                    ClusterId(cluster)
                )
            };
            match decision {
                EmptyStart::Ordinary => return Ok(START),
                EmptyStart::Refuse(cluster) => return Err(unexpected(cluster)),
                EmptyStart::Wait => {
                    quorum_limit = Some(3 * self.settings.limits.election_timeout);
                    self.standby.wait_for(
                        "the data dir is empty, and the member's cluster exists but has no quorum; restore \
                         the quorum, or run `etcdutl recover` on a surviving member",
                    );
                }
                EmptyStart::Rejoin(cluster) => {
                    let winner = reports
                        .iter()
                        .filter(|other| other.cluster == cluster)
                        .max_by_key(|other| other.applied);
                    let mark = Superseded::of(winner.expect("the decision is based on a report"));
                    match self.applicant(&own, REJOIN_PATH, &mark, version).attempt().await? {
                        Outcome::Replaced => return Ok(START),
                        Outcome::Gone => return Err(unexpected(cluster)),
                        Outcome::Unable(error) => {
                            return Err(
                                error.context("the member cannot rejoin the recovered cluster")
                            );
                        }
                        Outcome::Wait(why) => self.standby.wait_for(&why),
                        Outcome::Interrupted => {}
                    }
                }
            }
            sleep(PAUSE).await;
            if Version::of(&self.local.dir) != version {
                return Ok(Next::Examine);
            }
        }
    }

    /// Prepares the requests to the cluster that `target` describes.
    fn applicant(
        &self,
        own: &Standing,
        path: &'static str,
        target: &Superseded,
        version: Version,
    ) -> Applicant<'_> {
        let (urls, others) = self.local.addresses(own, &target.peer_urls);
        Applicant {
            client: self.client,
            dir: &self.local.dir,
            version,
            path,
            request: Request { cluster: target.by, member: own.member, urls, dry_run: true },
            others,
            origin: target.recoveries.clone(),
        }
    }
}

/// Returns whether a data dir without a WAL has no data either. A refused start leaves an empty backend.
fn is_empty(dir: &DataDir) -> bool {
    let store = dir.snap().join(STORE_NAME);
    let applied = || {
        let backend = LmdbBackend::open(&store, LmdbOptions::default())?;
        backend::schema::meta::read_consistent(&*backend.read()?)
    };
    !dir.snap().join(DB_NAME).exists()
        && (!store.join(DATA_NAME).exists() || matches!(applied(), Ok(None)))
}

/// Returns the cluster that the flags would create on an empty data dir.
fn founded_cluster(settings: &Settings) -> Option<u64> {
    let initial = InitialCluster::parse(&settings.initial_cluster)
        .ok()
        .filter(|_| settings.config.is_new_cluster())?;
    let members = initial.members(&settings.initial_cluster_token).ok()?;
    Some(membership::cluster_id(members.iter().map(|member| member.id)).0)
}

/// Refuses a request that `etcdutl` no longer waits for, because the old cluster may have continued since.
fn check_age(order: &Path) -> Result<()> {
    let age = order.metadata()?.modified()?.elapsed().unwrap_or_else(|ahead| ahead.duration());
    ensure!(age < ORDER_VALID, "the recovery request has expired: run `etcdutl recover` again");
    Ok(())
}

/// Gives a new member the addresses of the others, which it needs until it has applied its own addition.
pub(crate) fn introduce(settings: &Settings, parts: &mut Parts) {
    let is_known = parts.machine.shared().membership().member(parts.member).is_some();
    if settings.config.self_heal() && parts.had_data && !is_known {
        parts.remotes = Local::new(settings).dir.roster().iter().map(Member::from).collect();
        parts.members = parts.members.max(parts.remotes.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_that_outlived_its_command_is_refused() {
        let order = tempfile::NamedTempFile::new().unwrap();
        check_age(order.path()).unwrap();
        order.as_file().set_modified(std::time::SystemTime::now() - 2 * ORDER_VALID).unwrap();
        assert!(check_age(order.path()).unwrap_err().to_string().contains("has expired"));
    }
}
