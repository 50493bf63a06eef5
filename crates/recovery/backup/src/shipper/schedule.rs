//! Decides when the backup is listed, and how much of it.

use api::ids::RaftIndex;

use super::{listing::Listing, settings::Settings};
use crate::names::Timeline;

#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// When the last successful listing began.
    pub(super) listed_ms: Option<u64>,
    /// When to list next, and when to list the whole prefix.
    pub(super) list_at_ms: u64,
    pub(super) audit_at_ms: u64,
    /// See [`Schedule::include`].
    pub(super) changed: Option<RaftIndex>,
}

impl Schedule {
    pub(super) fn list_by(&mut self, latest_ms: u64) {
        self.list_at_ms = self.list_at_ms.min(latest_ms);
    }

    /// Makes the next listing include the segments from an entry on; 0 includes the full backups.
    pub(super) fn include(&mut self, from: RaftIndex) {
        self.changed = Some(self.changed.unwrap_or(from).min(from));
    }

    /// The name after which the next listing of a timeline starts.
    pub(super) fn list_from(
        &mut self,
        timeline: Timeline,
        listing: &Listing,
        settings: &Settings,
    ) -> String {
        let count = listing.catalog.timelines.get(&timeline).map(|it| it.segments.len());
        let changed = self.changed.take();

        if count.unwrap_or(0) <= settings.listed_max || changed == Some(RaftIndex(0)) {
            return timeline.prefix();
        }

        // Nothing is merged across a final segment.
        let outer = listing.layers(timeline).outer;
        let last = (0..outer.len()).rfind(|at| settings.merge.is_final(&outer, *at));
        let from = last.map_or(RaftIndex(0), |at| outer[at].0.last);
        format!("{}{:016x}", timeline.log_prefix(), changed.unwrap_or(from).min(from).0)
    }
}
