//! Operations: everything that `etcdctl doctor` asks of a member, and the settings of the autopilot. Not
//! a service of etcd.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use api::{
    etcdserverpb::{AlarmRequest, InternalRaftRequest},
    oxetcdpb::{
        InspectRequest, InspectResponse, SetAutopilotRequest, SetAutopilotResponse,
        operations_server::Operations,
    },
};
use member_runtime::{
    auth::{Authenticator, Caller},
    backup::view,
    clock::unix_ms,
    handle::Handle,
    member_status::MemberStatus,
    oversight::Oversight,
    store_handle::StoreHandle,
};
use tonic::{Request, Response, Status};

use super::maintenance;

/// Serves `Operations`.
#[derive(Clone)]
pub(crate) struct OperationsService {
    status: Arc<MemberStatus>,
    auth: Arc<Authenticator>,
    backup: Arc<OnceLock<view::Backup>>,
    oversight: Arc<Oversight>,
    store: StoreHandle,
}

impl From<&Handle> for OperationsService {
    fn from(handle: &Handle) -> OperationsService {
        OperationsService {
            status: handle.status().clone(),
            auth: handle.auth().clone(),
            backup: handle.backup_slot().clone(),
            oversight: handle.oversight().clone(),
            store: handle.store().clone(),
        }
    }
}

#[tonic::async_trait]
impl Operations for OperationsService {
    async fn inspect(
        &self,
        request: Request<InspectRequest>,
    ) -> Result<Response<InspectResponse>, Status> {
        let caller = Caller::split(request).0;
        self.auth.require_user(&caller).await?;
        let is_admin = self.auth.require_admin(&caller).await.is_ok();
        let store = self.store.clone();
        let status = maintenance::blocking(move || Ok(maintenance::status(&store))).await?;
        let findings = self.oversight.findings();
        let members = self.status.shared().membership().clone();
        Ok(Response::new(InspectResponse {
            status: Some(status),
            members: members.members().map(membership::Member::to_proto).collect(),
            replication: if self.status.leads() { findings.replication } else { Vec::new() },
            autopilot: Some(self.oversight.policy(&members).to_proto()),
            certificates: if is_admin { findings.certificates } else { Vec::new() },
            damage: self.store.damaged().reason().unwrap_or_default(),
            room_bytes: Some(self.status.progress().db_room()),
            sync_ms: findings.sync_ms,
            unix_ms: unix_ms(),
            backup_failures: self
                .backup
                .get()
                .map_or(0, |backup| backup.status().failures_in_a_row),
        }))
    }

    async fn set_autopilot(
        &self,
        request: Request<SetAutopilotRequest>,
    ) -> Result<Response<SetAutopilotResponse>, Status> {
        let (caller, request) = Caller::split(request);
        self.auth.require_admin(&caller).await?;
        let set = request.settings.clone().unwrap_or_default();
        for (name, ms) in [("dead-after", set.dead_after_ms), ("start-within", set.start_within_ms)]
        {
            let checked =
                ms.map(|ms| config::check_autopilot_time(name, Duration::from_millis(ms)));
            checked
                .transpose()
                .map_err(|why| Status::invalid_argument(format!("oxetcd: {why}")))?;
        }
        // Members of etcd end at an entry without a request that they know. They take this one for
        // a listing of alarms, which changes nothing.
        let (alarm, set_autopilot) = (Some(AlarmRequest::default()), Some(request));
        let request = InternalRaftRequest { alarm, set_autopilot, ..Default::default() };
        self.auth.propose_as(&caller, request).await?;
        let policy = self.oversight.policy(&self.status.shared().membership());
        tracing::info!(
            enabled = policy.enabled,
            "dead-after-ms" = policy.dead_after_ms,
            "start-within-ms" = policy.start_within_ms,
            "permanent-learners" = policy.permanent_learners,
            "changed autopilot settings"
        );
        let (header, settings) = (Some(self.status.header(0)), Some(policy.to_proto()));
        Ok(Response::new(SetAutopilotResponse { header, settings }))
    }
}
