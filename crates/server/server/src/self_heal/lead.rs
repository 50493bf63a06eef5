//! Collects the facts for a leader's steps of healing, rejoining, admission and resizing, and takes
//! the step that the `repair` crate chooses.
//!
//! A step that depends on [`Local::wanted`] holds its lock, so that no member is admitted under an
//! earlier list after `etcdutl resize` has ended.

use api::{error::Error, ids::MemberId, raftpb::ConfChange};
use futures_util::future::join_all;
use member_runtime::{common::Failure, handle::Handle, operations::members};
use membership::{Change, InitialCluster, Membership};
use repair::{
    admission, founding,
    healing::{self, Decision, Request, Step, View},
    member_report::{Peer, State},
    record::Recovery,
    rejoin,
    resize::{self, Progress},
};

use super::{
    local::Local,
    peers::{self, Reply},
};

pub(super) async fn heal(
    handle: &Handle,
    local: &Local,
    request: &Request,
) -> Result<Decision, Failure> {
    let old = MemberId(request.member);
    let is_running = ask_running(handle, old).await.is_some();
    let mut intact = intact_members(handle, Some(old)).await;
    let leader = Leader::confirm(handle).await?;
    intact.retain(|id| {
        *id == handle.member() || leader.members.member(*id).is_some_and(|it| it.is_started())
    });
    let view = View { is_running, ..leader.view(&intact) };
    let step = match local.auto && !leader.permanent_learners().contains(&old) {
        true => admission::heal(&view, request),
        false => healing::next_step(&view, request),
    };
    leader.take(step, request).await
}

pub(super) async fn readmit(
    handle: &Handle,
    local: &Local,
    request: &Request,
    recoveries: &[Recovery],
) -> Result<Decision, Failure> {
    let wanted = local.wanted.lock().await;
    let leader = Leader::confirm(handle).await?;
    let step = admission::unwanted(wanted.admitted(), &request.urls)
        .unwrap_or_else(|| rejoin::next_step(recoveries, &leader.members, &request.urls));
    leader.take(step, request).await
}

pub(super) async fn admit(
    handle: &Handle,
    local: &Local,
    request: &Request,
    was_removed: bool,
) -> Result<Decision, Failure> {
    let leader = Leader::confirm(handle).await?;
    let (found, intact) = tokio::join!(
        peers::reports(&handle.peers, &request.urls, None),
        intact_members(handle, None)
    );
    let mut replication = handle.monitoring.findings().replication;
    let permanent = leader.permanent_learners();
    replication.retain(|status| {
        status.silent_ms >= admission::SILENT_MS && !permanent.contains(&MemberId(status.id))
    });
    let silent: Vec<MemberId> = replication.iter().map(|status| MemberId(status.id)).collect();
    let wanted = local.wanted.lock().await;
    let view = leader.view(&intact);
    // A stored list may be outdated, so it brings back no removed process.
    let list = if was_removed { wanted.received() } else { wanted.admitted() };
    let step = admission::join(&view, request, list, found.first(), was_removed, &silent);
    leader.take(step, request).await
}

pub(super) async fn promote(
    handle: &Handle,
    local: &Local,
    request: &Request,
) -> Result<Decision, Failure> {
    let leader = Leader::confirm(handle).await?;
    let id = MemberId(request.member);
    let (mut intact, learner) = tokio::join!(intact_members(handle, None), ask_running(handle, id));
    let wanted = local.wanted.lock().await;
    let stage = local.standing.lock().0;
    if !matches!(learner, Some(Reply::Report(it)) if founding::may_vote(stage, it.stage)) {
        intact.retain(|other| *other != id);
    }
    let step = admission::promote(&leader.view(&intact), id, wanted.admitted());
    leader.take(step, request).await
}

/// Returns whether a learner is known never to abandon its data, so that any leader may promote it.
pub(crate) async fn keeps_data(handle: &Handle, id: MemberId) -> bool {
    match ask_running(handle, id).await {
        Some(Reply::Report(it)) => founding::may_vote(founding::Stage::Formed, it.stage),
        reply => reply.is_some(),
    }
}

/// Refuses a client's promotion of a learner that may still abandon its data.
pub(crate) async fn check_promotion(handle: &Handle, id: MemberId) -> Result<(), Failure> {
    if !handle.limits().auto_membership {
        return Ok(());
    }
    handle.status.catch_up().await?;
    let is_learner = handle.shared().membership().learners().any(|it| it.id == id);
    if is_learner && !keeps_data(handle, id).await {
        return members::count_promotion(handle, Err(Error::LearnerNotReady.into()));
    }
    Ok(())
}

/// Takes one step towards `list`. A follower keeps the list too, because it may lead next.
pub(super) async fn shrink(
    handle: &Handle,
    local: &Local,
    list: &InitialCluster,
    dry_run: bool,
) -> Result<Progress, Failure> {
    let mut wanted = local.wanted.lock().await;
    if !dry_run {
        wanted.receive(list, &local.dir, &local.list).await;
    }
    if !handle.status.leads() {
        return Err(Error::NotLeader.into());
    }
    let mut leader = Leader::confirm(handle).await?;
    // These stay without being listed, so the decision is made on a copy without them.
    for id in leader.permanent_learners() {
        leader.members.apply(&Change::Remove(id), &mut Vec::new());
    }
    let intact = intact_members(handle, None).await;
    let step = resize::next_step(&leader.view(&intact), list);
    Ok(match step {
        resize::Step::Wait(why) => Progress::Wait(why),
        _ if dry_run => Progress::Proceed,
        resize::Step::Done => Progress::Done,
        resize::Step::Transfer(to) => {
            handle.proposer.transfer_leader(to, 2 * handle.limits().election_timeout).await?;
            Progress::Proceed
        }
        resize::Step::Remove(id) => {
            tracing::info!("member-id" = %id, "removing a member that `etcdutl resize` does not list");
            leader.propose(healing::removal(id)).await?;
            Progress::Removed(leader.members.member(id).map(Peer::from).unwrap_or_default())
        }
    })
}

/// What this member knew just after a quorum had confirmed that it leads.
struct Leader<'a> {
    handle: &'a Handle,
    status: raft_node::Status,
    members: Membership,
    /// The last entry on each member's disk.
    matched: Vec<(MemberId, u64)>,
}

impl<'a> Leader<'a> {
    async fn confirm(handle: &'a Handle) -> Result<Leader<'a>, Failure> {
        handle.reader.linearizable().await?;
        let seen = handle.proposer.inspect().await.filter(|seen| !seen.peers.is_empty());
        let seen = seen.ok_or(Error::NotLeader)?;
        let members = handle.shared().membership().clone();
        let matched = seen.peers.iter().map(|peer| (peer.id, peer.matched.0)).collect();
        Ok(Leader { handle, status: seen.status, members, matched })
    }

    /// Returns the learners that only an operator removes, such as that of a second site.
    fn permanent_learners(&self) -> Vec<MemberId> {
        let policy = self.handle.monitoring.policy(&self.members);
        self.members.learners().filter(|it| policy.is_permanent(it)).map(|it| it.id).collect()
    }

    fn view(&self, intact: &[MemberId]) -> View<'_> {
        View {
            leader: self.handle.member(),
            members: &self.members,
            commit: self.status.positions.committed.0,
            intact: self.matched.iter().copied().filter(|(id, _)| intact.contains(id)).collect(),
            is_running: false,
        }
    }

    async fn take(&self, step: Step, request: &Request) -> Result<Decision, Failure> {
        match step {
            Step::Respond(decision) => return Ok(decision),
            Step::Propose(_) if request.dry_run => {}
            Step::Propose(change) => {
                tracing::info!(
                    "former-member-id" = %MemberId(request.member),
                    "changed-member-id" = %MemberId(change.node_id),
                    "peer-urls" = %logging::strings(&request.urls),
                    change = change.r#type().as_str_name(),
                    "changing the membership for self-healing"
                );
                self.propose(change).await?;
            }
        }
        Ok(Decision::Proceed)
    }

    /// Fails if the term or the membership has changed since [`Leader::confirm`].
    async fn propose(&self, change: ConfChange) -> Result<(), Failure> {
        self.handle.proposer.change_as_leader(change, &self.status).await.map(drop)
    }
}

/// Returns the reply of a member that is connected and takes part in Raft.
async fn ask_running(handle: &Handle, id: MemberId) -> Option<Reply> {
    handle.status.active_since(id)?;
    let urls = handle.shared().membership().member(id)?.peer_urls.clone();
    peers::ask(&handle.peers, &urls, None).await.into_iter().find(|reply| match reply {
        Reply::Report(report) => report.member == id.0 && report.state != State::Stopped,
        Reply::Unsupported => true,
        Reply::Silent => false,
    })
}

/// Returns the members that respond now, and know of no corruption.
async fn intact_members(handle: &Handle, except: Option<MemberId>) -> Vec<MemberId> {
    let mut others: Vec<MemberId> =
        handle.shared().membership().members().map(|it| it.id).collect();
    others.retain(|id| Some(*id) != except);
    let queries: Vec<_> = others.iter().map(|id| ask_running(handle, *id)).collect();
    let intact = others.iter().zip(join_all(queries).await).filter(|(_, reply)| match reply {
        Some(Reply::Report(report)) => report.fault.is_none(),
        reply => reply.is_some(),
    });
    let own = handle.store.corrupt_rows.reason().is_none().then(|| handle.member());
    intact.map(|(id, _)| *id).chain(own).collect()
}
