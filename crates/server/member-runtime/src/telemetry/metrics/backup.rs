//! Series of the backup. Only a member with `--backup-url` has them.

use ::backup::shipper::{Aspect, Doing, Status};
use prometheus::{IntCounter, IntGauge, IntGaugeVec, Registry};

use super::{counter, gauge, labelled};

/// The series that show the shipper's [`Status`].
pub(crate) struct Backup {
    healthy: IntGauge,
    problems: IntGaugeVec,
    lag: IntGauge,
    revision: IntGauge,
    entries: IntGauge,
    time: IntGauge,
    base_time: IntGauge,
    restored: IntGauge,
    checked: IntGauge,
    verify_failed: IntGauge,
    ships: IntGauge,
    segments: IntCounter,
    bytes: IntCounter,
    bases: IntCounter,
    failures: IntCounter,
    lost: IntCounter,
}

impl Backup {
    pub(super) fn new(r: &Registry) -> Backup {
        let problems = labelled(
            r,
            "oxetcd_backup_problem",
            "1 for each kind of problem that the backup has, otherwise 0.",
            "problem",
        );
        for aspect in Aspect::ALL {
            problems.with_label_values(&[aspect.name()]).set(0);
        }
        Backup {
            healthy: gauge(
                r,
                "oxetcd_backup_healthy",
                "1 if recent writes can be restored and the backup has no problem, otherwise 0.",
            ),
            problems,
            lag: gauge(
                r,
                "oxetcd_backup_lag_seconds",
                "Age of the oldest committed write that could not be restored at the last check.",
            ),
            revision: gauge(
                r,
                "oxetcd_backup_revision",
                "Latest revision known to be restorable from the backup.",
            ),
            entries: gauge(
                r,
                "oxetcd_backup_pending_entries",
                "Committed Raft entries that are not yet confirmed to be restorable.",
            ),
            time: gauge(
                r,
                "oxetcd_backup_last_time_seconds",
                "Unix time of the latest restore point.",
            ),
            base_time: gauge(
                r,
                "oxetcd_backup_base_time_seconds",
                "Unix time of the latest full backup, or 0 if there is none.",
            ),
            restored: gauge(
                r,
                "oxetcd_backup_restored_age_seconds",
                "Time since a test restore last verified the backup, or the age of the backup \
             timeline if none has.",
            ),
            checked: gauge(
                r,
                "oxetcd_backup_checked_age_seconds",
                "Time since the backup was last verified by a test restore or by checksums, or \
             the age of the backup timeline if it never was.",
            ),
            verify_failed: gauge(
                r,
                "oxetcd_backup_verify_failed",
                "1 if the latest verification of the backup failed, otherwise 0.",
            ),
            ships: gauge(
                r,
                "oxetcd_backup_is_shipping",
                "1 if this member is the one that uploads the backup, otherwise 0.",
            ),
            segments: counter(
                r,
                "oxetcd_backup_segments_total",
                "Backup segments (batches of Raft entries) uploaded by this member.",
            ),
            bytes: counter(
                r,
                "oxetcd_backup_bytes_total",
                "Uncompressed size of the backup segments uploaded by this member.",
            ),
            bases: counter(r, "oxetcd_backup_bases_total", "Full backups uploaded by this member."),
            failures: counter(
                r,
                "oxetcd_backup_failures_total",
                "Requests to the backup storage that failed or timed out.",
            ),
            lost: counter(
                r,
                "oxetcd_backup_lost_total",
                "Times that successfully uploaded objects were later missing or corrupt.",
            ),
        }
    }

    /// Shows a status.
    pub(crate) fn show(&self, status: &Status) {
        let seconds = |ms: u64| i64::try_from(ms / 1000).unwrap_or(i64::MAX);
        self.healthy.set(i64::from(status.problems.is_empty()));
        for name in Aspect::ALL.map(Aspect::name) {
            let has = status.problems.iter().any(|problem| problem.aspect.name() == name);
            self.problems.with_label_values(&[name]).set(i64::from(has));
        }
        self.lag.set(seconds(status.behind_ms));
        self.revision.set(status.revision);
        self.entries.set(i64::try_from(status.entries_behind).unwrap_or(i64::MAX));
        self.time.set(seconds(status.time_ms));
        self.base_time.set(seconds(status.base_time_ms));
        let now_ms = crate::common::clock::unix_ms();
        let begun_ms = status.history.map_or(now_ms, |history| history.start_ms);
        let age = |ms| seconds(now_ms.saturating_sub(if ms == 0 { begun_ms } else { ms }));
        self.restored.set(age(status.restored_ms));
        self.checked.set(age(status.checked_ms));
        self.verify_failed.set(i64::from(!status.verify_error.is_empty()));
        self.ships.set(i64::from(matches!(status.doing, Doing::Shipping | Doing::Beginning)));
        let counters = [
            (&self.segments, status.segments),
            (&self.bytes, status.bytes),
            (&self.bases, status.bases),
            (&self.failures, status.failures),
            (&self.lost, status.lost),
        ];
        for (counter, value) in counters {
            counter.inc_by(value.saturating_sub(counter.get()));
        }
    }
}
