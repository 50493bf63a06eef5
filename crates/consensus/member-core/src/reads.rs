//! Rounds of linearizable reads (raft thesis, 6.4): one answer of raft serves every reader that came
//! before raft was asked.
//!
//! ```text
//! join -> waiting -> round: Ask -> confirmed(index) -> applied(index) -> Ended: its readers may read
//!                            ^---- no answer in time, or the leader's first commit
//! ```
//!
//! Invariants:
//! - A reader belongs to a round that began after it came: the index holds everything that was
//!   acknowledged before.
//! - An answer counts for the round that asked under its id, and for no other.
//! - A change of leaders ends a round that is not confirmed; a confirmed one no longer needs a leader.

use api::ids::{MemberId, RaftIndex};
use mutants::{Mutant, is_on};

/// The time after which a leader asks all members to confirm a read. It is above the round trip within
/// a data centre, and far below a heartbeat interval.
pub const HURRY_MS: u64 = 1;

/// How long rounds take at most.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// From the beginning of a round to the last moment at which its readers are served.
    pub timeout_ms: u64,
    /// An attempt without an answer is followed by another one after this time.
    pub retry_ms: u64,
    /// An attempt without an answer leads to [`Step::Hurry`] after this time.
    pub hurry_ms: u64,
}

/// The next thing to do for the readers.
#[derive(Debug, PartialEq, Eq)]
pub enum Step<R> {
    /// Ask raft for an index, under an id that was never used, and tell [`Reads::asked`] of it first.
    Ask {
        /// The attempt before, if it got no answer in time.
        unanswered: Option<u64>,
    },
    /// Pass [`raft_node::Input::HurryReads`] to Raft, because the followers that it asked first are late.
    Hurry,
    /// Nothing, unless something happens or this time comes.
    Wait {
        /// When to call again at the latest.
        until_ms: u64,
        /// The round is confirmed: it goes on when this entry is applied.
        index: Option<RaftIndex>,
    },
    /// A round is over: its readers may read, or learn why not.
    Ended(Vec<R>, Result<(), Failed>),
    /// Nobody waits. The next reader to come sets the rounds in motion again.
    Idle,
}

/// Why a round served nobody.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failed {
    /// Another leader was elected before raft had answered.
    LeaderChanged,
    /// Raft has not answered in time.
    Unconfirmed,
    /// The index was confirmed, but not applied in time.
    Unapplied,
    /// The member stops.
    Stopped,
}

/// The readers of a member that wait.
#[derive(Debug)]
pub struct Reads<R> {
    limits: Limits,
    /// They came after the round under way had begun.
    waiting: Vec<R>,
    round: Option<Round<R>>,
    /// Somebody calls `step` until it is `Idle`.
    is_driven: bool,
}

#[derive(Debug)]
struct Round<R> {
    readers: Vec<R>,
    /// All attempts: the answer to any of them will do.
    ids: Vec<u64>,
    /// When the last attempt counts as unanswered; `None` when raft is to be asked at once.
    retry_at_ms: Option<u64>,
    /// When the last attempt is hurried; `None` once that has happened.
    hurry_at_ms: Option<u64>,
    deadline_ms: u64,
    index: Option<RaftIndex>,
    outcome: Option<Result<(), Failed>>,
}

impl<R> Reads<R> {
    /// Nobody waits.
    pub fn new(limits: Limits) -> Reads<R> {
        Reads { limits, waiting: Vec::new(), round: None, is_driven: false }
    }

    /// Adds a reader to the next round. True when nobody drives the rounds: then the caller has to.
    pub fn join(&mut self, reader: R) -> bool {
        self.waiting.push(reader);
        !std::mem::replace(&mut self.is_driven, true)
    }

    /// Says what is to be done now.
    pub fn step(&mut self, now_ms: u64) -> Step<R> {
        let Some(round) = &mut self.round else {
            if self.waiting.is_empty() {
                self.is_driven = false;
                return Step::Idle;
            }
            self.round = Some(Round {
                readers: std::mem::take(&mut self.waiting),
                ids: Vec::new(),
                retry_at_ms: None,
                hurry_at_ms: None,
                deadline_ms: now_ms + self.limits.timeout_ms,
                index: None,
                outcome: None,
            });
            return Step::Ask { unanswered: None };
        };
        if round.outcome.is_none() && now_ms >= round.deadline_ms {
            let confirmed = round.index.is_some();
            round.outcome =
                Some(Err(if confirmed { Failed::Unapplied } else { Failed::Unconfirmed }));
        }
        if let Some(outcome) = round.outcome {
            let readers = std::mem::take(&mut round.readers);
            self.round = None;
            return Step::Ended(readers, outcome);
        }
        if round.index.is_some() {
            return Step::Wait { until_ms: round.deadline_ms, index: round.index };
        }
        match round.retry_at_ms {
            None => Step::Ask { unanswered: None },
            Some(at) if at <= now_ms => Step::Ask { unanswered: round.ids.last().copied() },
            Some(_) if round.hurry_at_ms.take_if(|at| *at <= now_ms).is_some() => Step::Hurry,
            Some(at) => {
                let at = round.hurry_at_ms.map_or(at, |hurry_at| hurry_at.min(at));
                Step::Wait { until_ms: at.min(round.deadline_ms), index: None }
            }
        }
    }

    /// Raft is being asked under this id.
    pub fn asked(&mut self, id: u64, now_ms: u64) {
        let round = self.round.as_mut().expect("raft is asked for a round");
        assert!(!round.ids.contains(&id), "raft could take an older answer for one to {id}");
        round.ids.push(id);
        round.retry_at_ms = Some(now_ms + self.limits.retry_ms);
        round.hurry_at_ms = Some(now_ms + self.limits.hurry_ms);
    }

    /// Raft's answer to the attempt `id`: what is read is linearizable from `index` on.
    pub fn confirmed(&mut self, id: u64, index: RaftIndex) {
        let Some(round) = &mut self.round else { return };
        if round.ids.contains(&id) || is_on(Mutant::ReadIdReused) {
            round.index.get_or_insert(index);
        }
    }

    /// Everything up to `index` is applied.
    pub fn applied(&mut self, index: RaftIndex) {
        let Some(round) = &mut self.round else { return };
        if round.index.is_some_and(|wanted| wanted <= index) {
            round.outcome.get_or_insert(Ok(()));
        }
    }

    /// The leader has changed; 0 is none.
    pub fn leader_changed(&mut self, leader: MemberId) {
        let Some(round) = &mut self.round else { return };
        if leader.0 != 0 && round.index.is_none() {
            let outcome = match is_on(Mutant::LostLeadershipServes) {
                true => Ok(()),
                false => Err(Failed::LeaderChanged),
            };
            round.outcome.get_or_insert(outcome);
        }
    }

    /// The member stops: nobody is served any more.
    pub fn stop(&mut self) {
        if let Some(round) = &mut self.round {
            round.outcome.get_or_insert(Err(Failed::Stopped));
        }
    }

    /// A leader has committed the first entry of its term, before which it answers nobody: the
    /// question is put again at once.
    pub fn first_commit(&mut self) {
        if let Some(round) = &mut self.round {
            round.retry_at_ms = None;
        }
    }
}

#[cfg(test)]
mod tests;
