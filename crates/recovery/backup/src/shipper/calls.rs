//! Requests that are under way, and the pauses after those that failed.

use std::collections::BTreeMap;

use super::event::{Request, Work};
use crate::names::{History, Segment};

/// What a request is for.
#[derive(Debug)]
pub(super) enum Call {
    /// A listing, of everything or from the history on that is being written.
    List { began_ms: u64, is_whole: bool },
    /// The entry that a history ends with.
    Prove { history: History, end: Segment },
    /// The entry that a new history begins after.
    Begin { history: History },
    /// Entries of the next segment.
    Read,
    /// The segment of this name.
    Put(Segment),
    /// A base.
    Base,
    /// Something for [`super::upkeep`].
    Upkeep(Errand),
}

/// What a request of the upkeep is for.
#[derive(Debug)]
pub(super) enum Errand {
    /// The segments of these names become one.
    Merge(Vec<String>),
    /// A segment is read back; if it is whole, those of these names go.
    Check(Vec<String>),
    /// The backup is proven.
    Verify,
    /// So many objects are deleted.
    Delete(usize),
}

impl Errand {
    pub(super) fn is_delete(&self) -> bool {
        matches!(self, Errand::Delete(_))
    }
}

/// What is under way.
#[derive(Debug, Default)]
pub(super) struct Calls {
    last: u64,
    open: BTreeMap<u64, (Call, u64)>,
}

impl Calls {
    /// Asks for something, and remembers what for.
    pub(super) fn ask(&mut self, call: Call, work: Work, deadline_ms: u64, out: &mut Vec<Request>) {
        self.last += 1;
        self.open.insert(self.last, (call, deadline_ms));
        out.push(Request { number: self.last, deadline_ms, work });
    }

    /// What an answer is for; `None` if it is too late.
    pub(super) fn end(&mut self, number: u64) -> Option<Call> {
        self.open.remove(&number).map(|(call, _)| call)
    }

    /// Gives up what has taken too long.
    pub(super) fn expired(&mut self, now_ms: u64) -> Vec<Call> {
        let is_late = |(_, (_, deadline_ms)): &(&u64, &(Call, u64))| *deadline_ms <= now_ms;
        let late: Vec<u64> = self.open.iter().filter(is_late).map(|(number, _)| *number).collect();
        late.into_iter().filter_map(|number| self.end(number)).collect()
    }

    /// Forgets all that concern a history that is not written any more.
    pub(super) fn forget_line(&mut self) {
        self.open.retain(|_, (call, _)| matches!(call, Call::List { .. }));
    }

    /// Whether there is one of a kind.
    pub(super) fn any(&self, is: impl Fn(&Call) -> bool) -> bool {
        self.open.values().any(|(call, _)| is(call))
    }
}

/// When something that failed is tried again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pause {
    failures: u32,
    until_ms: u64,
}

impl Pause {
    /// It failed once more: the next pause is twice as long.
    pub(super) fn failed(&mut self, now_ms: u64, (first, longest): (u64, u64)) {
        let doubled = first.saturating_mul(1 << self.failures.min(20));
        self.failures += 1;
        self.until_ms = now_ms + doubled.min(longest);
    }

    /// It succeeded.
    pub(super) fn over(&mut self) {
        *self = Pause::default();
    }

    /// Whether it may be tried now.
    pub(super) fn is_over(&self, now_ms: u64) -> bool {
        self.until_ms <= now_ms
    }
}
