//! Keeps the markers of the written timeline in the backup.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{calls::Call, context::Context, event::Work, status::Aspect};
use crate::{
    catalog::Catalog,
    lineage::{Fact, Marker},
    names::Timeline,
    succession::Installation,
};

#[derive(Debug)]
pub(super) struct Markers {
    timeline: Timeline,
    /// The markers that must exist, apart from those of the current addresses.
    wanted: BTreeSet<Marker>,
    /// When missing ones may be uploaded again.
    retry_at_ms: u64,
    /// A listing has shown the markers. No data is uploaded before that.
    pub(super) were_listed: bool,
}

impl Markers {
    pub(super) fn new(timeline: Timeline) -> Markers {
        Markers { timeline, wanted: BTreeSet::new(), retry_at_ms: 0, were_listed: false }
    }

    pub(super) fn resume(timeline: Timeline, catalog: &Catalog) -> Markers {
        // Retention deletes the markers of failed verifications and of former addresses.
        let markers = catalog.markers_of(timeline);
        let markers =
            markers.filter(|marker| !matches!(marker.fact, Fact::VerifyFailed(_) | Fact::Peer(_)));
        Markers { wanted: markers.collect(), were_listed: true, ..Markers::new(timeline) }
    }

    pub(super) fn add(&mut self, facts: impl IntoIterator<Item = Fact>) {
        self.wanted.extend(facts.into_iter().map(|fact| Marker { timeline: self.timeline, fact }));
    }

    pub(super) fn are_in(&self, catalog: &Catalog) -> bool {
        self.wanted.is_subset(&catalog.markers)
    }

    /// Uploads the markers that the listing lacks, and returns whether it had all.
    pub(super) fn upload(&mut self, cx: &mut Context, addresses: &Installation) -> bool {
        let catalog = &cx.listing.catalog;
        let wanted = self.wanted.iter().copied().chain(addresses.markers(self.timeline));
        let mut missing: BTreeSet<Marker> =
            wanted.filter(|it| !catalog.markers.contains(it)).collect();
        if missing.is_empty() {
            // Retention deletes the objects that the origin of an unmarked timeline is inferred
            // from.
            for timeline in catalog.lineage(self.timeline) {
                let origins = catalog.origins(timeline).into_iter();
                let markers = origins.map(|origin| Marker { timeline, fact: Fact::Origin(origin) });
                missing.extend(markers.filter(|marker| !catalog.markers.contains(marker)));
            }
            self.were_listed = true;
        }
        if missing.is_empty() {
            cx.errors.clear(Aspect::Marker);
            return true;
        }

        // Only an audit is sure to show a marker that sorts before the segments.
        if missing.iter().any(|marker| marker.to_string() < self.timeline.log_prefix()) {
            cx.schedule.audit_at_ms = cx.now_ms;
        }
        if self.retry_at_ms <= cx.now_ms && !cx.calls.has(Aspect::Marker) {
            self.retry_at_ms = cx.now_ms + cx.settings.list_ms;
            for marker in missing {
                let work = Work::Store { name: marker.to_string(), bytes: Bytes::new() };
                cx.ask(Call::Mark, work);
            }
        }
        cx.list_soon();
        false
    }
}
