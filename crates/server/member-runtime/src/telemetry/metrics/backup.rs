//! Copies the status of the continuous backup to its metrics.

use ::backup::shipper::{Aspect, Doing, Status};

use super::series::Backup;

impl Backup {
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
        self.full_backup_time.set(seconds(status.full_backup_time_ms));

        let now_ms = crate::common::clock::unix_ms();
        let begun_ms = status.timeline.map_or(now_ms, |timeline| timeline.start_ms);
        let age = |ms| seconds(now_ms.saturating_sub(if ms == 0 { begun_ms } else { ms }));
        self.restored.set(age(status.restored_ms));
        self.checked.set(age(status.checked_ms));
        self.verify_failed.set(i64::from(!status.verify_error.is_empty()));
        self.ships
            .set(i64::from(matches!(status.doing, Doing::Shipping | Doing::AwaitingFullBackup)));

        let counters = [
            (&self.segments, status.segments),
            (&self.bytes, status.bytes),
            (&self.full_backups, status.full_backups),
            (&self.failures, status.failures),
            (&self.lost, status.lost),
        ];
        for (counter, value) in counters {
            counter.inc_by(value.saturating_sub(counter.get()));
        }
    }
}
