//! Creates a new cluster of one member from a copy of the survivor's backend.
//!
//! The rest of the old Raft log is applied, the members are replaced, the recovery is recorded, and a new WAL
//! begins with a snapshot of the result. The old cluster's ID is also added to the removed members, because
//! etcd maintains that list too, and restoring a snapshot clears it.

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
    record::{self, Recovery},
    rejoin,
    standing::{Log, Position},
};

/// Changes are committed when so many bytes of them wait, which bounds the memory.
const BATCH_BYTES: usize = 16 << 20;

/// The reason why no cluster was created.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The plan is out of date.
    #[error("the Raft log has advanced to entry {} since the plan was made, so the cluster has had \
         a leader in the meantime", .0.index)]
    Moved(Position),
    /// An entry is not valid.
    #[error("entry {0} cannot be applied: {1}")]
    Entry(u64, String),
    /// The backend cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The backend failed.
    #[error(transparent)]
    Store(#[from] backend::Error),
    /// The new WAL failed.
    #[error(transparent)]
    Log(#[from] wal::Error),
    /// The file of a snapshot was not written.
    #[error(transparent)]
    Snapshot(#[from] wal::snap::Error),
}

/// The location of the new member's WAL.
pub struct NewLog<'a> {
    /// The file system.
    pub fs: Arc<dyn Fs>,
    /// The WAL directory, which is created.
    pub wal_dir: &'a Path,
    /// The directory of `.snap` files, which exists.
    pub snap_dir: &'a Path,
    /// How the WAL is written.
    pub options: wal::Options,
}

/// Carries out an order on `copy`, a copy of the intact backend that belongs to `old`.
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
    let mut recoveries = record::load(&*copy.read()?, order.cluster)?;
    let recovery = describe(order, old, old.commit.max(applied.0), &shared, &recoveries);
    let mut ops = replace_members(order, &shared);
    recoveries.push(Recovery { removed: shared.membership().removed().count(), ..recovery });
    ops.push(record::store(&recoveries));
    // Alarms name members, and none of those is left. A backend that is still full raises its alarm again.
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

/// Makes a snapshot count in a stopped member's WAL: writes its file, its record, and a state that covers it.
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

/// Describes the recovery point. `shared` has applied the entire old Raft log.
fn describe(
    order: &Order,
    old: &Log,
    committed: u64,
    shared: &Shared,
    earlier: &[Recovery],
) -> Recovery {
    let members = shared.membership();
    let survivor = members.member(MemberId(order.survivor.id));
    let ends = old.entries.chunk_by(|one, next| one.term == next.term).filter_map(<[_]>::last);
    let ends = ends.filter(|end| end.index > committed);
    Recovery {
        from: order.cluster,
        to: order.new_cluster,
        survivor: order.survivor.id,
        had_published: survivor.is_some_and(|member| !member.client_urls.is_empty()),
        decided_ms: order.decided_ms,
        point: old.last,
        committed,
        term_ends: ends.map(|end| Position { term: end.term, index: end.index }).collect(),
        revision: shared.store().revision(),
        expected: rejoin::reserve(&members, &order.survivor, earlier),
        removed: 0,
    }
}

fn replace_members(order: &Order, shared: &Shared) -> Vec<Op> {
    let (mut members, mut ops) = (shared.membership_mut(), Vec::new());
    let old: Vec<MemberId> = members.members().map(|member| member.id).collect();
    let client_urls =
        members.member(MemberId(order.survivor.id)).map(|own| own.client_urls.clone());
    let clusters = [order.cluster].into_iter().chain(order.overrule).map(MemberId);
    for id in old.into_iter().chain(clusters) {
        members.apply(&Change::Remove(id), &mut ops);
    }
    let id = MemberId(order.new_member);
    let own = Member {
        id,
        is_learner: false,
        client_urls: client_urls.unwrap_or_default(),
        ..Member::from(&order.survivor)
    };
    members.apply(&Change::Add(own), &mut ops);
    ops
}
