//! From committed entries to everything that comes of them, in the one order that others may rely on.
//!
//! Of a batch: its changes enter the window of the store as one; then its effects are carried out, the
//! applied index moves, watchers are told, clients are answered, and a snapshot of the log is cut.
//! So a client that has its answer can read what it wrote, here and by an index that it was told.
//!
//! Of a snapshot of the leader: the store is replaced, then everything that is read from it, then the
//! applied index moves, and watchers are told last, for they read on from the new history.

use std::mem;

use api::{
    event::Changes,
    ids::{LeaseId, RaftIndex, Term},
    raftpb::Entry,
};
use apply::{Applied, ApplyError, Context, Effect, OpenError, Response, StateMachine};
use backend::{Backend, Op};
use bytes::Bytes;

use crate::snapshots::Cuts;

/// The last entry of something, and its term.
pub type At = (RaftIndex, Term);

/// The rest of the member, as the state machine needs it. Calls come in the order of these methods.
pub trait Around {
    /// Clocks, sizes and waiters for the next entry.
    fn context(&mut self, entry: &Entry) -> Context;
    /// Looks at what came of an entry, to count it or to write it down.
    fn look(&mut self, entry: &Entry, applied: &Applied);
    /// Gives changes to the window of the store.
    fn store(&mut self, ops: Vec<Op>, at: At);
    /// Carries out an effect.
    fn carry_out(&mut self, effect: Effect);
    /// The members are those of a snapshot of the leader now.
    fn members_replaced(&mut self);
    /// Lets everybody know how far the member is.
    fn applied(&mut self, index: RaftIndex);
    /// Tells watchers of changes, oldest first.
    fn notify(&mut self, changes: Vec<Changes>);
    /// Answers clients, by the ids that they wait under.
    fn answer(&mut self, answers: impl ExactSizeIterator<Item = Answer>);
    /// Cuts a snapshot of the log ([`crate::snapshots::cut`]).
    fn cut(&mut self, at: At);
    /// Tells watchers that the store was replaced: they read on from history.
    fn restored(&mut self);
}

/// The id that a client waits under, and what it is told.
pub type Answer = (u64, Result<Response, ApplyError>);

/// The state machine, and where it is.
pub struct Apply {
    machine: StateMachine,
    at: At,
    cuts: Cuts,
}

impl Apply {
    /// A state machine that has applied everything up to `at`.
    pub fn new(machine: StateMachine, at: At, cuts: Cuts) -> Apply {
        Apply { machine, at, cuts }
    }

    /// The state machine.
    pub fn machine(&self) -> &StateMachine {
        &self.machine
    }

    /// The last entry that was applied.
    pub fn at(&self) -> At {
        self.at
    }

    /// Applies entries that were committed together.
    pub fn run(&mut self, entries: &[Entry], around: &mut impl Around) {
        let Some(last) = entries.last() else { return };
        let mut results = Vec::with_capacity(entries.len());
        let mut ops = Vec::new();
        let mut changes = Vec::new();
        for entry in entries {
            let context = around.context(entry);
            let mut applied = self.machine.apply(entry, context);
            around.look(entry, &applied);
            ops.append(&mut applied.ops);
            changes.extend(applied.changes.take());
            results.push(applied);
        }
        self.at = (RaftIndex(last.index), Term(last.term));
        around.store(ops, self.at);
        for effect in results.iter_mut().flat_map(|applied| mem::take(&mut applied.effects)) {
            if let Effect::ClusterVersion { version, last: Some(last) } = &effect
                && version < last
            {
                // An older release must not meet newer entries in the log.
                self.cuts.at_once();
            }
            around.carry_out(effect);
        }
        around.applied(self.at.0);
        if !changes.is_empty() {
            around.notify(changes);
        }
        around.answer(results.into_iter().map(|applied| (applied.request_id, applied.result)));
        if self.cuts.is_due(self.at.0) {
            self.cuts.done(self.at.0);
            around.cut(self.at);
        }
    }

    /// Follows a snapshot of the leader that ends with the entry `at`. `install` replaces the store by it
    /// ([`crate::store::install`]) and returns the keys that exist with a lease.
    pub fn restore(
        &mut self,
        at: At,
        backend: &dyn Backend,
        around: &mut impl Around,
        install: impl FnOnce() -> Vec<(LeaseId, Bytes)>,
    ) -> Result<(), OpenError> {
        assert!(at.0 > self.at.0, "a snapshot of the leader is ahead of what is applied");
        let attachments = install();
        self.machine.restore(backend, attachments, at.0)?;
        self.at = at;
        self.cuts.done(at.0);
        around.members_replaced();
        around.applied(at.0);
        around.restored();
        Ok(())
    }
}
