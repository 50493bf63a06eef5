//! `etcdutl rebuild --replace`: a member rejoins as a new member, with its old addresses and a
//! peer's data.
//!
//! A member whose WAL is corrupt has lost the entries that it acknowledged and the votes that it
//! cast, so its ID must never vote again. The same goes for one that was removed, or whose cluster
//! was recovered without it. Its flags need not change, because an existing data dir determines a
//! member's identity.
//!
//! The command collects [`Evidence`], makes a [`Plan`] from it without I/O, and then acts.
//! Everything is checked and staged before the membership changes. After an interruption the
//! command continues where it was: the addresses are in the data dir's roster before the member is
//! removed, and a member that has those addresses and has never started is the one that was added.

mod plan;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use api::{
    error::Error,
    etcdserverpb::{MemberAddRequest, MemberListRequest, MemberRemoveRequest},
    ids::{ClusterId, MemberId},
    raftpb::HardState,
    walpb::Metadata,
};
use datadir::{DataDir, Fence, Repair, Roster, Staged};
use go_flags::progress::Step;
use repair::{
    readers::log::Log,
    reports::{MemberReport, Peer},
    rules::loss::Loss,
};
use vfs::os::{Lockable, OsFs};

use self::plan::{Evidence, Plan};
use super::{
    Rebuild,
    fetch::{Dialer, RESPONSE_LIMIT, Refused, Source},
    received::Received,
};
use crate::{
    lost_writes,
    member_dir::{Ids, MemberDir},
    peer_query::Reply,
};

/// The time for the other members to become a healthy cluster, which is required to change the
/// membership.
const HEALTHY_LIMIT: Duration = Duration::from_secs(15);

/// Replaces the member, and returns the output.
pub(crate) fn replace(config: &Rebuild) -> Result<String> {
    let dir = &config.dir;
    let discards = config.discard_writes;
    let words = if discards { "rebuild --replace --discard-writes" } else { "rebuild --replace" };
    let dialer = Dialer::new(config, words)?;
    let member = MemberDir::hold(dir, config.timeout)?;
    drop(member.stopped()?);
    let ids = member.ids().context("cannot read the member ID")?;
    dir.preflight(Repair::Replace { snapshot_bytes: 0 })?;
    let replacement = Replacement { config, dialer: &dialer, member: &member, ids };
    // The cluster that has overruled a recovery runs on a member that this recovery left behind.
    let former = member.held.former_urls(ids.cluster);
    dialer.with_first(ids.member, &former, |source| replacement.run(source))
}

struct Replacement<'a> {
    config: &'a Rebuild,
    dialer: &'a Dialer<'a>,
    member: &'a MemberDir<'a>,
    /// The old member's IDs.
    ids: Ids,
}

/// Returns whether the data dir has a snapshot that its next start loads, and no other data yet.
pub(crate) fn has_pending_snapshot(dir: &DataDir) -> bool {
    let is_there = |log: Log| dir.snap().join(format!("{:016x}.snap.db", log.first.0)).exists();
    Log::read(&OsFs, dir.wal()).is_ok_and(is_there) && !dir.has_applied()
}

fn next_step(source: &Source, new: &Peer) -> String {
    match new.is_learner {
        true => format!(
            "Start it, and then promote it to a voter: {}\n",
            source.etcdctl.member("promote", new.id)
        ),
        false => "Start it.\n".to_owned(),
    }
}

impl Replacement<'_> {
    fn run(&self, source: &Source) -> Result<String> {
        let dir = self.member.dir;
        let old = self.ids.member;
        let members = list_members(source)?;
        let unstarted = members.iter().find(|peer| peer.id == old && peer.name.is_empty());
        if let Some(new) = unstarted.filter(|_| has_pending_snapshot(dir)) {
            return Ok(format!(
                "Member {old} is already a replacement. {}",
                next_step(source, new)
            ));
        }

        let evidence = self.collect(source, members)?;
        let stopped = self.member.stopped()?;
        let plan = Plan::make(&evidence, &self.config.peer_urls)
            .map_err(|refusal| Refused(refusal.to_string()))?;
        check_version(source, old)?;

        let repair = Repair::Replace { snapshot_bytes: source.snapshot_bytes()? };
        let staged = self.member.held.prepare(repair).map_err(Refused::from)?;
        if evidence.listed().is_some() {
            dir.write(&Roster(evidence.members.clone()))?;
            remove(source, old)?;
        }
        self.complete(source, &evidence, plan, staged, stopped).map_err(|error| {
            anyhow!(
                "{error:#}; the old member is no longer part of the cluster: run this command \
                 again to continue"
            )
        })
    }

    /// Asks the members, and reads the data dir. Fails if this data must not be replaced.
    fn collect(&self, source: &Source, members: Vec<Peer>) -> Result<Evidence> {
        let dir = self.member.dir;
        let old = self.ids.member;
        let (running, reports) = self.survey(&members);
        if reports.iter().any(|one| one.member == old && one.is_running()) {
            let root = dir.root().display();
            bail!(Refused(format!(
                "member {old} is running with a data directory other than {root}"
            )));
        }

        let discarded = self.check_cluster(source.cluster, &reports)?;
        let recorded = dir.known_members().into_iter().find(|peer| peer.id == old);
        Ok(Evidence { old, members, running, recorded, discarded })
    }

    /// Adds the new member, and puts its directories in place. Returns the output.
    fn complete(
        &self,
        source: &Source,
        evidence: &Evidence,
        plan: Plan,
        staged: Staged,
        stopped: Option<Lockable>,
    ) -> Result<String> {
        let new = match plan {
            Plan::Add(new) => self.add(source, new, &evidence.members)?,
            Plan::Resume(added) => added,
        };

        let index = write_snapshot(source, &staged, new.id)?.index;
        let others = evidence.others().filter(|peer| peer.id != new.id);
        staged.write(&Roster(others.chain([&new]).cloned().collect()))?;

        let _stopped = vfs::os::renames_open_files(&staged.snap()).then_some(stopped);
        let label = if evidence.discarded.is_some() { "before-recovery" } else { "damaged" };
        let aside = staged.swap(label)?;

        let advice = match evidence.discarded.filter(|loss| !loss.is_none()) {
            Some(loss) => format!("That data {loss}, and may be their only copy."),
            None => "Delete it after you have verified the member.".to_owned(),
        };
        Ok(format!(
            "Member {} was replaced by member {}, built from a peer's snapshot at index {index}. {}\
             Its old data is in {aside}. {advice}\n",
            evidence.old,
            new.id,
            next_step(source, &new),
        ))
    }

    /// Returns the IDs of the members that are running, and the reports of those that gave one.
    fn survey(&self, members: &[Peer]) -> (Vec<MemberId>, Vec<MemberReport>) {
        let urls =
            members.iter().flat_map(|peer| peer.urls.iter().map(|url| (peer.id, url.clone())));
        let (ids, urls): (Vec<MemberId>, Vec<String>) = urls.unzip();
        let mut running = Vec::new();
        let mut reports = Vec::new();
        for (reply, id) in self.dialer.peer_ports.ask(&urls).into_iter().zip(ids) {
            match &reply {
                Reply::Reported(one) if one.member == id && one.has_quorum() => running.push(id),
                // It runs etcd, or the peer certificates are not available here.
                Reply::Failed(_) => running.push(id),
                _ => {}
            }
            reports.extend(reply.into_state());
        }
        (running, reports)
    }

    /// Checks that the member may join this cluster. For a cluster that has replaced the member's
    /// own, returns the writes that are given up.
    fn check_cluster(&self, cluster: ClusterId, reports: &[MemberReport]) -> Result<Option<Loss>> {
        let dir = self.member.dir;
        let mark = dir.read::<Fence>()?;
        let expected = mark.as_ref().map_or(self.ids.cluster, |mark| mark.by);
        if cluster == self.ids.cluster {
            ensure!(
                mark.is_none(),
                "the peer belongs to cluster {cluster}, which cluster {expected} has replaced"
            );
            return Ok(None);
        }

        let own = self.member.examine()?.context("the member has started: stop it first")?;
        let winner = reports
            .iter()
            .find(|one| one.cluster == cluster && lost_writes::has_replaced(one, &own));
        let fence = winner.map(Fence::of).or(mark.filter(|mark| mark.by == cluster));
        let fence = fence.with_context(|| {
            format!(
                "the peer belongs to cluster {cluster}, which is not known to have replaced cluster \
                 {expected}; if it has, run `{}` first, with the peer certificates if they are needed",
                dir.command("recover")
            )
        })?;

        let loss = lost_writes::assess(dir, &own, &fence);
        if !loss.is_none() && !self.config.discard_writes {
            bail!(Refused(format!(
                "this member {loss}, and nothing was changed: list them with `{}`, and then \
                 rejoin without them with `{}`",
                dir.command("lost-writes"),
                self.dialer.advice.command_with("--discard-writes")
            )));
        }
        Ok(Some(loss))
    }

    fn add(&self, source: &Source, new: Peer, members: &[Peer]) -> Result<Peer> {
        let request = MemberAddRequest { peer_urls: new.urls.clone(), is_learner: new.is_learner };
        let added = with_retries(source, async |client| client.member_add(request.clone()).await);
        let is_limit = |error: &anyhow::Error| {
            error
                .downcast_ref::<client::error::Error>()
                .is_some_and(|error| error.is(Error::TooManyLearners))
        };
        let learner = members.iter().find(|peer| peer.is_learner && peer.id != self.ids.member);
        match (added, learner) {
            (Err(error), Some(learner)) if is_limit(&error) => bail!(
                "{error}: first start learner {}, and promote it with `{}`",
                learner.label(),
                source.etcdctl.member("promote", learner.id)
            ),
            (added, _) => Ok(Peer { id: MemberId(added?.member.unwrap_or_default().id), ..new }),
        }
    }
}

fn list_members(source: &Source) -> Result<Vec<Peer>> {
    let client = source.client.with_timeout(RESPONSE_LIMIT);
    let list = source.call(client.member_list(MemberListRequest { linearizable: true }))?;
    let peers = list.members.into_iter().map(|listed| Peer {
        id: MemberId(listed.id),
        name: listed.name,
        urls: listed.peer_urls,
        is_learner: listed.is_learner,
    });
    Ok(peers.collect())
}

/// Refuses a peer whose snapshot would be rejected after `old` has been removed.
fn check_version(source: &Source, old: MemberId) -> Result<()> {
    let client = source.client.with_timeout(RESPONSE_LIMIT);
    let version = source.call(client.status(Default::default()))?.version;
    ensure!(
        membership::Version::parse(&version)
            .is_none_or(|it| !it.has(api::release::Capability::V2Api)),
        "the peer runs etcd {version}, whose snapshots lack the v2 API keys: try a peer that \
         runs oxetcd, or remove this member with `{}`, and add it again with an empty data \
         directory",
        source.etcdctl.member("remove", old)
    );
    Ok(())
}

fn remove(source: &Source, old: MemberId) -> Result<()> {
    let request = MemberRemoveRequest { id: old.0 };
    with_retries(source, async |client| match client.member_remove(request).await {
        // The request of an interrupted run was applied after the members were listed.
        Err(error) if error.is(Error::MemberNotFound) => Ok(()),
        removed => removed.map(drop),
    })
}

/// Downloads a snapshot that has the member `id`, and begins that member's WAL with it.
fn write_snapshot(source: &Source, staged: &Staged, id: MemberId) -> Result<Received> {
    let snap = staged.snap();
    let path = snap.join("tmp-rebuild");
    source.download(&path)?;
    let snapshot = Received::check(&path, source.cluster)?;
    ensure!(snapshot.has_member(id), "the peer has not applied the new member yet");
    snapshot.place(&snap)?;

    let mut wal = staged.create_wal(&Metadata { node_id: id.0, cluster_id: source.cluster.0 })?;
    let state = HardState { term: snapshot.term, vote: 0, commit: snapshot.index };
    snapshot.record(&mut wal, &snap, &state)?;
    wal.close()?;
    Ok(snapshot)
}

/// Retries a membership change while the members have not been connected for long enough, or while
/// the new ID is that of a removed member: etcd derives it from the current second.
fn with_retries<T>(
    source: &Source,
    change: impl AsyncFn(client::client::Client) -> Result<T, client::error::Error>,
) -> Result<T> {
    let _step = Step::begin("Waiting for the cluster to accept the membership change");
    let began = Instant::now();
    let is_transient = |error: &client::error::Error| {
        error.is(Error::UnhealthyCluster) || error.is(Error::MemberNotFound)
    };
    source.call(async {
        loop {
            match change(source.client.with_timeout(RESPONSE_LIMIT)).await {
                Err(error) if is_transient(&error) && began.elapsed() < HEALTHY_LIMIT => {
                    tokio::time::sleep(Duration::from_millis(500)).await;
                }
                other => return other,
            }
        }
    })
}
