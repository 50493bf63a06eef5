//! Linearizable reads and lease renewals, as the server handles them.
//!
//! A single member serves reads immediately, and any other uses ReadIndex rounds
//! (`member_core::reads`). A leader renews leases with `member_core::renewals`.

use api::ids::{LeaseId, Term};
use member_core::{
    overlap::Joined,
    reads::{HURRY_MS, Limits, Reads, Step},
    renewals::{Confirmation, Renewals, Renewed},
};
use mvcc::RangeQuery;
use raft_node::Input;

use super::{Task, World, stragglers::Stragglers};
use crate::{
    cluster::{
        boot::ELECTION_MS,
        history::{Call, Caller, Renewal, Reply},
    },
    verdict::{Check, RunError},
};

/// The server's limits, except that its timeout also includes election timeouts.
const LIMITS: Limits = Limits { timeout_ms: 5_000, retry_ms: 500, hurry_ms: HURRY_MS };

/// An operation that waits for a round.
pub(super) enum Waiter {
    Read(usize),
    /// A renewal whose result is valid only if the member still led in `term`.
    Renewal {
        operation: usize,
        term: Term,
        asked_ms: u64,
        renewal: Renewal,
        renewed: Renewed,
    },
    /// A round that no renewal waits for. It extends the trust if the member still led in `term`.
    Trust {
        term: Term,
        asked_ms: u64,
    },
}

/// The waiting operations of a member, the time of the next step of their round, and its renewals.
pub(super) struct Readers {
    reads: Reads<Waiter>,
    due_ms: u64,
    renewals: Renewals,
    pub(super) stragglers: Stragglers,
}

impl Default for Readers {
    fn default() -> Readers {
        Readers {
            reads: Reads::new(LIMITS),
            due_ms: 0,
            renewals: Renewals::new(ELECTION_MS),
            stragglers: Stragglers::default(),
        }
    }
}

impl World {
    /// Queues an operation for the next ReadIndex round.
    pub(super) fn await_round(&mut self, member: u64, waiter: Waiter) -> Result<(), RunError> {
        let live = self.slot(member).live.as_ref();
        let alone = live.is_some_and(|live| live.workers.env.serves_reads);
        if alone {
            return self.complete_waiter(member, waiter, true);
        }
        match self.slot(member).readers.reads.join(waiter) {
            Joined::StartDriver | Joined::WakeDriver => self.run_rounds(member),
            Joined::Wait => Ok(()),
        }
    }

    /// Advances a member's ReadIndex rounds until they have to wait.
    pub(super) fn run_rounds(&mut self, member: u64) -> Result<(), RunError> {
        loop {
            let now_ms = self.now_us / 1000;
            let slot = self.slot(member);
            let Some(live) = &slot.live else { return Ok(()) };
            slot.readers.reads.applied(live.applied());
            match slot.readers.reads.step(now_ms) {
                Step::Ask { .. } => {
                    let id = self.id();
                    self.slot(member).readers.reads.asked(id, now_ms);
                    self.feed(member, Input::ReadIndex { id })?;
                    self.deliver_stragglers(member)?;
                }
                Step::Hurry => self.feed(member, Input::HurryReads)?,
                Step::Wait { until_ms, .. } => {
                    if std::mem::replace(&mut slot.readers.due_ms, until_ms) != until_ms {
                        let delay_us = until_ms * 1000 - self.now_us;
                        self.schedule(delay_us, member, Task::Reads);
                    }
                    return Ok(());
                }
                Step::Ended(readers, outcome) => {
                    for reader in readers {
                        self.complete_waiter(member, reader, outcome.is_ok())?;
                    }
                }
                Step::Idle => return Ok(()),
            }
        }
    }

    pub(super) fn notify_reads(
        &mut self,
        member: u64,
        notify: impl FnOnce(&mut Reads<Waiter>),
    ) -> Result<(), RunError> {
        notify(&mut self.slot(member).readers.reads);
        self.run_rounds(member)
    }

    fn complete_waiter(
        &mut self,
        member: u64,
        reader: Waiter,
        served: bool,
    ) -> Result<(), RunError> {
        let Some(live) = self.live(member) else { return Ok(()) };
        let (operation, led, asked_ms, renewal, renewed) = match reader {
            Waiter::Read(operation) if served => return self.serve_read(member, operation),
            Waiter::Read(operation) => {
                self.end(operation, Reply::Refused);
                return Ok(());
            }
            Waiter::Trust { term, asked_ms } => {
                let renewals = &self.slots[&member].readers.renewals;
                if served && live.leads() && live.term() == term {
                    renewals.trust(asked_ms);
                    self.schedule_trust(member);
                } else {
                    renewals.stop_extending();
                }
                return Ok(());
            }
            Waiter::Renewal { operation, term, asked_ms, renewal, renewed } => {
                (operation, live.leads() && live.term() == term, asked_ms, renewal, renewed)
            }
        };
        let renewal = Renewal { position: live.applied().0, ..renewal };
        let shared = live.shared();
        let now_ms = self.clock(member);
        let mut all = [Renewed::Undecided];
        if served && led {
            all = [renewed];
            let renewals = &self.slots[&member].readers.renewals;
            let times = (asked_ms, now_ms);
            renewals.confirm(&shared, &[LeaseId(renewal.lease)], times, &mut all);
            self.keep_trust(member);
        }
        self.renewed(operation, renewal, all[0]);
        Ok(())
    }

    /// Renews a lease at a member that considers itself the leader.
    pub(super) fn renew(&mut self, member: u64, operation: usize) -> Result<(), RunError> {
        let at_us = self.now_us;
        let now_ms = self.clock(member);
        let Call::Renewal(lease) = *self.history.call(operation) else { return Ok(()) };
        let slot = &self.slots[&member];
        let Some(live) = &slot.live else { return Ok(()) };
        let shared = live.shared();
        let term = live.term();
        let renewal = Renewal { lease, at_us, position: live.applied().0 };
        let mut all = Vec::new();
        // Lease checkpoints are disabled.
        let Ok(_) = slot.readers.renewals.renew(&shared, &[LeaseId(lease)], now_ms, &mut all)
        else {
            self.end(operation, Reply::Refused);
            return Ok(());
        };
        let renewed = all[0];
        match slot.readers.renewals.confirmation(&all, now_ms) {
            Confirmation::NotNeeded => {
                self.renewed(operation, renewal, renewed);
                self.keep_trust(member);
            }
            Confirmation::Quorum => {
                let asked_ms = now_ms;
                let waiter = Waiter::Renewal { operation, term, asked_ms, renewal, renewed };
                return self.await_round(member, waiter);
            }
        }
        Ok(())
    }

    fn keep_trust(&mut self, member: u64) {
        if self.slots[&member].readers.renewals.keep_trust(self.clock(member)) {
            self.schedule_trust(member);
        }
    }

    fn schedule_trust(&mut self, member: u64) {
        let now_ms = self.clock(member);
        if let Some(due_ms) = self.slots[&member].readers.renewals.next_round_ms(now_ms) {
            self.schedule((due_ms - now_ms) * 1000, member, Task::ExtendTrust);
        }
    }

    /// Begins a round that no renewal waits for, if the member still leads.
    pub(super) fn extend_trust(&mut self, member: u64) -> Result<(), RunError> {
        let Some(live) = self.live(member).filter(|live| live.leads()) else {
            self.slots[&member].readers.renewals.stop_extending();
            return Ok(());
        };
        let waiter = Waiter::Trust { term: live.term(), asked_ms: self.clock(member) };
        self.await_round(member, waiter)
    }

    fn renewed(&mut self, operation: usize, renewal: Renewal, renewed: Renewed) {
        let reply = match renewed {
            Renewed::Alive(_) => Reply::Renewed(renewal),
            Renewed::Gone => Reply::Gone { lease: renewal.lease, position: renewal.position },
            Renewed::Undecided => Reply::Refused,
        };
        self.end(operation, reply);
    }

    /// Serves a read from the member's current state.
    pub(super) fn serve_read(&mut self, member: u64, operation: usize) -> Result<(), RunError> {
        let (Call::Read(request) | Call::LocalRead(request)) = self.history.call(operation) else {
            return Ok(());
        };
        let request = request.clone();
        let caller = self.history.caller(operation).clone();
        let Some(live) = &self.slot(member).live else { return Ok(()) };
        let position = live.applied().0;
        let shared = live.shared();
        let permitted = {
            let Caller { user, revision } = caller;
            let auth = shared.auth();
            let caller = auth::Identity { user, revision };
            apply::Permit { auth: &auth, lessor: &shared.lessor, who: &caller }.range(&request)
        };
        let response = match permitted {
            Err(refusal) => Err(refusal.message.to_string()),
            Ok(()) => match shared.store.range(&RangeQuery::from(&request)) {
                Ok(response) => Ok(response),
                Err(mvcc::ReadError::Compacted) => Err(text(api::error::Error::Compacted)),
                Err(mvcc::ReadError::Future) => Err(text(api::error::Error::FutureRev)),
                Err(mvcc::ReadError::Storage(error)) => {
                    self.end(operation, Reply::Refused);
                    return self.found_corruption(member, RunError::new(Check::Storage, error));
                }
            },
        };
        self.end(operation, Reply::Read { position, response });
        Ok(())
    }
}

fn text(error: api::error::Error) -> String {
    error.message().to_owned()
}
