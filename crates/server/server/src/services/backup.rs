//! The continuous backup of this member: its status, and full backups on demand. etcd has no such service.

use std::sync::{Arc, OnceLock};

use api::{
    error::Error,
    oxetcdpb::{
        BackupProblem, BackupStatusRequest, BackupStatusResponse, BackupTimeline, MakeBaseRequest,
        MakeBaseResponse, backup_server::Backup, backup_status_response::Doing,
    },
};
use backup::{names::History, shipper};
use member_runtime::{
    auth::{Authenticator, Caller},
    backup::view,
    common::{Failure, clock::unix_ms},
    handle::Handle,
    status::MemberStatus,
};
use tonic::{Request, Response, Status};

/// Serves `Backup`.
#[derive(Clone)]
pub(crate) struct BackupService {
    status: Arc<MemberStatus>,
    auth: Arc<Authenticator>,
    backup: Arc<OnceLock<view::Backup>>,
}

impl From<&Handle> for BackupService {
    fn from(handle: &Handle) -> BackupService {
        BackupService {
            status: handle.status().clone(),
            auth: handle.auth().clone(),
            backup: handle.backup_slot().clone(),
        }
    }
}

/// The answer of a member without a backup.
const NO_BACKUP: &str =
    "oxetcd: continuous backup is not enabled on this member; start it with --backup-url";

#[tonic::async_trait]
impl Backup for BackupService {
    async fn status(
        &self,
        request: Request<BackupStatusRequest>,
    ) -> Result<Response<BackupStatusResponse>, Status> {
        self.auth.require_admin(&Caller::split(request).0).await?;
        let backup = self.running()?;
        Ok(Response::new(BackupStatusResponse {
            header: Some(self.status.header(0)),
            leader: self.status.progress().leader().0,
            ..status(backup.place(), backup.status())
        }))
    }

    async fn make_base(
        &self,
        request: Request<MakeBaseRequest>,
    ) -> Result<Response<MakeBaseResponse>, Status> {
        let (caller, request) = Caller::split(request);
        self.auth.require_admin(&caller).await?;
        let backup = self.running()?;
        if self.status.progress().leader() != self.status.member() {
            return Err(Failure::from(Error::NotLeader).into());
        }
        let asked_ms = unix_ms().saturating_add_signed(-backup.status().clock_ahead_ms);
        if request.allow_unencrypted {
            backup.allow_unencrypted();
        }
        backup.make_base(request.accept_timeline);
        Ok(Response::new(MakeBaseResponse { header: Some(self.status.header(0)), asked_ms }))
    }
}

impl BackupService {
    /// Returns the status of the backup and its restorable periods, without checking a permission.
    pub(crate) fn describe(&self) -> Option<(BackupStatusResponse, Vec<(u64, u64)>)> {
        let backup = self.backup.get()?;
        let mut current = backup.status();
        let periods = std::mem::take(&mut current.periods);
        Some((status(backup.place(), current), periods))
    }

    /// The backup of this member, if it has one.
    fn running(&self) -> Result<&view::Backup, Status> {
        self.backup.get().ok_or_else(|| Status::failed_precondition(NO_BACKUP))
    }
}

/// The problems of a backup, as clients receive them.
pub(super) fn problems(status: &shipper::Status) -> Vec<BackupProblem> {
    let problems = status.problems.iter().map(|problem| BackupProblem {
        kind: problem.aspect.name().to_owned(),
        message: problem.message.clone(),
        remedy: problem.aspect.remedy().to_owned(),
    });
    problems.collect()
}

fn status(place: &str, status: shipper::Status) -> BackupStatusResponse {
    let doing = match status.doing {
        shipper::Doing::Starting => Doing::Starting,
        shipper::Doing::Following => Doing::Following,
        shipper::Doing::Joining => Doing::Joining,
        shipper::Doing::Beginning => Doing::Beginning,
        shipper::Doing::Shipping => Doing::Shipping,
        shipper::Doing::Overflowing => Doing::Overflowing,
    };
    let timeline = |(name, revision): &(History, i64)| BackupTimeline {
        name: name.to_string(),
        revision: *revision,
    };
    BackupStatusResponse {
        header: None,
        leader: 0,
        other_timelines: status.other_timelines.iter().map(timeline).collect(),
        problems: problems(&status),
        healthy: Some(status.problems.is_empty()),
        doing: doing.into(),
        url: place.to_owned(),
        history: status.history.map(|history| history.to_string()).unwrap_or_default(),
        index: status.index.0,
        revision: status.revision,
        time_ms: status.time_ms,
        entries_behind: status.entries_behind,
        behind_ms: status.behind_ms,
        base_time_ms: status.base_time_ms,
        segments: status.segments,
        bytes: status.bytes,
        bases: status.bases,
        merged: status.merged,
        deleted: status.deleted,
        refused: status.refused,
        lost: status.lost,
        histories: status.histories,
        failures: status.failures,
        failures_in_a_row: status.failures_in_a_row,
        last_error: status.last_error,
        restored_ms: status.restored_ms,
        checked_ms: status.checked_ms,
        verify_error: status.verify_error,
    }
}
