//! Keeps a leader from writing the backup until it is ready.
//!
//! Before a member has published its attributes, all clusters with the same flags have the same
//! entries, and any of them would continue a timeline that ends there. A cluster that is still
//! forming may also be abandoned, and its backup would keep the next one from being founded.

use api::ids::RaftIndex;

use crate::status::Progress;

#[derive(Default)]
pub(super) struct Readiness {
    /// The applied index when the member was first seen to be ready.
    since: Option<RaftIndex>,
}

impl Readiness {
    /// Returns whether the member is ready, and the entries up to `index` include its attributes.
    pub(super) fn is_reached(&mut self, progress: &Progress, index: RaftIndex) -> bool {
        progress.is_ready() && *self.since.get_or_insert(progress.applied()) <= index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeline_cannot_begin_before_the_published_attributes() {
        let progress = Progress::default();
        let mut readiness = Readiness::default();
        progress.set_applied(RaftIndex(2));
        assert!(!readiness.is_reached(&progress, RaftIndex(2)));

        // The followers commit the attributes before this member's WAL has them.
        progress.set_applied(RaftIndex(3));
        progress.set_ready();
        assert!(!readiness.is_reached(&progress, RaftIndex(2)));

        // A WAL that stays behind does not stop the backup.
        progress.set_applied(RaftIndex(9));
        assert!(readiness.is_reached(&progress, RaftIndex(3)));
    }
}
