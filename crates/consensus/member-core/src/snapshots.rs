//! Snapshots of the log: when one is cut, when it counts, and how much of the log stays in memory.
//!
//! ```text
//!            recorded       cut        newest        applied
//! log  ------- | ------------ | ---------- | ------------ |
//! store -------------- stored |--> the cut one is recorded, and segments before it may go
//! ```
//!
//! Invariants:
//! - A snapshot is recorded once the store has everything up to it: a start reads the store and the log
//!   after the record, and together they are whole.
//! - One that waits is not displaced by newer ones. With a slow disk each flush would otherwise find
//!   one that is still ahead of it, and the log would grow for ever.
//! - The log in memory keeps what a member that has just been sent the store will ask for next.

use api::{
    ids::{RaftIndex, Term},
    raftpb::{ConfState, Snapshot, SnapshotMetadata},
};
use mutants::{Mutant, is_on};
use raft_node::{Input, Node, Output};

use crate::order;

/// How much of the log stays in memory.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Entries after which the log in memory is trimmed.
    pub memory_count: u64,
    /// Entries kept in memory behind the snapshot, for followers that are a little late.
    pub catchup: u64,
    /// How long a member that was sent the store may take to install it, beside twice the time of the
    /// transfer.
    pub install_ms: u64,
}

/// Says after which entries a snapshot of the log is cut. Belongs to the one who applies them.
#[derive(Debug)]
pub struct Cuts {
    last: RaftIndex,
    count: u64,
    at_once: bool,
}

impl Cuts {
    /// The last snapshot of the log is at `last`.
    pub fn new(last: RaftIndex, count: u64) -> Cuts {
        Cuts { last, count, at_once: false }
    }

    /// Asks for a snapshot after this batch, however small it is.
    pub fn at_once(&mut self) {
        self.at_once = true;
    }

    /// Whether a snapshot belongs behind a batch that ends here.
    pub fn is_due(&self, at: RaftIndex) -> bool {
        self.at_once || at.0 - self.last.0 > self.count
    }

    /// There is a snapshot here.
    pub fn done(&mut self, at: RaftIndex) {
        (self.last, self.at_once) = (at, false);
    }
}

/// Makes the snapshot of the log after the entry `at`, which is the last one that is applied: the
/// members, and the keys of the v2 API for older releases.
pub fn cut(shared: &apply::Shared, at: (RaftIndex, Term)) -> Box<Snapshot> {
    let membership = shared.membership();
    let conf_state = Some(membership.conf_state());
    let data = shared.v2().save(&membership.to_v2_node()).into();
    let metadata = SnapshotMetadata { conf_state, index: at.0.0, term: at.1.0 };
    Box::new(Snapshot { data, metadata: Some(metadata) })
}

/// The state that consensus keeps about snapshots.
#[derive(Debug)]
pub struct Snapshots {
    limits: Limits,
    /// The members as of the last applied change, and the entry of that change.
    members: (ConfState, RaftIndex),
    /// The snapshot that followers are offered.
    offered: RaftIndex,
    /// The last entry that is known to be applied, and the last one that the store is known to have.
    applied: RaftIndex,
    stored: RaftIndex,
    /// The last snapshot of the leader.
    restored: RaftIndex,
    /// The next to be recorded, and the newest after it.
    cut: Option<Box<Snapshot>>,
    newest: Option<Box<Snapshot>>,
    /// When a member began to be sent the store.
    sent_at_ms: Option<u64>,
    /// Until then the log in memory stays whole: a member installs the store that it was sent.
    whole_until_ms: u64,
}

fn index_of(snapshot: &Snapshot) -> RaftIndex {
    RaftIndex(snapshot.metadata.as_ref().map_or(0, |metadata| metadata.index))
}

impl Snapshots {
    /// A member that starts with everything up to `applied` in its store.
    pub fn new(limits: Limits, members: ConfState, applied: RaftIndex) -> Snapshots {
        Snapshots {
            limits,
            members: (members, applied),
            offered: applied,
            applied,
            stored: RaftIndex(0),
            restored: RaftIndex(0),
            cut: None,
            newest: None,
            sent_at_ms: None,
            whole_until_ms: 0,
        }
    }

    /// The members as of the last applied change.
    pub fn members(&self) -> &ConfState {
        &self.members.0
    }

    /// Whether a snapshot of the leader is not applied yet.
    pub fn is_restoring(&self) -> bool {
        self.restored > self.applied
    }

    /// A change of members was applied.
    pub fn members_changed(&mut self, members: ConfState, index: RaftIndex) {
        self.members = (members, index);
    }

    /// Everything up to here is applied.
    pub fn applied(&mut self, index: RaftIndex) {
        self.applied = index;
    }

    /// A member is being sent the store.
    pub fn store_sent(&mut self, now_ms: u64) {
        self.sent_at_ms = Some(now_ms);
    }

    /// A member has the store. What comes after it must still be there when it is installed.
    pub fn store_delivered(&mut self, now_ms: u64) {
        let took = self.sent_at_ms.map_or(0, |at| now_ms.saturating_sub(at));
        self.whole_until_ms = now_ms + self.limits.install_ms + 2 * took;
    }

    /// A snapshot of the leader replaces everything up to it.
    pub fn restored(&mut self, snapshot: &Snapshot) {
        let index = index_of(snapshot);
        let metadata = snapshot.metadata.clone().unwrap_or_default();
        self.members = (metadata.conf_state.unwrap_or_default(), index);
        (self.offered, self.restored) = (index, index);
        (self.cut, self.newest) = (None, None);
    }

    /// A snapshot was cut. Returned is one that the log may record now.
    pub fn cut(&mut self, snapshot: Box<Snapshot>) -> Option<Box<Snapshot>> {
        if is_on(Mutant::RecordBeforeStore) {
            return Some(snapshot);
        }
        // One from before a snapshot of the leader is history.
        if index_of(&snapshot) > self.restored {
            let place = if self.cut.is_none() { &mut self.cut } else { &mut self.newest };
            *place = Some(snapshot);
        }
        // The store may have it already, and an idle member flushes nothing more.
        self.take_stored()
    }

    /// The store has everything up to `index` for good. Trims the log in memory, and returns a snapshot
    /// that the log may record now.
    pub fn stored(
        &mut self,
        (index, term): (RaftIndex, Term),
        now_ms: u64,
        node: &mut Node,
        out: &mut Vec<Output>,
    ) -> Option<Box<Snapshot>> {
        self.stored = index;
        if let Some(keep) = self.trim(index, now_ms) {
            let conf_state = self.members.0.clone();
            node.handle(Input::SnapshotTaken { index, term, conf_state }, now_ms, out);
            if let Some(keep) = keep {
                node.handle(Input::Compact { index: keep }, now_ms, out);
            }
        }
        self.take_stored()
    }

    /// The newest snapshot that the store covers.
    fn take_stored(&mut self) -> Option<Box<Snapshot>> {
        let stored = self.stored;
        let is_stored = |cut: &Snapshot| index_of(cut) <= stored;
        let older = self.cut.take_if(|cut| is_stored(cut))?;
        let newer = self.newest.take();
        let snapshot = match newer {
            Some(newer) if is_stored(&newer) => newer,
            newer => {
                self.cut = newer;
                older
            }
        };
        order::record(index_of(&snapshot), stored);
        Some(snapshot)
    }

    /// Whether followers are to be offered a snapshot at `index` from now on, and up to which entry the
    /// log in memory may then go.
    fn trim(&mut self, index: RaftIndex, now_ms: u64) -> Option<Option<RaftIndex>> {
        let behind = index.0.saturating_sub(self.offered.0);
        // Word of the store can overtake that of what was applied, and of a change of members in it.
        let known = self.members.1 <= index && index <= self.applied;
        if behind < self.limits.memory_count || !known {
            return None;
        }
        self.offered = index;
        let whole = now_ms < self.whole_until_ms;
        Some((!whole).then(|| RaftIndex(index.0.saturating_sub(self.limits.catchup))))
    }
}

#[cfg(test)]
mod tests;
