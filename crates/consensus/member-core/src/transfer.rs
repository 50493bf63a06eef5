//! Transfers the backend to a follower that needs entries which the leader has discarded.
//!
//! Raft's message only says that the follower needs a snapshot. The leader flushes its window,
//! opens one read transaction, and derives both the database and a new message from it, so that the
//! index, the term and the members belong together. The message's data is the v2 store as JSON,
//! from which members of etcd up to 3.6 also read the membership.
//!
//! The follower stores the database in a file ([`received`]) before Raft sees the message.

pub mod received;

use std::{collections::VecDeque, io};

use api::{
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::{Snapshot, SnapshotMetadata},
};
use backend::{Backend, Op, ReadTx, schema, snapshot::DbSnapshot};
use membership::Membership;
use mutants::{Mutant, is_on};
use raft_node::{PeerProgress, ReplicationState, Status};

/// The state of the backend that is being sent.
pub struct Outgoing<'b> {
    view: Box<dyn ReadTx + 'b>,
    /// Returns the snapshot that replaces the one in Raft's message.
    pub snapshot: Snapshot,
}

impl<'b> Outgoing<'b> {
    /// Calls `flush` to commit the window, and opens the resulting state. After an error here or
    /// later, Raft must be told that the transfer has failed.
    pub fn open(
        backend: &'b dyn Backend,
        cluster: ClusterId,
        flush: impl FnOnce(),
    ) -> io::Result<Outgoing<'b>> {
        let read = || backend.read().map_err(io::Error::other);
        let early = is_on(Mutant::SnapshotOfTwoViews).then(|| describe(&*read()?, cluster));
        flush();
        let view = read()?;
        let snapshot = early.unwrap_or_else(|| describe(&*view, cluster))?;
        Ok(Outgoing { view, snapshot })
    }

    /// Plans the database. `pause` is called between pieces of the work, with the bytes that were
    /// read.
    pub fn database(&self, pause: &mut dyn FnMut(usize)) -> io::Result<DbSnapshot<'_>> {
        DbSnapshot::plan_in_pieces(&*self.view, pause).map_err(io::Error::other)
    }

    /// Returns the read transaction, which keeps freed pages from being reused.
    pub fn view(&self) -> &dyn ReadTx {
        &*self.view
    }
}

/// Decides from samples of the sender's Raft state whether the quorum needs the recipient of a
/// snapshot. The transfer is not paced then, because the clients that pacing protects are waiting
/// for it.
pub struct Need {
    recipient: MemberId,
    /// The time within which a healthy voter acknowledges an entry and a heartbeat.
    patience_ms: u64,
    /// The time, the last index and the progress of recent samples. Only the first can be older
    /// than `patience_ms`.
    samples: VecDeque<(u64, RaftIndex, Vec<PeerProgress>)>,
}

impl Need {
    pub fn new(recipient: MemberId, heartbeat_ms: u64) -> Need {
        Need { recipient, patience_ms: 2 * heartbeat_ms, samples: VecDeque::new() }
    }

    /// Takes a sample, and returns whether writes depend on the recipient now.
    pub fn is_urgent(&mut self, status: &Status, peers: &[PeerProgress], now_ms: u64) -> bool {
        if peers.is_empty() {
            // This member may be elected again, and the recipient takes one transfer from it at a
            // time.
            return status.leader.0 == 0;
        }
        self.samples.push_back((now_ms, status.positions.last, peers.to_vec()));
        let is_due = |sample: &(u64, _, _)| sample.0 + self.patience_ms <= now_ms;
        while self.samples.get(1).is_some_and(is_due) {
            self.samples.pop_front();
        }
        let due = self.samples.front().filter(|sample| is_due(sample));
        let keeps_up = |peer: &&PeerProgress| {
            let is_late = due.is_some_and(|(_, last, before)| {
                let is_silent =
                    before.iter().any(|it| (it.id, it.heartbeats) == (peer.id, peer.heartbeats));
                peer.matched < *last || is_silent && peer.id != status.id
            });
            peer.state == ReplicationState::Replicate && !is_late
        };
        let voters = || peers.iter().filter(|peer| !peer.learner);
        let has_quorum = voters().filter(keeps_up).count() > voters().count() / 2;
        status.transferee == Some(self.recipient)
            || !has_quorum && voters().any(|peer| peer.id == self.recipient)
    }
}

/// Returns the Raft snapshot that belongs to the state in a read transaction.
pub fn describe(view: &dyn ReadTx, cluster: ClusterId) -> io::Result<Snapshot> {
    let (index, term) =
        schema::read_consistent(view).map_err(io::Error::other)?.unwrap_or_default();
    let membership = Membership::load(view, cluster, usize::MAX).map_err(io::Error::other)?;
    let conf_state = Some(membership.conf_state());
    let metadata = SnapshotMetadata { conf_state, index: index.0, term: term.0 };
    let v2 = v2store::Store::load(view).map_err(io::Error::other)?;
    let data = v2.save(&membership.to_v2_node()).into();
    Ok(Snapshot { data, metadata: Some(metadata) })
}

/// Returns the rows of the v2 store in a snapshot's data, or why the data is not a v2 store.
/// Members of etcd from 3.6 on may send no v2 store, and those of 3.8 send no data at all.
pub fn v2_rows(data: &[u8]) -> Result<Vec<Op>, String> {
    let mut ops = Vec::new();
    if !data.is_empty() {
        v2store::Store::recover(data).map_err(|error| error.to_string())?.take_ops(&mut ops);
    }
    Ok(ops)
}

#[cfg(test)]
mod tests;
