//! Changes of members, as clients and other members ask for them: whether they are safe now
//! (`reconfig`), then through raft (`docs/internals/spec/grpc.md`, section 7; `docs/internals/spec/raft-server.md`,
//! section 7).
//!
//! Only the leader knows how far a learner is. A promotion asked of another member is passed on to
//! it, over and over until the request's time is up.

use std::{
    sync::Arc,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use api::{
    error::Error,
    ids::MemberId,
    raftpb::{ConfChange, ConfChangeType},
};
use http::HeaderValue;
use member_core::autopilot::Step;
use membership::{Member, Membership};
use tokio::time::{Instant as Deadline, sleep};

use crate::{
    failure::Failure,
    handle::Handle,
    leadership::time_left,
    member_status::MemberStatus,
    observers::Observers,
    oversight::Oversight,
    peer_client::{PeerClient, promote::Promotion},
    proposal::Proposer,
    reconfig::{self, Links},
};

/// The port that changes the members.
#[derive(Clone)]
pub struct Members {
    pub(crate) status: Arc<MemberStatus>,
    pub(crate) observers: Arc<Observers>,
    pub(crate) oversight: Arc<Oversight>,
    pub(crate) peers: Arc<PeerClient>,
    pub(crate) proposer: Arc<Proposer>,
}

impl From<&Handle> for Members {
    fn from(handle: &Handle) -> Members {
        Members {
            status: handle.status().clone(),
            observers: handle.observers().clone(),
            oversight: handle.oversight().clone(),
            peers: handle.peers().clone(),
            proposer: handle.proposer().clone(),
        }
    }
}

/// Pause between two tries to have the leader promote.
const RETRY: Duration = Duration::from_millis(50);

/// Returns the member that a client wants to add, with a new ID.
pub fn new_member(peer_urls: &[String], is_learner: bool) -> Result<Member, Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    new_member_at(now, peer_urls, is_learner)
}

/// Derives the ID from the Unix time in nanoseconds. With whole seconds, as in etcd, a member that is added,
/// removed and added again within one second would get the removed ID, and be refused.
pub(crate) fn new_member_at(
    now: Duration,
    peer_urls: &[String],
    is_learner: bool,
) -> Result<Member, Failure> {
    let peer_urls = membership::urls::parse(peer_urls.iter().map(String::as_str))
        .map_err(|_| Failure::from(Error::MemberBadUrls))?;

    let id = membership::member_id(&peer_urls, "", i64::try_from(now.as_nanos()).ok());
    Ok(Member { id, peer_urls, is_learner, ..Member::default() })
}

/// Adds a member; returns all of them.
pub async fn add(ports: &Members, new: &Member) -> Result<Vec<Member>, Failure> {
    if ports.status.limits().strict_reconfig {
        judge(ports, "add", new.id, |members, links| {
            match new.is_learner && ports.oversight.policy(members).enabled {
                true => reconfig::may_add_successor(members, links),
                false => reconfig::may_add(members, new, links),
            }
        })?;
    }
    let kind = match new.is_learner {
        true => ConfChangeType::ConfChangeAddLearnerNode,
        false => ConfChangeType::ConfChangeAddNode,
    };
    let context = membership::member_to_json(new);
    ports.proposer.propose_conf_change(change(kind, new.id, context)).await
}

/// Removes a member; returns those that are left.
pub async fn remove(ports: &Members, id: MemberId) -> Result<Vec<Member>, Failure> {
    if ports.status.limits().strict_reconfig {
        judge(ports, "remove", id, |members, links| reconfig::may_remove(members, id, links))?;
    }
    let kind = ConfChangeType::ConfChangeRemoveNode;
    ports.proposer.propose_conf_change(change(kind, id, Vec::new())).await
}

/// Moves a member to other peer URLs; returns all members.
pub async fn update(
    ports: &Members,
    id: MemberId,
    peer_urls: Vec<String>,
) -> Result<Vec<Member>, Failure> {
    // etcd takes any text, and all its members then stop at a peer without a URL.
    if membership::urls::parse(peer_urls.iter().map(String::as_str)).is_err() {
        return Err(Error::MemberBadUrls.into());
    }
    let context = membership::member_to_json(&Member { id, peer_urls, ..Member::default() });
    let kind = ConfChangeType::ConfChangeUpdateNode;
    ports.proposer.propose_conf_change(change(kind, id, context)).await
}

/// Makes a learner a voter; returns all members. `token` names who asks, for the leader to judge.
pub async fn promote(
    ports: &Members,
    id: MemberId,
    token: Option<&HeaderValue>,
) -> Result<Vec<Member>, Failure> {
    let not_leader = Failure::from(Error::NotLeader);
    match promote_here(ports, id).await {
        Err(failure) if failure == not_leader => promote_at_leader(ports, id, token).await,
        done => {
            ports
                .observers
                .metrics()
                .promoted(done.as_ref().err().map(|failure| failure.message()));
            done
        }
    }
}

async fn promote_here(ports: &Members, id: MemberId) -> Result<Vec<Member>, Failure> {
    ports.status.catch_up().await?;
    let inspection = ports.proposer.inspect().await.ok_or(Error::Stopped)?;
    reconfig::learner_in_sync(&inspection.peers, ports.status.member(), id)?;
    if ports.status.limits().strict_reconfig {
        judge(ports, "promote", id, |members, _| reconfig::may_promote(members))?;
    }
    ports.proposer.propose_conf_change(Step::Promote(id).change()).await
}

async fn promote_at_leader(
    ports: &Members,
    id: MemberId,
    token: Option<&HeaderValue>,
) -> Result<Vec<Member>, Failure> {
    let deadline = Deadline::now() + ports.status.limits().request_timeout;
    while Deadline::now() < deadline {
        let leader = ports.status.wait_leader(deadline).await?;
        if leader.id == ports.status.member() {
            match promote_here(ports, id).await {
                Err(failure) if failure == Error::NotLeader.into() => {}
                done => return done,
            }
        }
        for url in leader.peer_urls.iter().filter(|_| leader.id != ports.status.member()) {
            match ports.peers.promote(url, id, token, time_left(deadline)).await {
                Promotion::Done(members) => return Ok(members),
                Promotion::Refused(failure) => return Err(failure),
                Promotion::Retry(error) => {
                    tracing::debug!(%url, %error, "failed to forward a member promotion to the leader");
                }
            }
        }
        sleep(RETRY).await;
    }
    Err(Error::Timeout.into())
}

fn change(kind: ConfChangeType, id: MemberId, context: Vec<u8>) -> ConfChange {
    let (r#type, context) = (kind as i32, context.into());
    ConfChange { r#type, node_id: id.0, context, ..ConfChange::default() }
}

/// Runs a check on the members as they are and the connections as they are.
fn judge(
    ports: &Members,
    what: &str,
    id: MemberId,
    check: impl Fn(&Membership, &Links) -> Result<(), Error>,
) -> Result<(), Failure> {
    let active_since = |id| ports.status.active_since(id);
    let links =
        Links { own: ports.status.member(), now: Instant::now(), active_since: &active_since };
    let judged = check(&ports.status.shared().membership(), &links);
    judged.map_err(|error| {
        let reason = error.message();
        tracing::warn!(
            "local-member-id" = %ports.status.member(),
            "requested-member" = %id,
            error = reason,
            "rejecting member {what} request"
        );
        error.into()
    })
}
