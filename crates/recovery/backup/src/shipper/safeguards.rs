//! Detects problems that cause no failed request: the backup has vanished, a test restore elsewhere
//! has failed, the backup's directory is not durable, or this member would continue it without
//! encryption.
//!
//! The first two are recorded as markers in the backup, so that all members report them, even after
//! a restart.

use super::{Aspect, Problem, Settings, Shipper, health::Safeguards};
use crate::{lineage::Fact, names::Timeline, plan::Moment};

/// The shortest interval between the listings of a follower that has no restore point.
const SEARCH_MS: u64 = 1000;

impl Shipper {
    /// Restores the timeline to which this data directory was last backed up at this backup URL.
    pub fn with_backed_up(mut self, timeline: Option<Timeline>) -> Shipper {
        self.status.backed_up = timeline.filter(|timeline| timeline.cluster == self.cluster);
        self
    }

    /// Sets the last [`super::Status::encrypted`] of this data directory.
    pub fn with_encrypted(mut self, timeline: Option<Timeline>) -> Shipper {
        self.status.encrypted = timeline;
        self
    }

    /// Checks that a listing still shows the timeline in which this member last saw a full backup.
    /// Retention deletes a timeline only once a later one has a full backup.
    pub(super) fn find_vanished(&mut self) {
        let Some(timeline) = self.status.backed_up else { return };
        let catalog = &self.listing.catalog;
        let mut later = catalog.timelines.range(timeline..);
        let remains = catalog.key(timeline).is_some()
            || later.any(|(it, contents)| {
                it.cluster == self.cluster && !contents.full_backups.is_empty()
            });
        if remains || self.safeguards.vanished_ms.is_some() {
            return;
        }
        let after_ms = self.safeguards.acknowledged_ms.map_or(0, |time_ms| time_ms + 1);
        self.safeguards.vanished_ms = Some(self.time_ms().max(after_ms));
        // A member that writes a timeline reports missing objects when it replaces them.
        if self.active.is_none() {
            self.lost(format!("timeline {timeline} is missing from the storage"));
        }
    }

    /// When the backup was last found to have vanished, unless an operator has acknowledged that.
    fn unacknowledged_loss_ms(&self) -> Option<u64> {
        let Safeguards { mut vanished_ms, mut acknowledged_ms, .. } = self.safeguards;
        let markers = self.listing.catalog.markers.iter();
        for marker in markers.filter(|marker| marker.timeline.cluster == self.cluster) {
            match marker.fact {
                Fact::Vanished(time_ms) => vanished_ms = vanished_ms.max(Some(time_ms)),
                Fact::Acknowledged(time_ms) => acknowledged_ms = acknowledged_ms.max(Some(time_ms)),
                _ => {}
            }
        }
        vanished_ms.filter(|_| vanished_ms > acknowledged_ms)
    }

    pub(super) fn acknowledge_vanishing(&mut self) {
        self.safeguards.acknowledged_ms =
            self.safeguards.acknowledged_ms.max(self.unacknowledged_loss_ms());
    }

    /// Updates the safeguards for the timeline that has the restore point.
    pub(super) fn note_restore_point(&mut self, timeline: Option<Timeline>) {
        let catalog = &self.listing.catalog;
        let guards = &mut self.safeguards;
        if std::mem::replace(&mut guards.has_point, timeline.is_some()) != timeline.is_some() {
            guards.steady_since_ms = self.tick_ms;
        }
        let last = timeline.and_then(|timeline| catalog.last_test_restore(timeline));
        let failed_ms = last.and_then(|(time_ms, has_passed)| (!has_passed).then_some(time_ms));
        // After a failed test restore, the leader takes a full backup, which depends on no stored
        // object. If the test was this member's own, it has requested one already.
        let is_new = std::mem::replace(&mut guards.failed_ms, failed_ms) != failed_ms
            && self.errors.get(Aspect::Verify).is_none();
        self.wants_full_backup |=
            is_new && self.state.leads && failed_ms > Some(self.status.full_backup_time_ms);
        if timeline.is_some() {
            self.status.backed_up = timeline;
            if self.active.as_ref().is_none_or(|active| active.markers.is_subset(&catalog.markers))
            {
                guards.vanished_ms = None;
            }
        }
    }

    /// The pause before the next listing. A follower that has just joined, or whose leader is
    /// taking the first full backup, should not report for long that nothing can be restored.
    pub(super) fn follow_ms(&self) -> u64 {
        if self.writes() || self.safeguards.has_point {
            return self.settings.follow_ms;
        }
        (self.steady_ms() / 4).max(SEARCH_MS).min(self.settings.follow_ms)
    }

    pub(super) fn is_settled(&self) -> bool {
        let Settings { follow_ms, list_ms, cut_ms, .. } = self.settings;
        let is_catching_up = self.safeguards.is_behind && !self.safeguards.has_point;
        !is_catching_up && self.steady_ms() > follow_ms + list_ms + cut_ms
    }

    /// Followers report a problem that the leader has resolved until their next listing, so the
    /// leader is not settled until then.
    pub(super) fn note_resolved_problems(&mut self) {
        let count = self.identity.rivals.len() + self.safeguard_problems().len();
        if std::mem::replace(&mut self.safeguards.problems, count) > count && self.state.leads {
            self.safeguards.steady_since_ms = self.tick_ms;
        }
    }

    fn steady_ms(&self) -> u64 {
        self.tick_ms.saturating_sub(self.safeguards.steady_since_ms)
    }

    /// Checks whether uploading without a key would continue a backup that was encrypted. A cluster
    /// that has no timeline of its own may have been restored from any of the others. The timeline
    /// is remembered, because its disappearance does not permit unencrypted uploads.
    pub(super) fn find_encrypted(&mut self) {
        let catalog = &self.listing.catalog;
        let (own, others): (Vec<_>, Vec<_>) =
            catalog.tips().into_iter().partition(|tip| self.is_own(*tip));
        let is_plain =
            own.iter().any(|tip| catalog.key(*tip) == Some(0) && !self.precedes_encrypted(*tip));
        let previous = if own.is_empty() { others } else { own };
        let listed = previous.into_iter().rfind(|tip| catalog.key(*tip) > Some(0));
        self.status.encrypted = listed.or(self.status.encrypted.filter(|_| !is_plain));
        self.safeguards.encrypted =
            self.status.encrypted.filter(|_| self.identity.key == 0 && self.active.is_none());
    }

    /// Whether a timeline is older than an encrypted one that has vanished.
    pub(super) fn precedes_encrypted(&self, timeline: Timeline) -> bool {
        let vanished =
            self.status.encrypted.filter(|seen| self.listing.catalog.key(*seen).is_none());
        Some(timeline) < vanished
    }

    /// Whether this member may start a timeline with the keys that it has.
    pub(super) fn may_begin(&self) -> bool {
        self.safeguards.encrypted.is_none() || self.safeguards.allows_unencrypted
    }

    /// Returns why the last verification failed, even if another member or a tool ran it.
    pub(super) fn verify_error(&self) -> Option<String> {
        let recorded = || {
            let time = Moment(self.safeguards.failed_ms?);
            Some(format!("a test restore of the backup failed at {time}"))
        };
        self.errors.get(Aspect::Verify).map(str::to_owned).or_else(recorded)
    }

    pub(super) fn safeguard_problems(&self) -> Vec<Problem> {
        let encrypted = self.safeguards.encrypted.filter(|_| !self.may_begin()).map(|timeline| {
            format!("timeline {timeline} is encrypted, but --backup-encryption-key is not set")
        });
        let vanished = self.unacknowledged_loss_ms().map(|time_ms| {
            format!("it was found missing at {}, so earlier states are lost", Moment(time_ms))
        });
        let found = [
            (Aspect::Location, self.safeguards.location_risk.clone()),
            (Aspect::Unencrypted, encrypted),
            (Aspect::Vanished, vanished),
            (Aspect::Verify, self.safeguards.failed_ms.and_then(|_| self.verify_error())),
        ];
        found.into_iter().filter_map(|(aspect, why)| Some(Problem::new(aspect, &why?))).collect()
    }
}
