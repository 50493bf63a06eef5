//! Counts the writes and linearizable reads that fail or are slow through no fault of their
//! clients.
//!
//! An [`Attempt`] covers only the part of a call that depends on the cluster: a write from its
//! admission to its result, or a read's wait for its read index. Waiting for a lock, reading a long
//! list and sending a response are outside of it. A timely success takes no lock.

mod incident;
mod stages;

use std::time::{Duration, Instant};

use api::{error::Error, oxetcdpb::RequestOutcomes};
use parking_lot::Mutex;
use prometheus::{IntCounter, IntCounterVec};

use self::{
    incident::{Affected, History},
    stages::{LongSteps, Stages},
};
use crate::common::{RpcError, clock::Clock};

/// A request that succeeds after this time is slow.
const SLOW: Duration = Duration::from_secs(1);
/// A request that ends sooner without a result says nothing about the cluster. Either its client
/// was impatient, or it was refused for a reason that has a finding of its own.
const WAIT_MIN: Duration = Duration::from_millis(400);
/// The error of a request whose future was dropped.
const ABANDONED: &str = "the client's deadline passed, or it canceled the request";

pub struct Outcomes {
    clock: Clock,
    writes: Tally,
    reads: Tally,
    pub(crate) wal: LongSteps,
    pub(crate) applying: LongSteps,
}

/// The outcomes of one kind of request.
struct Tally {
    kind: &'static str,
    ok: IntCounter,
    slow: IntCounter,
    failed: IntCounter,
    history: Mutex<History>,
}

impl Outcomes {
    pub(super) fn new(counters: &IntCounterVec) -> Outcomes {
        let tally = |kind| {
            let [ok, slow, failed] =
                ["ok", "slow", "failed"].map(|result| counters.with_label_values(&[kind, result]));
            Tally { kind, ok, slow, failed, history: Mutex::default() }
        };
        Outcomes {
            clock: Clock::start(),
            writes: tally("writes"),
            reads: tally("reads"),
            wal: LongSteps::default(),
            applying: LongSteps::default(),
        }
    }

    /// Begins a write, which is queued until [`Attempt::proposed`].
    pub(crate) fn write(&self) -> Attempt<'_> {
        let is_flood = crate::calls::note(|call| call.connection.floods()) == Some(true);
        let flood = is_flood.then(|| self.writes.ok.get());
        Attempt {
            outcomes: self,
            tally: Some(&self.writes),
            began: Instant::now(),
            sent: None,
            flood,
        }
    }

    /// Begins the wait for a read index. The member's own reads are not counted.
    pub(crate) fn read(&self) -> Attempt<'_> {
        let began = Instant::now();
        let tally = crate::calls::note(|_| &self.reads);
        Attempt { outcomes: self, tally, began, sent: Some(began), flood: None }
    }

    /// Counts a client's read that needs no read index.
    pub(crate) fn read_without_wait(&self) {
        crate::calls::note(|_| self.reads.ok.inc());
    }

    /// Notes that this member has a new leader, or has found its leader again.
    pub(crate) fn found_leader(&self) {
        for tally in [&self.writes, &self.reads] {
            tally.history.lock().found_leader(self.clock.now_ms());
        }
    }

    /// Returns the outcomes of each kind of request that keeps failing or being slow.
    pub fn incidents(&self) -> Vec<RequestOutcomes> {
        let incident = |tally: &Tally| {
            let found = tally.history.lock().incident(self.clock.now_ms(), tally.ok.get())?;
            Some(RequestOutcomes { kind: tally.kind.to_owned(), ..found })
        };
        [&self.writes, &self.reads].into_iter().filter_map(incident).collect()
    }

    /// Divides the time of a request that was passed to Raft at `sent`. Whatever this member's WAL
    /// and state machine do not account for was spent waiting for other members.
    pub(super) fn stages(&self, began: Instant, sent: Instant, ended: Instant) -> Stages {
        let in_raft = ended - sent;
        let wal = self.wal.within(sent..ended).min(in_raft);
        let applying = self.applying.within(sent..ended).min(in_raft - wal);
        Stages { queue: sent - began, wal, replication: in_raft - wal - applying, applying }
    }
}

/// A request in progress. If it is dropped before [`Attempt::end`], its client has given up.
pub(crate) struct Attempt<'a> {
    outcomes: &'a Outcomes,
    /// `None` once the request has been counted, or if it is not to be.
    tally: Option<&'a Tally>,
    began: Instant,
    sent: Option<Instant>,
    /// If the write is part of a flood, the count of timely writes when it began.
    flood: Option<u64>,
}

impl Attempt<'_> {
    pub(crate) fn proposed(&mut self) {
        self.sent = Some(Instant::now());
    }

    /// Leaves out a request that may be slow because of what it asks for.
    pub(crate) fn ignore(&mut self) {
        self.tally = None;
    }

    /// Leaves out a wait that only concerns this client, and the request if it ends there.
    pub(crate) async fn excluding<T>(&mut self, wait: impl Future<Output = T>) -> T {
        let tally = self.tally.take();
        let paused = Instant::now();
        let done = wait.await;
        self.began += paused.elapsed();
        self.tally = tally;
        done
    }

    /// Ends the request, which has succeeded if there is no `failure`.
    pub(crate) fn end(&mut self, failure: Option<&RpcError>) {
        let Some(tally) = self.tally.take() else { return };
        let took = self.took(tally);
        let Some(failure) = failure else {
            return if took < SLOW { tally.ok.inc() } else { self.count_affected(tally, None) };
        };
        // A flood is judged by those of its writes that were accepted.
        let is_overload = failure.is(Error::TooManyRequests) && self.flood.is_none();
        if is_overload || failure.is_unanswered() && took >= WAIT_MIN {
            self.count_affected(tally, Some(failure.message()));
        }
    }

    /// Returns the time for which the cluster is responsible. A flood queues behind itself, unless
    /// no write is timely: in an outage, the writes of an ordinary client pile up too.
    fn took(&self, tally: &Tally) -> Duration {
        match self.flood.is_some_and(|ok_before| tally.ok.get() > ok_before) {
            true => self.sent.map_or(Duration::ZERO, |sent| sent.elapsed()),
            false => self.began.elapsed(),
        }
    }

    fn count_affected(&self, tally: &Tally, error: Option<&str>) {
        let counter = if error.is_some() { &tally.failed } else { &tally.slow };
        counter.inc();

        let clock = &self.outcomes.clock;
        let now = Instant::now();
        let stages = self.outcomes.stages(self.began, self.sent.unwrap_or(now), now);
        let request = Affected { began_ms: clock.ms_at(self.began), error, stages };
        // The clock and the counter are read under the lock, so the history is in order.
        tally.history.lock().add(clock.now_ms(), tally.ok.get(), &request);
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some(tally) = self.tally
            && self.took(tally) >= WAIT_MIN
        {
            self.count_affected(tally, Some(ABANDONED));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// Returns the counts of timely, slow and failed writes after one that is long or instant.
    fn counts(is_long: bool, end: impl FnOnce(&mut Attempt<'_>)) -> [u64; 3] {
        let options = prometheus::Opts::new("outcomes", "help");
        let outcomes = Outcomes::new(&IntCounterVec::new(options, &["kind", "result"]).unwrap());
        let mut attempt = outcomes.write();
        attempt.began = if is_long { attempt.began - SLOW } else { attempt.began + 600 * SLOW };
        end(&mut attempt);
        drop(attempt);
        let Tally { ok, slow, failed, .. } = &outcomes.writes;
        [ok, slow, failed].map(IntCounter::get)
    }

    #[test]
    fn a_request_is_counted_once_however_it_ends() {
        assert_eq!(counts(false, |it| it.end(None)), [1, 0, 0]);
        assert_eq!(counts(true, |it| it.end(None)), [0, 1, 0]);
        assert_eq!(counts(true, |_| ()), [0, 0, 1]);
        assert_eq!(counts(true, |it| it.end(Some(&Error::Timeout.into()))), [0, 0, 1]);
        assert_eq!(counts(false, |it| it.end(Some(&Error::TooManyRequests.into()))), [0, 0, 1]);
    }

    #[test]
    fn the_queuing_of_a_flood_counts_only_if_no_write_is_timely() {
        let flood = |timely, end: fn(&mut Attempt<'_>)| {
            counts(true, |it| {
                it.flood = Some(0);
                it.outcomes.writes.ok.inc_by(timely);
                end(it);
            })
        };
        assert_eq!(flood(1, |it| it.end(None)), [2, 0, 0]);
        assert_eq!(flood(1, |_| ()), [1, 0, 0]);
        assert_eq!(flood(0, |it| it.end(Some(&Error::TooManyRequests.into()))), [0; 3]);

        assert_eq!(flood(0, |_| ()), [0, 0, 1]);
        assert_eq!(flood(1, |it| it.sent = Some(it.began)), [1, 0, 1]);
    }

    #[test]
    fn what_a_client_has_caused_or_can_repeat_at_once_is_not_counted() {
        assert_eq!(counts(false, |_| ()), [0; 3]);
        assert_eq!(counts(false, |it| it.end(Some(&Error::NoLeader.into()))), [0; 3]);
        for error in [Error::PermissionDenied, Error::NoSpace, Error::RequestTooLarge] {
            assert_eq!(counts(true, |it| it.end(Some(&error.into()))), [0; 3]);
        }
        assert_eq!(counts(true, |it| it.ignore()), [0; 3]);
        let forever = std::future::pending::<()>();
        assert_eq!(counts(true, |it| _ = it.excluding(forever).now_or_never()), [0; 3]);
    }
}
