//! Membership changes and leadership transfers (`docs/internals/spec/raft-server.md`, sections 6 and
//! 7).
//!
//! Nothing here validates a change. The callers do that, in etcd's order.

use std::time::Duration;

use api::{
    error::{Code, Error},
    ids::MemberId,
    raftpb::{ConfChange, ConfChangeType},
};
use apply::Response;
use membership::Member;
use tokio::time::{sleep, timeout};

use super::Proposer;
use crate::{
    failure::Failure,
    threads::{
        NodeEvent,
        events::{self, Inspection},
    },
};

impl Proposer {
    /// Proposes a membership change and returns the members after it. The change's ID is assigned here.
    /// A leader that is about to be removed transfers leadership first.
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
            // Otherwise the cluster would have no leader for an election timeout.
            self.hand_over_leadership().await;
        }
        self.change_members(change.id, NodeEvent::ProposeConfChange { change }).await
    }

    /// Proposes a change that this leader decided on when its status was `seen`. Fails with "too many
    /// requests" if the term or the membership has changed since, or is changing.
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
        self.node_inbox.push_always(event);
        match self.outcome(sent).await? {
            Response::Members(members) => Ok(members),
            other => panic!("a change of members is answered with members: {other:?}"),
        }
    }

    /// Transfers leadership to `target`, and waits up to `limit` until this member sees it as the
    /// leader. The caller must have checked that the target is a voter.
    pub async fn transfer_leader(&self, target: MemberId, limit: Duration) -> Result<(), Failure> {
        let from = self.status().progress().leader();
        tracing::info!(
            "local-member-id" = %self.status().member(),
            "current-leader-member-id" = %from,
            "transferee-member-id" = %target,
            "leadership transfer starting"
        );
        self.node_inbox.push_always(NodeEvent::TransferLeader { target });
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

    /// Transfers leadership to the voter that has been connected longest, before this member stops. A
    /// failure is only logged, because the others will hold an election.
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
        let Some((_, transferee)) = connected.min() else {
            let error = Error::UnhealthyCluster.message();
            tracing::warn!("local-member-id" = %self.status().member(), error, "leadership transfer failed");
            return;
        };
        // Raft abandons the transfer by this time. A transferee that disconnects is not waited for.
        let limit = self.status().limits().election_timeout + self.status().limits().heartbeat;
        let gone = async {
            while self.status().active_since(transferee).is_some() {
                sleep(self.status().limits().heartbeat).await;
            }
            let message = Error::UnhealthyCluster.message().into();
            Err(Failure::new(Code::Unavailable, message))
        };
        let transferred = tokio::select! {
            transferred = self.transfer_leader(transferee, limit) => transferred,
            gone = gone => gone,
        };
        if let Err(failure) = transferred {
            let error = failure.message();
            tracing::warn!("local-member-id" = %self.status().member(), %error, "leadership transfer failed");
        }
    }

    /// Returns the current Raft state, on which a membership change can be decided.
    pub async fn inspect(&self) -> Option<Inspection> {
        events::inspect(&self.node_inbox).await
    }
}
