//! The port for a member's local state: its IDs, the leader, indexes and the replicated state.
//! Nothing here sends a request to Raft or to another member.

use std::time::Duration;

use api::{
    error::Error,
    etcdserverpb::ResponseHeader,
    ids::{ClusterId, MemberId},
};
use apply::Shared;
use member_core::reconfig::Links;
use membership::Member;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{connections::Connections, events::MemberEvents, progress::Progress};
use crate::{
    common::{RpcError, clock::Clock},
    limits::Limits,
};

/// The number of Raft ticks that a leader may miss before it has to confirm its leadership.
const TICKS_MISSED_MAX: u32 = 3;

/// A member's own view of its state.
pub struct MemberStatus {
    pub member: MemberId,
    pub cluster: ClusterId,
    /// The leader, term, indexes and sizes.
    pub progress: Progress,
    pub shared: Shared,
    pub limits: Limits,
    /// The events that streams and monitors wait for.
    pub events: MemberEvents,
    /// The monotonic clock, which starts with this member.
    pub(crate) clock: Clock,
    pub network: Connections,
}

impl MemberStatus {
    /// Creates the status of a member that has no peer connections yet.
    pub(crate) fn new(
        member: MemberId,
        cluster: ClusterId,
        progress: Progress,
        shared: Shared,
        limits: Limits,
    ) -> MemberStatus {
        let events = MemberEvents::new(TICKS_MISSED_MAX * limits.heartbeat);
        let clock = Clock::start();
        let network = Connections::default();
        MemberStatus { member, cluster, progress, shared, limits, events, clock, network }
    }

    /// Returns since when the given member has been connected, or `None` if it is disconnected.
    pub fn active_since(&self, id: MemberId) -> Option<std::time::Instant> {
        self.network.active_since(id)
    }

    /// Returns whether this member believes that it is the leader.
    pub fn leads(&self) -> bool {
        self.progress.leader() == self.member
    }

    pub fn is_learner(&self) -> bool {
        let membership = self.shared.membership();
        membership.member(self.member).is_some_and(|member| member.is_learner)
    }

    /// Waits until `deadline` for a leader, and returns its membership record. Fails if it has no
    /// peer URLs.
    pub async fn wait_leader(&self, deadline: Instant) -> Result<Member, RpcError> {
        let mut leader = self.progress.watch_leader();
        loop {
            let id = MemberId(*leader.borrow_and_update());
            if let Some(member) = self.shared.membership().member(id) {
                return match member.peer_urls.is_empty() {
                    true => Err(Error::NoLeader.into()),
                    false => Ok(member.clone()),
                };
            }

            // The leader may be known before the entry that adds it is applied.
            let poll = sleep(self.limits.election_timeout);
            let change = async {
                tokio::select! {
                    changed = leader.changed() => changed.expect("the sender is in self"),
                    () = poll => {}
                }
            };
            tokio::select! {
                changed = timeout_at(deadline, change) => {
                    changed.map_err(|_| RpcError::from(Error::NoLeader))?;
                }
                () = self.progress.wait_stopping() => return Err(Error::Stopped.into()),
            }
        }
    }

    /// Returns whether this member was disconnected at any time since `began_ms`: from a quorum if
    /// it is the leader, and otherwise from the leader.
    pub(crate) fn was_cut_off_since(&self, began_ms: u64) -> bool {
        let age = Duration::from_millis(self.clock.now_ms().saturating_sub(began_ms));
        if self.leads() {
            let links = Links { own: self.member, connected_for: &|id| self.connected_for(id) };
            return !links.has_had_quorum_for(&self.shared.membership(), age);
        }
        self.connected_for(self.progress.leader()).is_none_or(|lasted| lasted < age)
    }

    /// Returns for how long the given member has been connected, or `None` if it is disconnected.
    pub(crate) fn connected_for(&self, id: MemberId) -> Option<Duration> {
        self.active_since(id).map(|since| since.elapsed())
    }

    /// Waits up to a second until this member has applied everything that is committed now. Lease
    /// requests need this.
    pub async fn catch_up(&self) -> Result<(), RpcError> {
        let committed = self.progress.committed();
        if self.progress.applied() >= committed {
            return Ok(());
        }
        let wait = self.progress.wait_applied(committed);
        match timeout(Duration::from_secs(1), wait).await {
            Ok(()) => Ok(()),
            Err(_) => Err(Error::TimeoutWaitAppliedIndex.into()),
        }
    }

    /// Returns a response header with the given revision, or with the current revision if that
    /// is 0.
    pub fn header(&self, revision: i64) -> ResponseHeader {
        let revision = if revision == 0 { self.shared.store.revision() } else { revision };
        ResponseHeader { revision, ..self.header_without_revision() }
    }

    /// Returns the response header for services that report no revision.
    pub fn header_without_revision(&self) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.cluster.0,
            member_id: self.member.0,
            revision: 0,
            raft_term: self.progress.term().0,
            leader_id: if self.limits.strict_responses { 0 } else { self.progress.leader().0 },
        }
    }

    /// Returns the header of a response that has none before etcd 3.8.
    pub fn optional_header(&self) -> Option<ResponseHeader> {
        (!self.limits.strict_responses).then(|| self.header(0))
    }

    /// Fills in a header from the state machine, which sets only the revision.
    pub fn complete_header(&self, header: &mut Option<ResponseHeader>) {
        let revision = header.as_ref().map_or(0, |header| header.revision);
        *header = Some(self.header(revision));
    }
}
