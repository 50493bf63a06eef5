//! Operations: everything that `etcdctl doctor` asks of a member, and the settings of the autopilot. Not
//! a service of etcd.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use api::{
    etcdserverpb::{AlarmRequest, InternalRaftRequest},
    oxetcdpb::{
        FinalizeMigrationRequest, FinalizeMigrationResponse, InspectRequest, InspectResponse,
        SetAutopilotRequest, SetAutopilotResponse, operations_server::Operations,
    },
};
use member_runtime::{
    auth::{Authenticator, Caller},
    backup::view,
    common::clock::unix_ms,
    disk::{
        StoreHandle,
        space::{defrag, stalls},
    },
    handle::Handle,
    status::{MemberStatus, Oversight},
    telemetry::usage::Reports,
    threads::mirror_loop,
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
    reports: Reports,
    /// Finalizing a migration involves the member's threads.
    handle: Handle,
}

impl From<&Handle> for OperationsService {
    fn from(handle: &Handle) -> OperationsService {
        OperationsService {
            status: handle.status().clone(),
            auth: handle.auth().clone(),
            backup: handle.backup_slot().clone(),
            oversight: handle.oversight().clone(),
            store: handle.store().clone(),
            reports: handle.into(),
            handle: handle.clone(),
        }
    }
}

impl OperationsService {
    /// Describes the member, without a hash. Only an administrator receives everything.
    pub(crate) async fn describe(&self, is_admin: bool) -> Result<InspectResponse, Status> {
        let store = self.store.clone();
        let measure = move || Ok((maintenance::status_in_memory(&store), defrag::gain(&store)));
        let (status, defrag_frees_bytes) = maintenance::blocking(measure).await?;
        let is_ready = self.status.progress().is_ready();
        let findings = self.oversight.findings();
        let members = self.status.shared().membership().clone();
        let learners = members.learners().map(|learner| learner.id);
        let replacements =
            learners.filter(|id| repair::healing::awaited_vote(&members, *id).is_some());
        let backup = self.backup.get().map(|backup| backup.status()).unwrap_or_default();
        let mut response = InspectResponse {
            status: Some(status),
            members: members.members().map(membership::Member::to_proto).collect(),
            replication: if self.status.leads() { findings.replication } else { Vec::new() },
            autopilot: Some(self.oversight.policy(&members).to_proto()),
            certificates: if is_admin { findings.certificates } else { Vec::new() },
            damage: self.store.damaged().reason().unwrap_or_default(),
            room_bytes: Some(self.status.progress().db_room()),
            sync_ms: findings.sync_ms,
            unix_ms: unix_ms(),
            setup: Some(self.oversight.setup().to_proto(is_ready.then_some(&members), is_admin)),
            stalled_ms: stalls::longest(&self.store).as_millis() as u64,
            compact_revision: self.status.shared().store().compact_revision(),
            defrag_frees_bytes,
            expected: findings.expected,
            repair: findings.repair.into_iter().collect(),
            twins: findings.twins,
            reversibility: findings.reversibility,
            run_time_settings: Some(members.settings_hash()),
            replacements: replacements.map(|id| id.0).collect(),
            backup_failures: backup.failures_in_a_row,
            backup_problems: super::backup::problems(&backup),
            backup_is_settled: backup.is_settled,
            ..InspectResponse::default()
        };
        if is_admin {
            let setup = self.oversight.setup();
            response.shared_settings = setup.shared_settings(backup.key);
            response.audit_log_risk = setup.audit_log_risk().unwrap_or_default().to_owned();
            self.reports.inspect(&mut response).await;
        }
        Ok(response)
    }
}

#[tonic::async_trait]
impl Operations for OperationsService {
    async fn inspect(
        &self,
        request: Request<InspectRequest>,
    ) -> Result<Response<InspectResponse>, Status> {
        let (caller, InspectRequest { hash_revision }) = Caller::split(request);
        self.auth.require_user(&caller).await?;
        let admin = self.auth.require_admin(&caller).await;
        let is_admin = admin.is_ok();
        let mut hash = None;
        if let Some(revision) = hash_revision {
            admin?;
            hash = Some(maintenance::hash_kv(&self.store, revision).await?);
        }
        Ok(Response::new(InspectResponse { hash, ..self.describe(is_admin).await? }))
    }

    async fn finalize_migration(
        &self,
        request: Request<FinalizeMigrationRequest>,
    ) -> Result<Response<FinalizeMigrationResponse>, Status> {
        let (caller, _) = Caller::split(request);
        self.auth.require_admin(&caller).await?;
        let handle = self.handle.clone();
        let was_reversible =
            maintenance::blocking(move || Ok(mirror_loop::finalize(&handle))).await?;
        let was_reversible =
            was_reversible.map_err(|error| Status::internal(format!("oxetcd: {error:#}")))?;
        let header = Some(self.status.header(0));
        Ok(Response::new(FinalizeMigrationResponse { header, was_reversible }))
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
        self.handle.admission().propose(&caller, request).await?;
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
