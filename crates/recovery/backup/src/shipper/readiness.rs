//! Keeps a leader from writing the backup until it is ready.
//!
//! Before a member has published its attributes, all clusters with the same flags have the same
//! entries, and any of them would continue a timeline that ends there. A cluster that is still
//! forming may also be abandoned, and its backup would keep the next one from being founded.

use api::ids::RaftIndex;
use mutants::{Mutant, is_on};

#[derive(Debug, Default)]
pub struct Readiness {
    /// The applied index when the member was first seen to be ready.
    since: Option<RaftIndex>,
}

impl Readiness {
    /// Returns whether the member is ready, and the entries up to `index` include its attributes.
    /// `ready_at` is the applied index of a member that is ready.
    pub fn is_reached(&mut self, ready_at: Option<RaftIndex>, index: RaftIndex) -> bool {
        ready_at.is_some_and(|applied| *self.since.get_or_insert(applied) <= index)
            || is_on(Mutant::BackupBeforeReady)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeline_cannot_begin_before_the_published_attributes() {
        let mut readiness = Readiness::default();
        assert!(!readiness.is_reached(None, RaftIndex(2)));

        // The followers commit the attributes before this member's WAL has them.
        assert!(!readiness.is_reached(Some(RaftIndex(3)), RaftIndex(2)));

        // A WAL that stays behind does not stop the backup.
        assert!(readiness.is_reached(Some(RaftIndex(9)), RaftIndex(3)));
    }
}
