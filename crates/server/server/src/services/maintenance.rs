//! Maintenance: status, hashes, alarms, defragmentation (`docs/internals/spec/grpc.md`, section 8).

use std::{
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};

use api::{
    error::Error,
    etcdserverpb::{
        AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, DowngradeInfo,
        DowngradeRequest, DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest,
        HashResponse, InternalRaftRequest, MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest,
        SnapshotResponse, StatusRequest, StatusResponse, alarm_request::AlarmAction,
        maintenance_server::Maintenance,
    },
    ids::MemberId,
    version,
};
use apply::Response as Applied;
use futures_core::Stream;
use membership::Downgrade;
use tonic::{Request, Response, Status};

use member_runtime::{
    admission::{Proposer, checks::Admission},
    auth::{Authenticator, Caller},
    common::Failure,
    disk::{StoreHandle, space},
    handle::Handle,
    status::MemberStatus,
    telemetry::Observers,
    threads::storage_loop,
};

use crate::periodic::cluster_version::{self, downgrade};

/// Serves `Maintenance`.
#[derive(Clone)]
pub(crate) struct MaintenanceService {
    status: Arc<MemberStatus>,
    admission: Arc<Admission>,
    auth: Arc<Authenticator>,
    downgrades: downgrade::Downgrades,
    observers: Arc<Observers>,
    proposer: Arc<Proposer>,
    store: StoreHandle,
}

impl From<&Handle> for MaintenanceService {
    fn from(handle: &Handle) -> MaintenanceService {
        MaintenanceService {
            status: handle.status().clone(),
            admission: handle.admission().clone(),
            auth: handle.auth().clone(),
            downgrades: downgrade::Downgrades::from(handle),
            observers: handle.observers().clone(),
            proposer: handle.proposer().clone(),
            store: handle.store().clone(),
        }
    }
}

/// Transfers of leadership and defragmentations have no time limit but their client's.
const UNTIL_THE_CLIENT_LEAVES: Duration = Duration::from_secs(u32::MAX as u64);

type Snapshots = Pin<Box<dyn Stream<Item = Result<SnapshotResponse, Status>> + Send>>;

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    type SnapshotStream = Snapshots;

    async fn alarm(
        &self,
        request: Request<AlarmRequest>,
    ) -> Result<Response<AlarmResponse>, Status> {
        let (caller, request) = Caller::split(request);
        match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => self.auth.require_user(&caller).await?,
            _ => self.auth.require_admin(&caller).await?,
        }
        if AlarmAction::try_from(request.action).is_err() {
            // Real etcd crashes here; nothing of it reaches raft.
            let message = format!("etcdserver: unknown alarm action {}", request.action);
            return Err(Status::invalid_argument(message));
        }
        let alarm = Some(request);
        let request = InternalRaftRequest { alarm, ..Default::default() };
        match self.admission.propose(&caller, request).await? {
            Applied::Alarm(mut response) => {
                self.status.complete_header(&mut response.header);
                Ok(Response::new(response))
            }
            other => unreachable!("an alarm request was answered by {other:?}"),
        }
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        self.auth.require_user(&Caller::split(request).0).await?;
        // A view of the store waits for a disk that hangs, which the thread of connections must not.
        let handle = self.store.clone();
        Ok(Response::new(blocking(move || Ok(status(&handle))).await?))
    }

    /// Answers when the space is given back, or after four fifths of the client's time: the copy is
    /// slow on purpose, nobody waits for it, and a deadline that does for etcd must do here.
    async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        let deadline = http_stack::grpc::deadline(&request.metadata().clone().into_headers());
        self.auth.require_admin(&Caller::split(request).0).await?;
        let patience = deadline.map_or(UNTIL_THE_CLIENT_LEAVES, |deadline| deadline / 5 * 4);
        space::defrag::request(&self.store, patience).await?;
        Ok(Response::new(DefragmentResponse { header: Some(self.status.header(0)) }))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        self.auth.require_admin(&Caller::split(request).0).await?;
        let handle = self.store.clone();
        let began = Instant::now();
        let hash = blocking(move || {
            storage_loop::flush(&handle);
            Ok(backend::hash_all(&*handle.backend().read()?)?)
        })
        .await?;
        self.observers.metrics().store.hash.observe(began.elapsed().as_secs_f64());
        Ok(Response::new(HashResponse { header: Some(self.status.header(0)), hash }))
    }

    async fn hash_kv(
        &self,
        request: Request<HashKvRequest>,
    ) -> Result<Response<HashKvResponse>, Status> {
        let (caller, HashKvRequest { revision }) = Caller::split(request);
        self.auth.require_admin(&caller).await?;
        Ok(Response::new(hash_kv(&self.store, revision).await?))
    }

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<Snapshots>, Status> {
        // `etcdutl rebuild` asks for the v2 keys, too: a member cannot do without them.
        let with_v2 = request.metadata().contains_key("oxetcd-v2-keys");
        self.auth.require_admin(&Caller::split(request).0).await?;
        let messages = super::snapshot::stream(&self.store, with_v2).await;
        Ok(Response::new(Box::pin(messages)))
    }

    async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let (caller, request) = Caller::split(request);
        self.auth.require_admin(&caller).await?;
        let target = MemberId(request.target_id);
        self.observers.audit().note(|details| details.name("target_member", target));
        if self.status.progress().leader() != self.status.member() {
            return Err(Failure::from(Error::NotLeader).into());
        }
        let known = self
            .status
            .shared()
            .membership()
            .members()
            .any(|member| member.id == target && !member.is_learner);
        if !known {
            return Err(Failure::from(Error::BadLeaderTransferee).into());
        }
        self.proposer.transfer_leader(target, UNTIL_THE_CLIENT_LEAVES).await?;
        Ok(Response::new(MoveLeaderResponse { header: Some(self.status.header(0)) }))
    }

    async fn downgrade(
        &self,
        request: Request<DowngradeRequest>,
    ) -> Result<Response<DowngradeResponse>, Status> {
        let (caller, request) = Caller::split(request);
        self.auth.require_admin(&caller).await?;
        let answer = downgrade::downgrade(&self.downgrades, request).await?;
        Ok(Response::new(answer))
    }
}

/// Hashes the history up to `revision`.
pub(super) async fn hash_kv(store: &StoreHandle, revision: i64) -> Result<HashKvResponse, Failure> {
    let (handle, began) = (store.clone(), Instant::now());
    let hash = blocking(move || Ok(handle.status().shared().store().hash_kv(revision)?)).await?;
    store.observers().metrics().store.hash_rev.observe(began.elapsed().as_secs_f64());
    Ok(HashKvResponse {
        header: Some(store.status().header(0)),
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        hash_revision: hash.revision,
    })
}

/// Runs `work` where blocking is allowed.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    executor::blocking(work).await.unwrap_or_else(|_| Err(Error::Stopped.into()))
}

fn status(handle: &StoreHandle) -> StatusResponse {
    let mut status = status_in_memory(handle);
    if space::stalls::troubles(handle).next().is_none() {
        match cluster_version::storage::version(handle) {
            Ok(version) => {
                status.storage_version = version.map(|it| it.to_string()).unwrap_or_default()
            }
            // The operator of a corrupt member needs the rest of the status.
            Err(failure) => status.errors.push(failure.message().to_owned()),
        }
    }
    status
}

/// Returns the status without the storage version. Even opening a read transaction can block on a
/// stalled disk, so this does not touch the backend.
pub(super) fn status_in_memory(handle: &StoreHandle) -> StatusResponse {
    let in_use = handle.status().progress().db_counted();
    let leader = handle.status().progress().leader();
    let mut errors = Vec::new();
    if leader == MemberId(0) {
        errors.push(Error::NoLeader.message().to_owned());
    }
    errors.extend(handle.status().shared().alarms().texts());
    errors.extend(space::keeper::trouble(handle));
    errors.extend(space::stalls::troubles(handle));
    let downgrade_info = {
        let membership = handle.status().shared().membership();
        let Downgrade { enabled, target_version } = membership.downgrade().clone();
        DowngradeInfo { enabled, target_version }
    };
    StatusResponse {
        // The doctor relies on the revision being read before the commit index.
        header: Some(handle.status().header(0)),
        version: version::SERVER.to_owned(),
        // Reports the size that the quota counts: free pages are used again, and cost nothing.
        db_size: in_use as i64,
        leader: leader.0,
        raft_index: handle.status().progress().committed().0,
        raft_term: handle.status().progress().term().0,
        raft_applied_index: handle.status().progress().applied().0,
        errors,
        db_size_in_use: in_use as i64,
        is_learner: handle.status().is_learner(),
        storage_version: String::new(),
        db_size_quota: handle.status().limits().quota_bytes,
        downgrade_info: Some(downgrade_info),
    }
}
