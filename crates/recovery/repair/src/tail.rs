//! Applies the tail of a stopped member's WAL: the entries that its backend lacks, as it does after a crash.
//!
//! Every command that reads a stopped member's data goes through this module, so that none of them works on
//! stale data.

use std::sync::Arc;

use api::ids::{ClusterId, MemberId, RaftIndex, Term};
use apply::{Context, OpenError, Shared, StateMachine};
use backend::{Backend, Window, schema};
use member_core::store::Parts;
use membership::Membership;

use crate::{log::Log, loss::is_write};

/// Changes are committed when so many bytes of them wait, which bounds the memory.
const BATCH_BYTES: usize = 4 << 20;

/// The reason why a tail was not applied.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The backend lacks a snapshot from the leader, or is older than the WAL.
    #[error("the backend has only applied entry {0} and is behind the start of the WAL")]
    BackendBehind(u64),
    /// The WAL has lost its end, or belongs to another member.
    #[error("the backend has applied entry {0}, which is not in the WAL")]
    WalBehind(u64),
    /// An entry is not valid.
    #[error("entry {0} cannot be applied: {1}")]
    Entry(u64, String),
    /// The WAL cannot be read.
    #[error("failed to read the WAL: {0}")]
    Wal(#[from] wal::Error),
    /// The state in the backend cannot be loaded.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The backend failed.
    #[error(transparent)]
    Backend(#[from] backend::Error),
}

/// The state after the committed part of a tail was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tail {
    /// The last entry that is known to be committed, and is now applied.
    pub applied: u64,
    /// The number of writes after it. The member does not know whether they are committed.
    pub uncertain: u64,
}

impl Tail {
    /// Returns a sentence about the writes that were left out, if there are any.
    pub fn warning(&self) -> Option<String> {
        let Tail { applied, uncertain } = self;
        (*uncertain > 0).then(|| {
            format!(
                "the WAL has {uncertain} more write requests after Raft index {applied}. They are \
                 left out, because only the other voters know whether they are committed, but \
                 clients may have seen them succeed."
            )
        })
    }
}

/// How far a tail is applied.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Until {
    /// As long as the entries are known to be committed.
    Committed,
    /// Up to this index, whether or not it is committed.
    Index(u64),
}

/// Returns whether an entry in the WAL of `own` is known to be committed. `members` are as of the entry
/// before it. The commit index is written lazily, but a sole voter's WAL is a quorum by itself.
pub fn is_committed(index: u64, commit: u64, members: &Membership, own: MemberId) -> bool {
    index <= commit || members.voters().map(|voter| voter.id).eq([own])
}

/// Writes the committed tail to the backend, as the member's next start would.
pub fn commit(backend: &Arc<dyn Backend>, log: &Log) -> Result<Tail, Error> {
    let view = backend.read()?;
    let (RaftIndex(mut applied), _) = schema::read_consistent(&*view)?.unwrap_or_default();
    let members = Membership::load(&*view, ClusterId(log.owner.cluster_id), usize::MAX);
    let members = members.map_err(OpenError::from)?;
    drop(view);
    check_overlap(applied, log)?;
    // Loading the key index takes a while, and is rarely needed after a graceful shutdown.
    let own = MemberId(log.owner.node_id);
    if applied < log.last.index && is_committed(applied + 1, log.commit, &members, own) {
        let mut machine = open(backend.clone(), log)?;
        apply(&mut machine, log, Until::Committed, Some(&**backend))?;
        applied = machine.applied().0;
    }
    describe(applied, log)
}

/// Loads a member's state, and applies the committed tail in memory only.
pub fn load(backend: Arc<dyn Backend>, log: &Log) -> Result<(Shared, Tail), Error> {
    let mut machine = open(backend, log)?;
    apply(&mut machine, log, Until::Committed, None)?;
    Ok((machine.shared(), describe(machine.applied().0, log)?))
}

pub(crate) fn open(backend: Arc<dyn Backend>, log: &Log) -> Result<StateMachine, OpenError> {
    let config = apply::Config::new(MemberId(log.owner.node_id), ClusterId(log.owner.cluster_id));
    Ok(StateMachine::open(backend, config)?.0)
}

/// Applies the entries that `machine` lacks. The changes are committed to `backend` if there is one.
pub(crate) fn apply(
    machine: &mut StateMachine,
    log: &Log,
    until: Until,
    backend: Option<&dyn Backend>,
) -> Result<(), Error> {
    check_overlap(machine.applied().0, log)?;
    let (shared, window, own) = (machine.shared(), Window::new(), MemberId(log.owner.node_id));
    let parts = backend.map(|backend| Parts { store: shared.store(), window: &window, backend });
    for entry in log.entries(machine.applied().0) {
        let entry = entry?;
        let is_included = match until {
            Until::Committed => is_committed(entry.index, log.commit, &shared.membership(), own),
            Until::Index(end) => entry.index <= end,
        };
        if !is_included {
            break;
        }
        machine.check(&entry).map_err(|what| Error::Entry(entry.index, what))?;
        // Clocks decide nothing that is stored, and the next leader gives leases all of their time.
        let context = Context { now_ms: 0, has_waiter: false, size_in_use: 0, unix_ns: 0 };
        let ops = machine.apply(&entry, context).ops;
        let Some(parts) = parts else { continue };
        window.append(ops, (RaftIndex(entry.index), Term(entry.term)), shared.store().revision());
        if window.pending_bytes() >= BATCH_BYTES {
            parts.flush()?;
        }
    }
    parts.map(|parts| parts.flush()).transpose()?;
    Ok(())
}

fn check_overlap(applied: u64, log: &Log) -> Result<(), Error> {
    if applied < log.first {
        return Err(Error::BackendBehind(applied));
    }
    if applied > log.last.index {
        return Err(Error::WalBehind(applied));
    }
    Ok(())
}

fn describe(applied: u64, log: &Log) -> Result<Tail, Error> {
    let mut uncertain = 0;
    for entry in log.entries(applied) {
        uncertain += u64::from(is_write(&entry?));
    }
    Ok(Tail { applied, uncertain })
}
