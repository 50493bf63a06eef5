//! Detects problems that cause no failed request: the backup has vanished, a test restore elsewhere
//! has failed, the backup's directory is not durable, or this member would continue it without
//! encryption.
//!
//! The first two are recorded as markers in the backup, so that all members report them, even after
//! a restart.

use super::{
    context::Context,
    identity::Identity,
    status::{Aspect, Problem},
};
use crate::{catalog::Catalog, lineage::Fact, names::Timeline, plan::Moment};

/// The findings of the safeguards, and the operator's decisions about them.
#[derive(Debug, Default)]
pub(super) struct Safeguards {
    /// See [`super::Status::backed_up`].
    pub(super) backed_up: Option<Timeline>,
    /// When this member found the backup gone, until a marker records that or the backup is back.
    vanished_ms: Option<u64>,
    /// The time of the last vanishing that an operator has acknowledged to this member.
    acknowledged_ms: Option<u64>,
    /// When the last test restore failed, unless a later one has succeeded.
    pub(super) failed_ms: Option<u64>,
    /// See [`super::Status::encrypted`].
    pub(super) encrypted: Option<Timeline>,
    /// The encrypted timeline that this member, which has no key, would have to continue.
    needs_key_for: Option<Timeline>,
    pub(super) allows_unencrypted: bool,
    pub(super) location_risk: Option<String>,
}

impl Safeguards {
    /// The facts that the leader adds to the timeline that it writes.
    pub(super) fn facts(&self) -> impl Iterator<Item = Fact> {
        self.vanished_ms
            .map(Fact::Vanished)
            .into_iter()
            .chain(self.acknowledged_ms.map(Fact::Acknowledged))
    }

    /// Checks that a listing still shows the timeline in which this member last saw a full backup.
    /// Retention deletes a timeline only once a later one has a full backup.
    pub(super) fn find_vanished(&mut self, cx: &mut Context, is_writing: bool) {
        let Some(timeline) = self.backed_up else { return };
        let catalog = &cx.listing.catalog;
        let mut later = catalog.timelines.range(timeline..);
        let remains = catalog.key(timeline).is_some()
            || later.any(|(it, contents)| {
                it.cluster == timeline.cluster && !contents.full_backups.is_empty()
            });
        if remains || self.vanished_ms.is_some() {
            return;
        }

        let after_ms = self.acknowledged_ms.map_or(0, |time_ms| time_ms + 1);
        self.vanished_ms = Some(cx.member.time_ms().max(after_ms));
        // A member that writes a timeline reports missing objects when it replaces them.
        if !is_writing {
            cx.counters.note_loss(format!("timeline {timeline} is missing from the storage"));
        }
    }

    /// When the backup was last found to have vanished, unless an operator has acknowledged that.
    fn unacknowledged_loss_ms(&self, cx: &Context, identity: &Identity) -> Option<u64> {
        let Safeguards { mut vanished_ms, mut acknowledged_ms, .. } = *self;
        let markers = cx.listing.catalog.markers.iter();
        for marker in markers.filter(|marker| marker.timeline.cluster == identity.cluster) {
            match marker.fact {
                Fact::Vanished(time_ms) => vanished_ms = vanished_ms.max(Some(time_ms)),
                Fact::Acknowledged(time_ms) => acknowledged_ms = acknowledged_ms.max(Some(time_ms)),
                _ => {}
            }
        }
        vanished_ms.filter(|_| vanished_ms > acknowledged_ms)
    }

    pub(super) fn acknowledge_vanishing(&mut self, cx: &Context, identity: &Identity) {
        self.acknowledged_ms = self.acknowledged_ms.max(self.unacknowledged_loss_ms(cx, identity));
    }

    /// Notes that a timeline can be restored. A vanishing is remembered until it `is_marked` there.
    pub(super) fn note_backed_up(&mut self, timeline: Timeline, is_marked: bool) {
        self.backed_up = Some(timeline);
        if is_marked {
            self.vanished_ms = None;
        }
    }

    /// Looks up the last test restore of the timeline that has the restore point. Returns its time
    /// if it has failed, and this member did not know that yet.
    pub(super) fn find_failed_restore(
        &mut self,
        cx: &Context,
        timeline: Option<Timeline>,
    ) -> Option<u64> {
        let last = timeline.and_then(|timeline| cx.listing.catalog.last_test_restore(timeline));
        let failed_ms = last.and_then(|(time_ms, has_passed)| (!has_passed).then_some(time_ms));
        let is_new = std::mem::replace(&mut self.failed_ms, failed_ms) != failed_ms;
        failed_ms.filter(|_| is_new && cx.errors.get(Aspect::Verify).is_none())
    }

    /// Checks whether uploading without a key would continue a backup that was encrypted. A cluster
    /// that has no timeline of its own may have been restored from any of the others. The timeline
    /// is remembered, because its disappearance does not permit unencrypted uploads.
    pub(super) fn find_encrypted(
        &mut self,
        catalog: &Catalog,
        identity: &Identity,
        is_writing: bool,
    ) {
        let (own, others): (Vec<_>, Vec<_>) =
            catalog.tips().into_iter().partition(|tip| identity.is_own(catalog, *tip));
        let is_plain = own
            .iter()
            .any(|tip| catalog.key(*tip) == Some(0) && !self.precedes_encrypted(catalog, *tip));
        let previous = if own.is_empty() { others } else { own };
        let listed = previous.into_iter().rfind(|tip| catalog.key(*tip) > Some(0));
        self.encrypted = listed.or(self.encrypted.filter(|_| !is_plain));
        self.needs_key_for = self.encrypted.filter(|_| identity.key == 0 && !is_writing);
    }

    /// Whether a timeline is older than an encrypted one that has vanished.
    pub(super) fn precedes_encrypted(&self, catalog: &Catalog, timeline: Timeline) -> bool {
        let vanished = self.encrypted.filter(|seen| catalog.key(*seen).is_none());
        Some(timeline) < vanished
    }

    /// Whether this member may start a timeline with the keys that it has.
    pub(super) fn may_begin(&self) -> bool {
        self.needs_key_for.is_none() || self.allows_unencrypted
    }

    /// Returns why the last verification failed, even if another member or a tool ran it.
    pub(super) fn verify_error(&self, cx: &Context) -> Option<String> {
        let recorded = || {
            let time = Moment(self.failed_ms?);
            Some(format!("a test restore of the backup failed at {time}"))
        };
        cx.errors.get(Aspect::Verify).map(str::to_owned).or_else(recorded)
    }

    pub(super) fn problems(&self, cx: &Context, identity: &Identity) -> Vec<Problem> {
        let encrypted = self.needs_key_for.filter(|_| !self.may_begin()).map(|timeline| {
            format!("timeline {timeline} is encrypted, but --backup-encryption-key is not set")
        });
        let vanished = self.unacknowledged_loss_ms(cx, identity).map(|time_ms| {
            format!("it was found missing at {}, so earlier states are lost", Moment(time_ms))
        });
        let found = [
            (Aspect::Location, self.location_risk.clone()),
            (Aspect::Unencrypted, encrypted),
            (Aspect::Vanished, vanished),
            (Aspect::Verify, self.failed_ms.and_then(|_| self.verify_error(cx))),
        ];
        found.into_iter().filter_map(|(aspect, why)| Some(Problem::new(aspect, &why?))).collect()
    }
}
