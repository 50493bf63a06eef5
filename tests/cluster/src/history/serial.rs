//! Checks linearizability in one pass, using the order that the revisions define.
//!
//! etcd's revisions totally order the writes to all keys. If the changes of every revision are
//! known from responses and watchers, they can be replayed in that order. Each response must then
//! follow from the state at its revision, and no operation may report an older revision than one
//! that was known before it was sent. An operation without a response is matched to at most one
//! revision.

mod realtime;
mod replay;
mod seen;

use crate::history::{
    operations::{Event, History, Outcome},
    store::Store,
    verdict::{Verdict, Violations},
};

/// All changes from revision 2 on, without a gap.
#[derive(Clone, Debug, Default)]
pub struct ChangeLog {
    changes: Vec<Change>,
}

/// The changes of one revision.
#[derive(Clone, Debug)]
pub struct Change {
    pub events: Vec<Event>,
    /// When a watcher first received them, or `u64::MAX` if none did.
    pub seen: u64,
}

impl ChangeLog {
    /// Returns the last revision, which is 1 for an empty history.
    pub fn last(&self) -> i64 {
        self.changes.len() as i64 + 1
    }

    /// Returns the events of a revision, and none if it is outside the log.
    pub fn at(&self, revision: i64) -> &[Event] {
        let index = usize::try_from(revision - 2).ok();
        index.and_then(|i| self.changes.get(i)).map_or(&[], |change| &change.events)
    }

    pub fn iter(&self) -> impl Iterator<Item = (i64, &Change)> {
        self.changes.iter().enumerate().map(|(i, change)| (i as i64 + 2, change))
    }
}

/// The deduced outcome of an operation without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It took effect at `revision`, and a watcher saw that.
    Seen {
        revision: i64,
        /// When a watcher first saw it.
        at: u64,
    },
    /// It caused none of the changes.
    Never,
}

/// The deletion of the keys of a lease that expired or was revoked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    pub lease: i64,
    pub revision: i64,
    /// When a watcher first saw it, or `u64::MAX` if none did.
    pub seen: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Serial {
    pub violations: Violations,
    /// The changes up to the first unknown revision.
    pub change_log: ChangeLog,
    /// The key space after those changes.
    pub state: Store,
    /// The reason why the check is incomplete, if it is.
    pub undecided: Option<String>,
    /// The deduced outcomes, by the index of the operation.
    pub fates: Vec<(usize, Fate)>,
    pub expiries: Vec<Expiry>,
    /// The number of responses that were checked.
    pub responses: usize,
}

impl Serial {
    pub fn verdict(&self) -> Verdict {
        match (self.violations.verdict(), &self.undecided) {
            (Verdict::Ok, Some(why)) => Verdict::Unknown(why.clone()),
            (verdict, _) => verdict,
        }
    }

    /// Writes the deduced outcomes into the history, which shortens the linearizability search.
    pub fn resolve(&self, history: &mut History) {
        for &(index, fate) in &self.fates {
            let operation = &mut history.operations[index];
            match fate {
                Fate::Seen { revision, at } => {
                    operation.outcome = Outcome::Seen { revision };
                    operation.returned = at;
                }
                Fate::Never => operation.outcome = Outcome::Never,
            }
        }
    }
}

/// Checks a history by the order of its revisions.
pub fn check(history: &History) -> Serial {
    let mut serial = Serial::default();
    let seen = seen::collect(&history.watches, &mut serial.violations);
    replay::run(history, seen, &mut serial);
    realtime::check(history, &serial.fates, &mut serial.violations);
    serial
}
