//! The Backup service, which etcd does not have: the status of the continuous backup, and full
//! backups on demand.

use api::{
    error::{Code, Error},
    oxetcdpb::{
        BackupProblem, BackupStatusRequest, BackupStatusResponse, BackupTimeline, MakeBaseRequest,
        MakeBaseResponse, backup_status_response::Doing,
    },
};
use backup::{names::Timeline, shipper};
use member_runtime::{
    auth::Caller, common::clock::unix_ms, handle::Handle, status::backup::Backup,
};

use super::{Result, failure};

const NO_BACKUP: &str =
    "oxetcd: continuous backup is not enabled on this member; start it with --backup-url";

pub(crate) async fn status(
    member: &Handle,
    _: &Caller,
    _: BackupStatusRequest,
) -> Result<BackupStatusResponse> {
    let backup = running(member)?;
    Ok(BackupStatusResponse {
        header: Some(member.status.header(0)),
        leader: member.status.progress.leader().0,
        ..to_proto(&backup.place, backup.status())
    })
}

pub(crate) async fn take_full_backup(
    member: &Handle,
    _: &Caller,
    request: MakeBaseRequest,
) -> Result<MakeBaseResponse> {
    let backup = running(member)?;
    if member.status.progress.leader() != member.status.member {
        return Err(Error::NotLeader.into());
    }
    let asked_ms = unix_ms().saturating_add_signed(-backup.status().clock_ahead_ms);
    if request.allow_unencrypted {
        backup.allow_unencrypted();
    }
    backup.take_full_backup(request.accept_timeline);
    Ok(MakeBaseResponse { header: Some(member.status.header(0)), asked_ms })
}

/// Returns the status of the backup and its restorable periods, without checking a permission.
pub fn describe(member: &Handle) -> Option<(BackupStatusResponse, Vec<(u64, u64)>)> {
    let backup = member.backup.get()?;
    let mut current = backup.status();
    let periods = std::mem::take(&mut current.periods);
    Some((to_proto(&backup.place, current), periods))
}

fn running(member: &Handle) -> Result<&Backup> {
    member.backup.get().ok_or_else(|| failure(Code::FailedPrecondition, NO_BACKUP))
}

pub(super) fn problems(status: &shipper::Status) -> Vec<BackupProblem> {
    let problems = status.problems.iter().map(|problem| BackupProblem {
        kind: problem.aspect.name().to_owned(),
        message: problem.message.clone(),
        remedy: problem.aspect.remedy().to_owned(),
    });
    problems.collect()
}

fn to_proto(place: &str, status: shipper::Status) -> BackupStatusResponse {
    let doing = match status.doing {
        shipper::Doing::Starting => Doing::Starting,
        shipper::Doing::Following => Doing::Following,
        shipper::Doing::Joining => Doing::Joining,
        shipper::Doing::AwaitingFullBackup => Doing::Beginning,
        shipper::Doing::Shipping => Doing::Shipping,
        shipper::Doing::Overflowing => Doing::Overflowing,
    };

    let timeline = |(name, revision): &(Timeline, i64)| BackupTimeline {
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
        history: status.timeline.map(|history| history.to_string()).unwrap_or_default(),
        index: status.index.0,
        revision: status.revision,
        time_ms: status.time_ms,
        entries_behind: status.entries_behind,
        behind_ms: status.behind_ms,
        base_time_ms: status.full_backup_time_ms,
        segments: status.segments,
        bytes: status.bytes,
        bases: status.full_backups,
        merged: status.merged,
        deleted: status.deleted,
        refused: status.refused,
        lost: status.lost,
        histories: status.timelines,
        failures: status.failures,
        failures_in_a_row: status.failures_in_a_row,
        last_error: status.last_error,
        restored_ms: status.restored_ms,
        checked_ms: status.checked_ms,
        verify_error: status.verify_error,
    }
}
