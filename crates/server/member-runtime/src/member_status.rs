//! The port that tells how a member stands: its ids, the leader, indexes and the replicated state.
//! Nothing here asks raft or another member.

use std::time::Duration;

use api::{
    error::Error,
    etcdserverpb::ResponseHeader,
    ids::{ClusterId, MemberId},
};
use apply::Shared;
use membership::Member;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::{
    clock::Clock, failure::Failure, limits::Limits, member_events::MemberEvents,
    peers::connections::Connections, progress::Progress, reconfig::Links,
};

/// Ticks of raft that may be missing before a leader has to ask whether it still is one.
const TICKS_MISSED_MAX: u32 = 3;

/// The state of a member as it knows it itself.
pub struct MemberStatus {
    member: MemberId,
    cluster: ClusterId,
    progress: Progress,
    shared: Shared,
    limits: Limits,
    events: MemberEvents,
    clock: Clock,
    network: Connections,
}

impl MemberStatus {
    /// The status of a member that is not connected to any other yet.
    pub(crate) fn new(
        member: MemberId,
        cluster: ClusterId,
        progress: Progress,
        shared: Shared,
        limits: Limits,
    ) -> MemberStatus {
        let events = MemberEvents::new(TICKS_MISSED_MAX * limits.heartbeat);
        let (clock, network) = (Clock::start(), Connections::default());
        MemberStatus { member, cluster, progress, shared, limits, events, clock, network }
    }

    /// This member's id.
    pub fn member(&self) -> MemberId {
        self.member
    }

    /// The id of its cluster.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Leader, term, indexes and sizes.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// The replicated state, for reading.
    pub fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Limits of requests and queues.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Events that streams and monitors wait for.
    pub fn events(&self) -> &MemberEvents {
        &self.events
    }

    /// The time since this member's start.
    pub(crate) fn clock(&self) -> Clock {
        self.clock
    }

    /// The connections to the other members.
    pub fn network(&self) -> &Connections {
        &self.network
    }

    /// Since when this member is connected to another one; `None` while it is not.
    pub fn active_since(&self, id: MemberId) -> Option<std::time::Instant> {
        self.network.active_since(id)
    }

    /// Whether this member leads, as far as it knows.
    pub fn leads(&self) -> bool {
        self.progress.leader() == self.member
    }

    /// Whether this member has no vote.
    pub fn is_learner(&self) -> bool {
        let membership = self.shared.membership();
        membership.member(self.member).is_some_and(|member| member.is_learner)
    }

    /// The leader's membership, as soon as there is one that is a member with URLs; until `deadline`.
    pub async fn wait_leader(&self, deadline: Instant) -> Result<Member, Failure> {
        let mut leader = self.progress.watch_leader();
        loop {
            let id = MemberId(*leader.borrow_and_update());
            if let Some(member) = self.shared.membership().member(id) {
                return match member.peer_urls.is_empty() {
                    true => Err(Error::NoLeader.into()),
                    false => Ok(member.clone()),
                };
            }
            // The leader may be known before its membership is.
            let poll = sleep(self.limits.election_timeout);
            let change = async {
                tokio::select! {
                    changed = leader.changed() => changed.expect("the sender is in self"),
                    () = poll => {}
                }
            };
            tokio::select! {
                changed = timeout_at(deadline, change) => {
                    changed.map_err(|_| Failure::from(Error::NoLeader))?;
                }
                () = self.progress.wait_stopping() => return Err(Error::Stopped.into()),
            }
        }
    }

    /// Whether, at any time since `began_ms`, this member had no connection to what it needs: a quorum
    /// of the members as their leader, the leader otherwise.
    pub(crate) fn was_cut_off_since(&self, began_ms: u64) -> bool {
        let now = std::time::Instant::now();
        let age = Duration::from_millis(self.clock.now_ms().saturating_sub(began_ms));
        let since = now.checked_sub(age).expect("the request began after the clock");
        let active_since = |id| self.active_since(id);
        if self.leads() {
            let links = Links { own: self.member, now, active_since: &active_since };
            return !links.has_quorum_since(&self.shared.membership(), since);
        }
        active_since(self.progress.leader()).is_none_or(|active| active >= since)
    }

    /// Waits at most a second until this member has applied what is committed now (lease answers).
    pub async fn catch_up(&self) -> Result<(), Failure> {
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

    /// The response header at revision `revision`; 0 leaves the store's current one.
    pub fn header(&self, revision: i64) -> ResponseHeader {
        let revision = if revision == 0 { self.shared.store().revision() } else { revision };
        ResponseHeader { revision, ..self.header_without_revision() }
    }

    /// The response header of services that have no revision.
    pub fn header_without_revision(&self) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.cluster.0,
            member_id: self.member.0,
            revision: 0,
            raft_term: self.progress.term().0,
            leader_id: self.progress.leader().0,
        }
    }

    /// Completes a header that apply made (which knows only the revision).
    pub fn complete(&self, header: &mut Option<ResponseHeader>) {
        let revision = header.as_ref().map_or(0, |header| header.revision);
        *header = Some(self.header(revision));
    }
}
