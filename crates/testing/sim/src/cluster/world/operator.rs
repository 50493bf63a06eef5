//! The operator fills a new cluster, compacts it periodically, and frees space after a NOSPACE
//! alarm. It does not wait for the responses, but the model applies these requests like all others.

use api::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DeleteRangeRequest, InternalRaftRequest,
    RequestHeader, alarm_request::AlarmAction,
};
use prost::Message;
use raft_node::Input;
use rand::RngExt;

use super::{Event, World};
use crate::{cluster::member::Live, requests, verdict::RunError};

/// The interval between the operator's turns.
const TURN_US: u64 = 200_000;

impl World {
    pub(super) fn operator_acts(&mut self) -> Result<(), RunError> {
        if self.quiet {
            return Ok(());
        }
        self.after(TURN_US, Event::Operator);
        let Some(leader) = self.leader() else { return Ok(()) };
        let Some(shared) = self.live(leader).map(Live::shared) else {
            return Ok(());
        };
        let nothing = InternalRaftRequest::default;
        let mut requests = Vec::new();
        if !std::mem::replace(&mut self.operator.has_set_up, true) {
            requests = requests::setup(&mut self.rng, &self.swarm.shape);
        }
        let alarms: Vec<_> = shared.alarms().list(AlarmType::Nospace as i32).collect();
        let frees = !alarms.is_empty() && self.rng.random_bool(0.2);
        let is_due = |every_ms| self.operator.compacted_us + every_ms * 1000 <= self.now_us;
        if frees || self.swarm.compaction_ms.is_some_and(is_due) {
            self.operator.compacted_us = self.now_us;
            let revision = shared.store.revision() - self.rng.random_range(0..10);
            let compaction = Some(CompactionRequest { revision, physical: self.rng.random() });
            requests.push(InternalRaftRequest { compaction, ..nothing() });
        }
        if frees {
            self.count("NOSPACE alarms disarmed");
            let (key, range_end) = requests::span(&mut self.rng, &self.swarm.shape);
            let delete_range = Some(DeleteRangeRequest { key, range_end, prev_kv: false });
            requests.push(InternalRaftRequest { delete_range, ..nothing() });
            requests.extend(alarms.iter().map(|it| alarm(AlarmAction::Deactivate, it.member_id)));
            let now_ms = self.clock(leader);
            self.attempt(leader, |live| live.defragment(now_ms))?;
        }
        requests.into_iter().try_for_each(|request| self.propose_as_root(leader, request))
    }

    /// Raises the alarm for a member that has applied a write beyond its quota.
    pub(super) fn raise_no_space(&mut self, member: u64) -> Result<(), RunError> {
        self.count("writes beyond the quota");
        self.propose_as_root(member, alarm(AlarmAction::Activate, member))
    }

    pub(super) fn propose_as_root(
        &mut self,
        member: u64,
        request: InternalRaftRequest,
    ) -> Result<(), RunError> {
        let id = self.id();
        let Some(live) = self.live(member) else { return Ok(()) };
        let request = InternalRaftRequest { header: Some(live.root_header(id)), ..request };
        self.feed(member, Input::Propose { ticket: id, data: request.encode_to_vec().into() })
    }
}

impl Live {
    /// Returns the header of a request that the member makes on its own behalf.
    pub(super) fn root_header(&self, id: u64) -> RequestHeader {
        let auth = self.workers.env.shared.auth();
        let root = if auth.is_enabled() { auth.root() } else { auth::Identity::anonymous() };
        RequestHeader { id, username: root.user, auth_revision: root.revision }
    }
}

pub(super) fn alarm(action: AlarmAction, member_id: u64) -> InternalRaftRequest {
    let alarm = AlarmRequest { action: action as i32, member_id, alarm: AlarmType::Nospace as i32 };
    InternalRaftRequest { alarm: Some(alarm), ..InternalRaftRequest::default() }
}
