//! Batches linearizable reads into ReadIndex rounds (Raft thesis, section 6.4). One read index serves
//! every reader that arrived before it was requested.
//!
//! ```text
//! join -> waiting -> round: Ask -> confirmed(index) -> applied(index) -> Ended: its readers may read
//!                            ^---- no response in time, a new leader, or its first commit
//! ```
//!
//! Invariants:
//! - A reader belongs to a round that began after it arrived, so the index covers every write that
//!   was acknowledged before.
//! - A response confirms only the round that requested it.
//! - An unconfirmed round asks each new leader again. A confirmed round no longer needs a leader.

use api::ids::{MemberId, RaftIndex};
use mutants::{Mutant, is_on};

/// The time after which a leader asks all members to confirm a read. It is above the round trip
/// within a data centre, and far below a heartbeat interval.
pub const HURRY_MS: u64 = 1;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The readers of a round fail this long after it began.
    pub timeout_ms: u64,
    /// A request without a response is retried after this time.
    pub retry_ms: u64,
    /// A request without a response leads to [`Step::Hurry`] after this time.
    pub hurry_ms: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step<R> {
    /// Call [`Reads::asked`] with an ID that was never used, and then request a read index under
    /// that ID.
    Ask {
        /// The ID of the previous request, if it has timed out.
        timed_out: Option<u64>,
    },
    /// Pass [`raft_node::Input::HurryReads`] to Raft, because the followers that it asked first are late.
    Hurry,
    /// Wait for an event or for `until_ms`, and then call [`Reads::step`] again.
    Wait {
        until_ms: u64,
        /// The confirmed read index. The round ends when it is applied.
        index: Option<RaftIndex>,
    },
    Ended(Vec<R>, Result<(), Failed>),
    /// No reader is waiting. The next call of [`Reads::join`] starts a new round.
    Idle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failed {
    /// Raft did not respond in time.
    Unconfirmed,
    /// The index was confirmed, but not applied in time.
    Unapplied,
    Stopped,
}

#[derive(Debug)]
pub struct Reads<R> {
    limits: Limits,
    /// The readers that arrived after the current round began.
    waiting: Vec<R>,
    round: Option<Round<R>>,
    /// Whether a caller has undertaken to call `step` until it returns `Idle`.
    is_driven: bool,
}

#[derive(Debug)]
struct Round<R> {
    readers: Vec<R>,
    /// The IDs of all requests. A response to any of them confirms the round.
    ids: Vec<u64>,
    /// When the last request times out, or `None` if a request is due now.
    retry_at_ms: Option<u64>,
    /// When the last request is hurried, or `None` once it has been.
    hurry_at_ms: Option<u64>,
    deadline_ms: u64,
    index: Option<RaftIndex>,
    outcome: Option<Result<(), Failed>>,
}

impl<R> Reads<R> {
    pub fn new(limits: Limits) -> Reads<R> {
        Reads { limits, waiting: Vec::new(), round: None, is_driven: false }
    }

    /// Adds a reader to the next round. Returns `true` if the caller must now drive the rounds with
    /// [`Reads::step`].
    pub fn join(&mut self, reader: R) -> bool {
        self.waiting.push(reader);
        !std::mem::replace(&mut self.is_driven, true)
    }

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
            return Step::Ask { timed_out: None };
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
            None => Step::Ask { timed_out: None },
            Some(at) if at <= now_ms => Step::Ask { timed_out: round.ids.last().copied() },
            Some(_) if round.hurry_at_ms.take_if(|at| *at <= now_ms).is_some() => Step::Hurry,
            Some(at) => {
                let at = round.hurry_at_ms.map_or(at, |hurry_at| hurry_at.min(at));
                Step::Wait { until_ms: at.min(round.deadline_ms), index: None }
            }
        }
    }

    /// Records that a read index is being requested under `id`.
    pub fn asked(&mut self, id: u64, now_ms: u64) {
        let round = self.round.as_mut().expect("raft is asked for a round");
        assert!(!round.ids.contains(&id), "the read ID {id} is never reused");
        round.ids.push(id);
        round.retry_at_ms = Some(now_ms + self.limits.retry_ms);
        round.hurry_at_ms = Some(now_ms + self.limits.hurry_ms);
    }

    /// Records Raft's response to the request `id`: reads are linearizable once `index` is applied.
    pub fn confirmed(&mut self, id: u64, index: RaftIndex) {
        let Some(round) = &mut self.round else { return };
        if round.ids.contains(&id) || is_on(Mutant::ReadIdReused) {
            round.index.get_or_insert(index);
        }
    }

    pub fn applied(&mut self, index: RaftIndex) {
        let Some(round) = &mut self.round else { return };
        if round.index.is_some_and(|wanted| wanted <= index) {
            round.outcome.get_or_insert(Ok(()));
        }
    }

    /// Records a leader change. `leader` is 0 if there is no leader.
    pub fn leader_changed(&mut self, leader: MemberId) {
        let Some(round) = &mut self.round else { return };
        if leader.0 != 0 && round.index.is_none() {
            round.retry_at_ms = None;
            if is_on(Mutant::LostLeadershipServes) {
                round.outcome.get_or_insert(Ok(()));
            }
        }
    }

    /// Fails the current round, because the member is stopping.
    pub fn stop(&mut self) {
        if let Some(round) = &mut self.round {
            round.outcome.get_or_insert(Err(Failed::Stopped));
        }
    }

    /// Records that a leader has committed the first entry of its term. It confirms no read before
    /// that, so the request is repeated immediately.
    pub fn first_commit(&mut self) {
        if let Some(round) = &mut self.round {
            round.retry_at_ms = None;
        }
    }
}

#[cfg(test)]
mod tests;
