//! Requests to consensus itself: changes of members, transfer of leadership, how far
//! followers are (`docs/internals/spec/raft-server.md`, sections 6 and 7).
//!
//! Nothing here checks whether a change is wise: the callers do, in etcd's order.

use std::time::Duration;

use api::{
    error::{Code, Error},
    ids::MemberId,
    raftpb::{ConfChange, ConfChangeType},
};
use apply::Response;
use membership::Member;
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use crate::{
    failure::Failure,
    proposal::Proposer,
    threads::{NodeEvent, events::Inspection},
};

impl Proposer {
    /// Takes a change of members through raft and returns the members after it. The change's id is
    /// set here. A leader that is to be removed hands over first.
    pub async fn propose_conf_change(
        &self,
        mut change: ConfChange,
    ) -> Result<Vec<Member>, Failure> {
        if self.status().progress().stopping() {
            return Err(Error::Stopped.into());
        }
        change.id = self.next_id();
        if change.r#type() == ConfChangeType::ConfChangeRemoveNode
            && change.node_id == self.status().member().0
        {
            // Otherwise the others would miss their leader for an election timeout.
            self.hand_over_leadership().await;
        }
        self.change_members(change.id, NodeEvent::ProposeConfChange { change }).await
    }

    /// Makes a change that this leader decided on when its status was `seen`. Fails with "too many
    /// requests" if the term or the members have changed since, or are changing.
    pub async fn change_as_leader(
        &self,
        mut change: ConfChange,
        seen: &raft_node::Status,
    ) -> Result<Vec<Member>, Failure> {
        change.id = self.next_id();
        let (term, members_at) = (seen.term, seen.members_at);
        self.change_members(change.id, NodeEvent::ChangeAsLeader { change, term, members_at }).await
    }

    async fn change_members(&self, id: u64, event: NodeEvent) -> Result<Vec<Member>, Failure> {
        let sent = self.wait_for(id);
        self.node().push_always(event);
        match self.outcome(sent).await? {
            Response::Members(members) => Ok(members),
            other => panic!("a change of members is answered with members: {other:?}"),
        }
    }

    /// Hands leadership to `target` and waits until it leads, as this member hears of it; within
    /// `limit`. The caller has checked that the target votes.
    pub async fn transfer_leader(&self, target: MemberId, limit: Duration) -> Result<(), Failure> {
        let from = self.status().progress().leader();
        tracing::info!(
            "local-member-id" = %self.status().member(),
            "current-leader-member-id" = %from,
            "transferee-member-id" = %target,
            "leadership transfer starting"
        );
        self.node().push_always(NodeEvent::TransferLeader { target });
        let arrived = self.status().progress().wait_leader(|leader| leader == target);
        if timeout(limit, arrived).await.is_err() {
            let message = "etcdserver: request timed out, leader transfer took too long".into();
            return Err(Failure::new(Code::Unknown, message));
        }
        tracing::info!(
            "local-member-id" = %self.status().member(),
            "old-leader-member-id" = %from,
            "new-leader-member-id" = %target,
            "leadership transfer finished"
        );
        Ok(())
    }

    /// Before a member stops: leadership goes to the voter that has been connected for longest.
    /// Failing that is only logged, the others will elect somebody.
    pub async fn hand_over_leadership(&self) {
        if self.status().progress().leader() != self.status().member() {
            return;
        }
        let voters: Vec<MemberId> =
            self.status().shared().membership().voters().map(|member| member.id).collect();
        if voters.len() <= 1 {
            return;
        }
        let others = voters.into_iter().filter(|id| *id != self.status().member());
        let connected = others.filter_map(|id| Some((self.status().active_since(id)?, id)));
        let Some((_, heir)) = connected.min() else {
            let error = Error::UnhealthyCluster.message();
            tracing::warn!("local-member-id" = %self.status().member(), error, "leadership transfer failed");
            return;
        };
        // Raft gives it up by then; an heir that goes away itself is not waited for.
        let limit = self.status().limits().election_timeout + self.status().limits().heartbeat;
        let gone = async {
            while self.status().active_since(heir).is_some() {
                sleep(self.status().limits().heartbeat).await;
            }
            let message = Error::UnhealthyCluster.message().into();
            Err(Failure::new(Code::Unavailable, message))
        };
        let transferred = tokio::select! {
            transferred = self.transfer_leader(heir, limit) => transferred,
            gone = gone => gone,
        };
        if let Err(failure) = transferred {
            let error = failure.message();
            tracing::warn!("local-member-id" = %self.status().member(), %error, "leadership transfer failed");
        }
    }

    /// How consensus stands at the moment; `None` once the member has stopped.
    pub async fn inspect(&self) -> Option<Inspection> {
        let (sender, receiver) = oneshot::channel();
        self.node().push_always(NodeEvent::Inspect(sender));
        receiver.await.ok()
    }
}
