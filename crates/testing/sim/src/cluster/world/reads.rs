//! Linearizable reads and renewals of leases, as the server answers them.
//!
//! A member without others serves its readers at once, any other one by rounds (`member_core::reads`). A
//! leader renews a lease by `member_core::renewals`.

use api::ids::LeaseId;
use member_core::{
    reads::{Reads, Step},
    renewals::{Proof, Renewed},
};
use mvcc::RangeQuery;
use raft_node::Input;

use super::{Task, World};
use crate::cluster::{
    history::{Asked, Renewal, Told, Who},
    readers::Waits,
};

impl World {
    /// Waits for a round that begins after this call.
    pub(super) fn pass(&mut self, member: u64, waits: Waits) -> Result<(), String> {
        let live = self.slot(member).live.as_ref();
        let alone = live.is_some_and(|live| live.workers.env.serves_reads);
        if alone {
            return self.answer_reader(member, waits, true);
        }
        if self.slot(member).readers.reads.join(waits) { self.run_rounds(member) } else { Ok(()) }
    }

    /// Does what the rounds of a member ask for, until they wait for something.
    pub(super) fn run_rounds(&mut self, member: u64) -> Result<(), String> {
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
                        self.answer_reader(member, reader, outcome.is_ok())?;
                    }
                }
                Step::Idle => return Ok(()),
            }
        }
    }

    /// Something has happened that a round may wait for.
    pub(super) fn tell_reads(
        &mut self,
        member: u64,
        tell: impl FnOnce(&mut Reads<Waits>),
    ) -> Result<(), String> {
        tell(&mut self.slot(member).readers.reads);
        self.run_rounds(member)
    }

    /// The round that somebody has waited for is over.
    fn answer_reader(&mut self, member: u64, reader: Waits, served: bool) -> Result<(), String> {
        let Some(live) = self.live(member) else { return Ok(()) };
        let (operation, led, asked_ms, renewal, renewed) = match reader {
            Waits::Read(operation) if served => return self.answer_read(member, operation),
            Waits::Read(operation) => {
                self.end(operation, Told::Refused);
                return Ok(());
            }
            Waits::Renewal { operation, term, asked_ms, renewal, renewed } => {
                (operation, live.leads() && live.term() == term, asked_ms, renewal, renewed)
            }
        };
        let renewal = Renewal { position: live.applied().0, ..renewal };
        let (shared, now_ms) = (live.shared(), self.clock(member));
        let mut all = [Renewed::Undecided];
        if served && led {
            all = [renewed];
            let renewals = &self.slots[&member].readers.renewals;
            let times = (asked_ms, now_ms);
            renewals.confirm(&shared, &[LeaseId(renewal.lease)], times, &mut all);
        }
        self.renewed(operation, renewal, all[0]);
        Ok(())
    }

    /// Renews a lease at a member that takes itself for the leader.
    pub(super) fn renew(&mut self, member: u64, operation: usize) -> Result<(), String> {
        let (at_us, now_ms) = (self.now_us, self.clock(member));
        let Asked::Renewal(lease) = *self.history.asked(operation) else { return Ok(()) };
        let slot = &self.slots[&member];
        let Some(live) = &slot.live else { return Ok(()) };
        let (shared, term) = (live.shared(), live.term());
        let renewal = Renewal { lease, at_us, position: live.applied().0 };
        let mut all = Vec::new();
        // Checkpoints are off.
        let Ok(_) = slot.readers.renewals.renew(&shared, &[LeaseId(lease)], now_ms, &mut all)
        else {
            self.end(operation, Told::Refused);
            return Ok(());
        };
        let renewed = all[0];
        match slot.readers.renewals.proof(&all, now_ms) {
            Proof::Given => self.renewed(operation, renewal, renewed),
            Proof::Quorum => {
                let asked_ms = now_ms;
                let waits = Waits::Renewal { operation, term, asked_ms, renewal, renewed };
                return self.pass(member, waits);
            }
        }
        Ok(())
    }

    fn renewed(&mut self, operation: usize, renewal: Renewal, renewed: Renewed) {
        let told = match renewed {
            Renewed::Alive(_) => Told::Renewed(renewal),
            Renewed::Gone => Told::Gone { lease: renewal.lease, position: renewal.position },
            Renewed::Undecided => Told::Refused,
        };
        self.end(operation, told);
    }

    /// Reads from a member's store, as it is now.
    pub(super) fn answer_read(&mut self, member: u64, operation: usize) -> Result<(), String> {
        let (Asked::Read(request) | Asked::LocalRead(request)) = self.history.asked(operation)
        else {
            return Ok(());
        };
        let (request, who) = (request.clone(), self.history.who(operation).clone());
        let Some(live) = &self.slot(member).live else { return Ok(()) };
        let position = live.applied().0;
        let shared = live.shared();
        let permitted = {
            let Who { user, revision } = who;
            let (auth, who) = (shared.auth(), auth::Identity { user, revision });
            apply::Permit { auth: &auth, lessor: shared.lessor(), who: &who }.range(&request)
        };
        let answer = match permitted {
            Err(refusal) => Err(refusal.message.to_string()),
            Ok(()) => match shared.store().range(&RangeQuery::from(&request)) {
                Ok(answer) => Ok(answer),
                Err(mvcc::ReadError::Compacted) => Err(text(api::error::Error::Compacted)),
                Err(mvcc::ReadError::Future) => Err(text(api::error::Error::FutureRev)),
                Err(mvcc::ReadError::Storage(error)) => {
                    self.end(operation, Told::Refused);
                    return self.found_damage(member, &error.to_string());
                }
            },
        };
        self.end(operation, Told::Read { position, answer });
        Ok(())
    }
}

fn text(error: api::error::Error) -> String {
    error.message().to_owned()
}
