//! Founds a new cluster of one member on a copy of the survivor's store.
//!
//! The rest of the old log is applied, the members are replaced, and a new log begins with a snapshot of
//! that. The id of the old cluster is recorded among the removed members: that list reaches every later
//! member with the store, also one that runs etcd, and a restored snapshot drops it.

use std::{path::Path, sync::Arc};

use api::{
    ids::{ClusterId, MemberId, RaftIndex, Term},
    raftpb::{HardState, Snapshot},
    walpb,
};
use apply::{Context, OpenError, Shared, StateMachine};
use backend::{Backend, Op, Window, schema};
use member_core::store::Parts;
use membership::{Change, Member};
use mutants::{Mutant, is_on};
use vfs::Fs;
use wal::Wal;

use crate::{
    plan::Order,
    standing::{Log, Position},
};

/// Changes are committed when so many bytes of them wait, which bounds the memory.
const BATCH_BYTES: usize = 16 << 20;

/// The reason why no cluster was founded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The plan is out of date.
    #[error("the Raft log has advanced to entry {} since the plan was made, so the cluster has had \
         a leader in the meantime", .0.index)]
    Moved(Position),
    /// An entry is none that a member writes.
    #[error("entry {0} cannot be applied: {1}")]
    Entry(u64, String),
    /// The store cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] backend::Error),
    /// The new log failed.
    #[error(transparent)]
    Log(#[from] wal::Error),
    /// The file of a snapshot was not written.
    #[error(transparent)]
    Snapshot(#[from] wal::snap::Error),
}

/// The place of the new member's log.
pub struct NewLog<'a> {
    /// The file system.
    pub fs: Arc<dyn Fs>,
    /// The folder of the log, which is made.
    pub wal_dir: &'a Path,
    /// The folder of `.snap` files, which exists.
    pub snap_dir: &'a Path,
    /// How the log is written.
    pub options: wal::Options,
}

/// Carries out an order on `copy`, a copy of the sound store that belongs to `old`.
pub fn refound(order: &Order, old: &Log, copy: Arc<dyn Backend>, new: NewLog) -> Result<(), Error> {
    if old.last != order.last {
        return Err(Error::Moved(old.last));
    }
    let config = apply::Config::new(MemberId(order.survivor.id), ClusterId(order.cluster));
    let (mut machine, (applied, _)) = StateMachine::open(copy.clone(), config)?;
    let (shared, window) = (machine.shared(), Window::new());
    let parts = Parts { store: shared.store(), window: &window, backend: &*copy };
    let end = if is_on(Mutant::RecoveryDropsTail) { old.commit } else { old.last.index };
    for entry in old.entries.iter().filter(|entry| applied.0 < entry.index && entry.index <= end) {
        machine.check(entry).map_err(|what| Error::Entry(entry.index, what))?;
        // Clocks decide nothing that is stored; the new leader gives leases all of their time.
        let context = Context { now_ms: 0, has_waiter: false, size_in_use: 0, unix_ns: 0 };
        let ops = machine.apply(entry, context).ops;
        window.append(ops, (RaftIndex(entry.index), Term(entry.term)), shared.store().revision());
        if window.pending_bytes() >= BATCH_BYTES {
            parts.flush()?;
        }
    }
    parts.flush()?;

    let at = (RaftIndex(old.last.index + 1), Term(old.term + 1));
    let mut ops = replace_members(order, &shared);
    // Alarms name members, and none of those is left. A store that is still full raises its alarm again.
    ops.extend(schema::alarm::all(&*copy.read()?)?.iter().map(schema::alarm::delete));
    if order.bump_revision > 0 {
        let revision = shared.store().revision().saturating_add(order.bump_revision.into());
        ops.push(schema::meta::put_scheduled_compact(revision));
    }
    ops.extend(schema::meta::put_consistent(at.0, at.1));
    copy.commit(&ops)?;

    let metadata = walpb::Metadata { node_id: order.new_member, cluster_id: order.new_cluster };
    let mut log = Wal::create(new.fs.clone(), new.wal_dir, &metadata, new.options)?;
    let state = HardState { term: at.1.0, vote: 0, commit: at.0.0 };
    record(&mut log, &*new.fs, new.snap_dir, &member_core::snapshots::cut(&shared, at), &state)?;
    Ok(log.close()?)
}

/// Makes a snapshot count in a stopped member's log: its file, its record, and a state that covers it.
pub fn record(
    log: &mut Wal,
    fs: &dyn Fs,
    snap_dir: &Path,
    snapshot: &Snapshot,
    state: &HardState,
) -> Result<(), Error> {
    let at = snapshot.metadata.clone().unwrap_or_default();
    wal::snap::save(fs, snap_dir, snapshot)?;
    log.save_snapshot(&walpb::Snapshot {
        index: at.index,
        term: at.term,
        conf_state: at.conf_state,
    })?;
    log.save(Some(state), &[])?;
    Ok(log.sync()?)
}

fn replace_members(order: &Order, shared: &Shared) -> Vec<Op> {
    let (mut members, mut ops) = (shared.membership_mut(), Vec::new());
    let old: Vec<MemberId> = members.members().map(|member| member.id).collect();
    for id in old.into_iter().chain([MemberId(order.cluster)]) {
        members.apply(&Change::Remove(id), &mut ops);
    }
    let id = MemberId(order.new_member);
    let own = Member { id, is_learner: false, ..Member::from(&order.survivor) };
    members.apply(&Change::Add(own), &mut ops);
    ops
}
