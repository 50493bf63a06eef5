//! Decides when a Raft snapshot is created ("cut"), when it is recorded in the WAL, and how much of
//! the Raft log stays in memory.
//!
//! ```text
//!              recorded       cut        newest        applied
//! Raft log ------- | ---------- | ---------- | ------------ |
//! backend  -------------- stored |--> the cut snapshot is recorded, and earlier segments
//!                                     may be purged
//! ```
//!
//! Invariants:
//! - A snapshot is recorded only when the backend contains everything up to it, because a restart
//!   reads the backend and the WAL after that record.
//! - Newer snapshots do not displace the one that is waiting. Otherwise, with a slow disk, every
//!   flush would find a snapshot that is still ahead of it, and the WAL would grow without limit.
//! - The in-memory log retains the entries that a follower will need after it installs a snapshot,
//!   up to `raft_node::Config::max_held_log_bytes`.
//! - While a migration is reversible, only snapshots that etcd's database contains are recorded
//!   ([`Recording`]).

use std::collections::BTreeMap;

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb::{ConfState, Snapshot, SnapshotMetadata},
};
use mutants::{Mutant, is_on};
use raft_node::{Input, Node, Output, PeerProgress};

use crate::order;

/// The value of [`Limits::install_ms`] in the server.
pub const INSTALL_MS: u64 = 30_000;
/// A follower that responds and lags is given this many times as long to install a snapshot. There
/// has to be a limit, because the leader cannot tell when the installation ends.
const PATIENCE: u64 = 20;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of entries after which the in-memory log is trimmed.
    pub memory_count: u64,
    /// The number of entries retained before the snapshot, for followers that lag slightly.
    pub catchup: u64,
    /// The time that a follower is given to install a snapshot, in addition to twice the transfer
    /// time.
    pub install_ms: u64,
}

/// The schedule of Raft snapshots. The [`Applier`](crate::apply::Applier) owns it.
#[derive(Debug)]
pub struct Cuts {
    last: RaftIndex,
    count: u64,
    /// The size of the entries since the last snapshot or the start, and its limit.
    bytes: u64,
    pub bytes_max: u64,
    at_once: bool,
}

impl Cuts {
    /// Schedules a snapshot every `count` entries after the one at `last`, or earlier if the
    /// entries exceed `bytes_max`. That limits the WAL that a restart reads. It also forces a
    /// backend commit after large entries that change nothing, so that they can leave the in-memory
    /// log.
    pub fn new(last: RaftIndex, count: u64, bytes_max: u64) -> Cuts {
        Cuts { last, count, bytes: 0, bytes_max, at_once: false }
    }

    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
    }

    /// Requests a snapshot after the current batch, regardless of the schedule.
    pub fn at_once(&mut self) {
        self.at_once = true;
    }

    pub fn is_due(&self, at: RaftIndex) -> bool {
        self.at_once || at.0 - self.last.0 > self.count || self.bytes > self.bytes_max
    }

    /// Records that a snapshot exists at `at`.
    pub fn done(&mut self, at: RaftIndex) {
        self.last = at;
        self.bytes = 0;
        self.at_once = false;
    }
}

/// Creates the Raft snapshot for `at`, which must be the last applied entry. It contains the
/// membership and the v2 keys, as the JSON of a v2 store that etcd up to 3.6 reads.
pub fn cut(shared: &apply::Shared, at: (RaftIndex, Term)) -> Box<Snapshot> {
    let membership = shared.membership();
    let conf_state = Some(membership.conf_state());
    let data = shared.v2().save(&membership.to_v2_node()).into();
    let metadata = SnapshotMetadata { conf_state, index: at.0.0, term: at.1.0 };
    Box::new(Snapshot { data, metadata: Some(metadata) })
}

/// Selects the local snapshots that are recorded in the WAL. etcd cannot start if one is ahead of
/// its database, so a member that maintains that file restricts them.
#[derive(Debug)]
pub enum Recording {
    /// Every snapshot is recorded, once the backend contains it.
    All,
    None,
    /// Only this snapshot is recorded, once the backend has reached the given index.
    Only(Box<Snapshot>, RaftIndex),
}

#[derive(Debug)]
pub struct Snapshots {
    limits: Limits,
    /// The membership after the last applied change, and the index of that change.
    members: (ConfState, RaftIndex),
    /// The index of the snapshot that is offered to followers.
    offered: RaftIndex,
    /// The last entry known to be applied. `stored` is the last one known to be in the backend.
    applied: RaftIndex,
    stored: RaftIndex,
    /// The index of the last snapshot from the leader.
    restored: RaftIndex,
    /// The index of the last local snapshot that this process has recorded.
    recorded: RaftIndex,
    recording: Recording,
    /// The next snapshot to record. `newest` is the latest one after it.
    cut: Option<Box<Snapshot>>,
    newest: Option<Box<Snapshot>>,
    /// The time at which the last snapshot transfer began.
    sent_at_ms: Option<u64>,
    /// The in-memory log is not trimmed before this time, because a follower is installing a
    /// snapshot.
    retain_until_ms: u64,
    recipients: BTreeMap<MemberId, Recipient>,
}

/// A follower that may still be installing a snapshot. It refuses entries once its backlog is full.
#[derive(Debug)]
struct Recipient {
    until_ms: u64,
    /// The number of its heartbeat responses, and when that was last seen to change.
    heard: (u64, u64),
}

fn index_of(snapshot: &Snapshot) -> RaftIndex {
    RaftIndex(snapshot.metadata.as_ref().map_or(0, |metadata| metadata.index))
}

impl Snapshots {
    /// Creates the state of a member whose backend contains every entry up to `applied`.
    pub fn new(limits: Limits, members: ConfState, applied: RaftIndex) -> Snapshots {
        Snapshots {
            limits,
            members: (members, applied),
            offered: applied,
            applied,
            stored: RaftIndex(0),
            restored: RaftIndex(0),
            recorded: RaftIndex(0),
            recording: Recording::All,
            cut: None,
            newest: None,
            sent_at_ms: None,
            retain_until_ms: 0,
            recipients: BTreeMap::new(),
        }
    }

    pub fn members(&self) -> &ConfState {
        &self.members.0
    }

    /// Returns whether a snapshot from the leader is still being installed.
    pub fn is_restoring(&self) -> bool {
        self.restored > self.applied
    }

    pub fn members_changed(&mut self, members: ConfState, index: RaftIndex) {
        self.members = (members, index);
    }

    /// Records the applied index. Reports may arrive out of order.
    pub fn applied(&mut self, index: RaftIndex) {
        self.applied = self.applied.max(index);
    }

    pub fn transfer_started(&mut self, now_ms: u64) {
        self.sent_at_ms = Some(now_ms);
    }

    /// Records the end of a snapshot transfer, and retains the later entries while the follower
    /// installs it.
    pub fn transfer_finished(&mut self, to: MemberId, now_ms: u64) {
        let took = self.sent_at_ms.map_or(0, |at| now_ms.saturating_sub(at));
        let allowed_ms = self.limits.install_ms + 2 * took;
        self.retain_until_ms = now_ms + allowed_ms;
        let until_ms = now_ms + PATIENCE * allowed_ms;
        self.recipients.insert(to, Recipient { until_ms, heard: (0, now_ms) });
    }

    /// Returns the last entry of the slowest recent recipient of a snapshot that still responds.
    fn slowest_recipient(&mut self, peers: &[PeerProgress], now_ms: u64) -> Option<RaftIndex> {
        self.recipients.retain(|_, recipient| now_ms < recipient.until_ms);
        let responding = peers.iter().filter_map(|peer| {
            let heard = &mut self.recipients.get_mut(&peer.id)?.heard;
            if heard.0 != peer.heartbeats {
                *heard = (peer.heartbeats, now_ms);
            }
            (now_ms < heard.1 + self.limits.install_ms).then_some(peer.matched)
        });
        responding.min()
    }

    /// Records that a snapshot from the leader supersedes everything up to its index.
    pub fn restored(&mut self, snapshot: &Snapshot) {
        let index = index_of(snapshot);
        let metadata = snapshot.metadata.clone().unwrap_or_default();
        self.members = (metadata.conf_state.unwrap_or_default(), index);
        self.offered = index;
        self.restored = index;
        self.cut = None;
        self.newest = None;
    }

    /// Accepts a new snapshot, and returns one that may be recorded in the WAL now.
    pub fn cut(&mut self, snapshot: Box<Snapshot>) -> Option<Box<Snapshot>> {
        if is_on(Mutant::RecordBeforeStore) {
            return Some(snapshot);
        }
        // A snapshot from the leader supersedes all earlier ones.
        if index_of(&snapshot) > self.restored {
            let place = if self.cut.is_none() { &mut self.cut } else { &mut self.newest };
            *place = Some(snapshot);
        }
        // The backend may already cover it, and an idle member will not flush again.
        self.take_stored()
    }

    /// Records that the backend durably contains everything up to `index`. Trims the in-memory log,
    /// and returns a snapshot that may be recorded in the WAL now.
    pub fn stored(
        &mut self,
        (index, term): (RaftIndex, Term),
        now_ms: u64,
        node: &mut Node,
        out: &mut Vec<Output>,
    ) -> Option<Box<Snapshot>> {
        self.stored = self.stored.max(index);
        let slowest = self.slowest_recipient(&node.peers(), now_ms);
        if let Some(keep) = self.trim(index, node.is_log_full(), now_ms) {
            let conf_state = self.members.0.clone();
            node.handle(Input::SnapshotTaken { index, term, conf_state }, now_ms, out);
            if let Some(keep) = keep {
                node.handle(Input::Compact { index: keep, needed: slowest }, now_ms, out);
            }
        }
        self.take_stored()
    }

    /// Changes which snapshots are recorded, and returns one that may be recorded now.
    pub fn set_recording(&mut self, recording: Recording) -> Option<Box<Snapshot>> {
        if let Recording::Only(snapshot, _) = &recording {
            // It was read from the backend, possibly before the commit was reported.
            self.stored = self.stored.max(index_of(snapshot));
        }
        if !is_on(Mutant::RecordAheadOfEtcd) {
            self.recording = recording;
        }
        self.take_stored()
    }

    fn take_stored(&mut self) -> Option<Box<Snapshot>> {
        let snapshot = match &self.recording {
            Recording::All => self.take_cut()?,
            Recording::Only(snapshot, due) if *due <= self.stored => {
                let snapshot = snapshot.clone();
                self.recording = Recording::None;
                snapshot
            }
            Recording::Only(..) | Recording::None => return None,
        };
        let index = index_of(&snapshot);
        order::record(index, self.stored);
        (index > self.recorded.max(self.restored)).then(|| {
            self.recorded = index;
            snapshot
        })
    }

    /// Takes the newest scheduled snapshot that the backend covers.
    fn take_cut(&mut self) -> Option<Box<Snapshot>> {
        let stored = self.stored;
        let is_stored = |cut: &Snapshot| index_of(cut) <= stored;
        let older = self.cut.take_if(|cut| is_stored(cut))?;
        let newer = self.newest.take();
        match newer {
            Some(newer) if is_stored(&newer) => Some(newer),
            newer => {
                self.cut = newer;
                Some(older)
            }
        }
    }

    /// Returns `Some` if followers are to be offered a snapshot at `index` from now on. The inner
    /// value is the index up to which the in-memory log may be discarded. `is_full` is true if that
    /// log exceeds its limit in bytes.
    fn trim(&mut self, index: RaftIndex, is_full: bool, now_ms: u64) -> Option<Option<RaftIndex>> {
        let behind = index.0.saturating_sub(self.offered.0);
        // The report of a flush can overtake the reports of the applied index and of a membership
        // change.
        let known = self.members.1 <= index && index <= self.applied;
        let entries_min = if is_full { 1 } else { self.limits.memory_count };
        if behind < entries_min || !known {
            return None;
        }
        self.offered = index;
        let is_retained = now_ms < self.retain_until_ms;
        // A member that joins needs the Raft log from its first entry, or else a snapshot. Without
        // peers, a log that has lost its beginning is therefore of no use.
        let is_alone = self.members.0.voters.len() == 1 && self.members.0.learners.is_empty();
        let kept = if is_alone && index.0 > self.limits.catchup { 0 } else { self.limits.catchup };
        Some((!is_retained).then(|| RaftIndex(index.0.saturating_sub(kept))))
    }
}

#[cfg(test)]
mod tests;
