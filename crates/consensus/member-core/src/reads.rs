//! Batches linearizable reads into ReadIndex rounds (Raft thesis, section 6.4). One read index
//! serves every reader that arrived before it was requested. Slow rounds [overlap](crate::overlap).
//!
//! ```text
//! join -> waiting -> round: Ask -> confirmed(index) -> applied(index) -> Ended: readers may read
//!                            ^---- no response in time, a new leader, or its first commit
//! ```
//!
//! Invariants:
//! - A reader belongs to a round that began after it arrived, so the index covers every write that
//!   was acknowledged before.
//! - A response confirms the round that requested it and all earlier ones, but never a later one.
//!   Only the newest round therefore repeats its request, and rounds end in the order in which they
//!   began.
//! - An unconfirmed round asks each new leader again. A confirmed round no longer needs a leader.

use std::collections::VecDeque;

use api::ids::{MemberId, RaftIndex};
use mutants::{Mutant, is_on};

use crate::overlap::{Joined, Open, Overlap, Turn};

/// The time after which a leader asks all members to confirm a read. It is above the round trip
/// within a data centre, and far below a heartbeat interval.
pub const HURRY_MS: u64 = 1;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The readers of a round fail this long after it began. Rounds that overlap share deadlines
    /// that are this far apart, so they wait for up to twice as long, like the reads behind a round
    /// in etcd.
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
    /// Pass [`raft_node::Input::HurryReads`] to Raft, because the followers that it asked first are
    /// late.
    Hurry,
    /// Wait for an event or for `until_ms`, and then call [`Reads::step`] again.
    Wait {
        until_ms: u64,
        /// The confirmed read index of the oldest round, which ends when that is applied.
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
    overlap: Overlap,
    /// The readers that arrived after the newest round began.
    waiting: Vec<R>,
    /// The open rounds, oldest first.
    rounds: VecDeque<Round<R>>,
    /// When the last request times out, or `None` if a request is due now.
    retry_at_ms: Option<u64>,
    /// When the last request is hurried, or `None` once it has been.
    hurry_at_ms: Option<u64>,
}

#[derive(Debug)]
struct Round<R> {
    readers: Vec<R>,
    /// The IDs of all requests. A response to any of them confirms the round.
    ids: Vec<u64>,
    began_ms: u64,
    deadline_ms: u64,
    index: Option<RaftIndex>,
    outcome: Option<Result<(), Failed>>,
}

impl<R> Reads<R> {
    pub fn new(limits: Limits) -> Reads<R> {
        Reads {
            limits,
            overlap: Overlap::default(),
            waiting: Vec::new(),
            rounds: VecDeque::new(),
            retry_at_ms: None,
            hurry_at_ms: None,
        }
    }

    /// Adds a reader to the next round. The driver is whoever calls [`Reads::step`] until it
    /// returns [`Step::Idle`].
    pub fn join(&mut self, reader: R) -> Joined {
        self.waiting.push(reader);
        self.overlap.join()
    }

    pub fn step(&mut self, now_ms: u64) -> Step<R> {
        if let Some(outcome) = self.outcome_of_oldest(now_ms) {
            return Step::Ended(self.end_rounds(outcome, now_ms), outcome);
        }
        match self.overlap.turn(!self.waiting.is_empty(), self.open(), now_ms) {
            Turn::Begin => self.begin_round(now_ms),
            Turn::Wait(next_round_ms) => self.continue_rounds(next_round_ms, now_ms),
            Turn::Exit => Step::Idle,
        }
    }

    fn outcome_of_oldest(&self, now_ms: u64) -> Option<Result<(), Failed>> {
        let round = self.rounds.front()?;
        let is_late = now_ms >= round.deadline_ms;
        let failed = if round.index.is_some() { Failed::Unapplied } else { Failed::Unconfirmed };
        round.outcome.or(is_late.then_some(Err(failed)))
    }

    /// Removes the oldest rounds that have this outcome, so that a failure is reported once for all
    /// of them.
    fn end_rounds(&mut self, outcome: Result<(), Failed>, now_ms: u64) -> Vec<R> {
        let mut readers = Vec::new();
        while self.outcome_of_oldest(now_ms) == Some(outcome)
            && let Some(mut round) = self.rounds.pop_front()
        {
            if readers.is_empty() {
                readers = round.readers;
            } else {
                readers.append(&mut round.readers);
            }
        }
        readers
    }

    fn open(&self) -> Option<Open> {
        let oldest_ms = self.rounds.front()?.began_ms;
        let newest_ms = self.rounds.back()?.began_ms;
        Some(Open { oldest_ms, newest_ms })
    }

    fn begin_round(&mut self, now_ms: u64) -> Step<R> {
        let earliest_ms = now_ms + self.limits.timeout_ms;
        let deadline_ms = match self.rounds.back().map(|newest| newest.deadline_ms) {
            Some(shared_ms) if shared_ms >= earliest_ms => shared_ms,
            Some(previous_ms) => previous_ms + self.limits.timeout_ms,
            None => earliest_ms,
        };
        self.rounds.push_back(Round {
            readers: std::mem::take(&mut self.waiting),
            ids: Vec::new(),
            began_ms: now_ms,
            deadline_ms,
            index: None,
            outcome: None,
        });
        Step::Ask { timed_out: None }
    }

    /// Repeats or hurries the request of the newest round if that is due, and otherwise waits.
    fn continue_rounds(&mut self, next_round_ms: Option<u64>, now_ms: u64) -> Step<R> {
        let oldest = self.rounds.front().expect("a round is open");
        let newest = self.rounds.back().expect("a round is open");
        let mut timers = [next_round_ms, None, None];
        if newest.index.is_none() {
            let Some(retry_at_ms) = self.retry_at_ms else { return Step::Ask { timed_out: None } };
            if retry_at_ms <= now_ms {
                return Step::Ask { timed_out: newest.ids.last().copied() };
            }
            if self.hurry_at_ms.take_if(|at| *at <= now_ms).is_some() {
                return Step::Hurry;
            }
            timers = [next_round_ms, self.retry_at_ms, self.hurry_at_ms];
        }
        let until_ms = timers.into_iter().flatten().fold(oldest.deadline_ms, u64::min);
        Step::Wait { until_ms, index: oldest.index }
    }

    /// Records that a read index is being requested under `id`.
    pub fn asked(&mut self, id: u64, now_ms: u64) {
        let round = self.rounds.back_mut().expect("raft is asked for a round");
        assert!(!round.ids.contains(&id), "the read ID {id} is never reused");
        round.ids.push(id);
        self.retry_at_ms = Some(now_ms + self.limits.retry_ms);
        self.hurry_at_ms = Some(now_ms + self.limits.hurry_ms);
    }

    /// Records Raft's response to the request `id`: reads are linearizable once `index` is applied.
    pub fn confirmed(&mut self, id: u64, index: RaftIndex) {
        let count = match self.rounds.iter().position(|round| round.ids.contains(&id)) {
            Some(_) if is_on(Mutant::EarlierRoundConfirms) => self.rounds.len(),
            Some(at) => at + 1,
            None if is_on(Mutant::ReadIdReused) => self.rounds.len(),
            None => 0,
        };
        for round in self.rounds.iter_mut().take(count) {
            round.index = Some(round.index.map_or(index, |known| known.min(index)));
        }
    }

    pub fn applied(&mut self, index: RaftIndex) {
        for round in &mut self.rounds {
            if round.index.is_some_and(|wanted| wanted <= index) {
                round.outcome.get_or_insert(Ok(()));
            }
        }
    }

    /// Records a leader change. `leader` is 0 if there is no leader.
    pub fn leader_changed(&mut self, leader: MemberId) {
        if leader.0 == 0 {
            return;
        }
        self.retry_at_ms = None;
        if is_on(Mutant::LostLeadershipServes) {
            for round in self.rounds.iter_mut().filter(|round| round.index.is_none()) {
                round.outcome.get_or_insert(Ok(()));
            }
        }
    }

    /// Fails the open rounds, because the member is stopping.
    pub fn stop(&mut self) {
        for round in &mut self.rounds {
            round.outcome.get_or_insert(Err(Failed::Stopped));
        }
    }

    /// Records that a leader has committed the first entry of its term. It confirms no read before
    /// that, so the request is repeated immediately.
    pub fn first_commit(&mut self) {
        self.retry_at_ms = None;
    }
}

#[cfg(test)]
mod tests;
