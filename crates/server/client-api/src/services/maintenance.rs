//! The Maintenance service: status, hashes, alarms, defragmentation, snapshots, leadership
//! transfers and downgrades (`docs/internals/spec/grpc.md`, section 8).

use std::time::Duration;

use api::{
    error::{Code, Error},
    etcdserverpb::{
        AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse, DowngradeInfo,
        DowngradeRequest, DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest,
        HashResponse, InternalRaftRequest, MoveLeaderRequest, MoveLeaderResponse, SnapshotRequest,
        SnapshotResponse, StatusRequest, StatusResponse, alarm_request::AlarmAction,
    },
    ids::MemberId,
    version,
};
use apply::Response as Applied;
use member_runtime::{
    auth::Caller,
    disk::{self, StoreHandle, space},
    handle::Handle,
    operations::downgrade,
};
use membership::Downgrade;
use tonic::metadata::MetadataMap;

use super::{Messages, Result, failure};

/// Leadership transfers and defragmentations are limited only by their client's deadline.
const NO_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);

pub(crate) async fn alarm(
    member: &Handle,
    caller: &Caller,
    request: AlarmRequest,
) -> Result<AlarmResponse> {
    if request.action != AlarmAction::Get as i32 {
        member.auth.require_admin(caller).await?;
    }
    if AlarmAction::try_from(request.action).is_err() {
        // etcd crashes on such a request, so it must not reach Raft.
        let message = format!("etcdserver: unknown alarm action {}", request.action);
        return Err(failure(Code::InvalidArgument, message));
    }
    let alarm = Some(request);
    let request = InternalRaftRequest { alarm, ..Default::default() };
    match member.admission.propose(caller, request).await? {
        Applied::Alarm(mut response) => {
            member.status.complete_header(&mut response.header);
            Ok(response)
        }
        other => unreachable!("an alarm request resulted in {other:?}"),
    }
}

pub async fn status(member: &Handle, _: &Caller, _: StatusRequest) -> Result<StatusResponse> {
    let mut status = status_in_memory(&member.store);
    match member.store.storage_version() {
        Ok(version) => {
            status.storage_version = version.map(|it| it.to_string()).unwrap_or_default();
        }
        // The operator of a corrupt member needs the rest of the status.
        Err(error) => status.errors.push(error.message().to_owned()),
    }
    Ok(status)
}

/// Responds when the space has been freed, or after four fifths of the client's timeout. The copy
/// is throttled and blocks no request, so it may take longer than in etcd, but a timeout that suits
/// etcd must not fail here.
pub(crate) async fn defragment(
    member: &Handle,
    _: &Caller,
    _: DefragmentRequest,
    metadata: &MetadataMap,
) -> Result<DefragmentResponse> {
    let deadline = http_stack::grpc::deadline(metadata.as_ref());
    let timeout = deadline.map_or(NO_TIMEOUT, |deadline| deadline / 5 * 4);
    space::defrag::request(&member.store, timeout).await?;
    Ok(DefragmentResponse { header: member.status.optional_header() })
}

pub async fn hash(member: &Handle, _: &Caller, _: HashRequest) -> Result<HashResponse> {
    let handle = member.store.clone();
    let hash = blocking(move || {
        let _timer = handle.observers.metrics.store.hash.start_timer();
        disk::flush(&handle);
        Ok(backend::hash_all(&*handle.backend.read()?)?)
    })
    .await?;
    Ok(HashResponse { header: Some(member.status.header(0)), hash })
}

pub(crate) async fn hash_kv(
    member: &Handle,
    _: &Caller,
    request: HashKvRequest,
) -> Result<HashKvResponse> {
    hash_history(&member.store, request.revision).await
}

pub(crate) async fn snapshot(
    member: &Handle,
    _: &Caller,
    _: SnapshotRequest,
    metadata: &MetadataMap,
) -> Result<Messages<SnapshotResponse>> {
    // `etcdutl rebuild` also requests the v2 keys, because a member needs them.
    let with_v2 = metadata.contains_key("oxetcd-v2-keys");
    Ok(Box::pin(super::snapshot::stream(&member.store, with_v2).await))
}

pub(crate) async fn move_leader(
    member: &Handle,
    _: &Caller,
    request: MoveLeaderRequest,
) -> Result<MoveLeaderResponse> {
    let target = MemberId(request.target_id);
    member.observers().audit.note(|details| details.name("target_member", target));
    if member.status.progress.leader() != member.status.member {
        return Err(Error::NotLeader.into());
    }
    let known =
        member.status.shared.membership().members().any(|it| it.id == target && !it.is_learner);
    if !known {
        return Err(Error::BadLeaderTransferee.into());
    }
    member.proposer.transfer_leader(target, NO_TIMEOUT).await?;
    Ok(MoveLeaderResponse { header: member.status.optional_header() })
}

pub(crate) async fn downgrade(
    member: &Handle,
    _: &Caller,
    request: DowngradeRequest,
) -> Result<DowngradeResponse> {
    downgrade::downgrade(member, request).await
}

pub(super) async fn hash_history(store: &StoreHandle, revision: i64) -> Result<HashKvResponse> {
    let handle = store.clone();
    let hash = blocking(move || {
        let _timer = handle.observers.metrics.store.hash_rev.start_timer();
        Ok(handle.status.shared.store.hash_kv(revision)?)
    })
    .await?;
    Ok(HashKvResponse {
        header: Some(store.status.header(0)),
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        hash_revision: hash.revision,
    })
}

/// Runs `work` where blocking is allowed.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    executor::blocking(work).await.unwrap_or_else(|_| Err(Error::Stopped.into()))
}

/// Returns the status without the storage version. Even opening a read transaction can block on a
/// stalled disk, so this does not touch the backend.
pub(super) fn status_in_memory(handle: &StoreHandle) -> StatusResponse {
    let in_use = handle.status.progress.db_counted();
    let leader = handle.status.progress.leader();
    let mut errors = Vec::new();
    if leader == MemberId(0) {
        errors.push(Error::NoLeader.message().to_owned());
    }
    errors.extend(handle.status.shared.alarms().texts());
    errors.extend(handle.corrupt_rows.reason());
    errors.extend(space::keeper::trouble(handle));
    errors.extend(space::stalls::troubles(handle));

    let downgrade_info = {
        let membership = handle.status.shared.membership();
        let Downgrade { enabled, target_version } = membership.downgrade().clone();
        DowngradeInfo { enabled, target_version }
    };

    StatusResponse {
        // The doctor relies on the revision being read before the commit index.
        header: Some(handle.status.header(0)),
        version: version::SERVER.to_owned(),
        // This is the size that the quota counts. It excludes free pages, because they are reused.
        db_size: in_use as i64,
        leader: leader.0,
        raft_index: handle.status.progress.committed().0,
        raft_term: handle.status.progress.term().0,
        raft_applied_index: handle.status.progress.applied().0,
        errors,
        db_size_in_use: in_use as i64,
        is_learner: handle.status.is_learner(),
        storage_version: String::new(),
        db_size_quota: handle.status.limits.quota_bytes,
        downgrade_info: Some(downgrade_info),
    }
}
