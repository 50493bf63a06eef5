//! What a client's library does when a write has no result, by the rules of etcd's Go client. It
//! repeats a write that fails with DeadlineExceeded before its own deadline. It passes any other
//! error to the application, which then does not know the outcome. The history counts all requests
//! of one call as one operation, as the application does.

use mutants::{Mutant, is_on};
use rand::seq::IndexedRandom;

use super::{Event, World, clients::TIMEOUTS_US};
use crate::{
    cluster::{
        client::Attempt,
        history::{Call, Reply},
    },
    verdict::RunError,
};

/// The library's pause between two attempts.
pub(super) const PAUSE_US: u64 = 25_000;

impl World {
    /// Handles the error DeadlineExceeded for the request `id`.
    pub(super) fn fail_as_never_sent(&mut self, member: u64, id: u64) {
        let Some((client, operation)) = self.take_caller(member, id) else { return };
        self.count("writes that a client's library repeats");
        self.after(PAUSE_US, Event::Retry { client, operation });
    }

    /// Handles an error with the code Unavailable for the request `id`.
    pub(super) fn fail_as_unknown(&mut self, member: u64, id: u64) {
        self.count("proposals whose outcome is reported as unknown");
        if let Some((client, operation)) = self.take_caller(member, id) {
            self.client_gives_up(client, operation);
        }
    }

    /// Ends the call of a request, and returns its client and its operation if they still wait.
    fn take_caller(&mut self, member: u64, id: u64) -> Option<(usize, usize)> {
        self.slot(member).live.as_mut()?.workers.env.waiting.remove(&id);
        let has_sent = |attempt: Option<Attempt>| attempt.is_some_and(|it| it.id == id);
        let client = self.clients.iter().position(|client| has_sent(client.attempt))?;
        self.clients[client].attempt = None;
        Some((client, self.clients[client].pending?))
    }

    pub(super) fn retry(&mut self, client: usize, operation: usize) -> Result<(), RunError> {
        if self.clients[client].pending != Some(operation) || self.quiet {
            return Ok(());
        }

        // The library takes its endpoints in turn.
        let mut members = self.reachable();
        if members.len() > 1
            && let Some(refusers) = self.ailments.refusers.get(&operation)
        {
            members.retain(|id| Some(id) != refusers.last());
        }
        let Some(&member) = members.choose(&mut self.rng) else { return Ok(()) };

        let Call::Change(request) = self.history.call(operation) else {
            return self.send_read(client, member, operation);
        };
        let request = (**request).clone();
        let caller = self.history.caller(operation).clone();
        self.send_change(client, member, operation, request, caller)
    }

    /// Notes that a member knows a leader, so that it may send the writes that it has.
    pub(super) fn leader_met(&mut self, member: u64) {
        for attempt in self.clients.iter_mut().filter_map(|client| client.attempt.as_mut()) {
            attempt.has_met_leader |= attempt.member == member;
        }
    }

    pub(super) fn client_gives_up(&mut self, client: usize, operation: usize) {
        if self.clients[client].pending != Some(operation) {
            return;
        }
        if let Some(attempt) = self.clients[client].attempt.take() {
            self.cancel(attempt);
        }
        let is_write = matches!(self.history.call(operation), Call::Change(_));
        if is_on(Mutant::TxnRetried) && is_write && !self.quiet {
            self.after(TIMEOUTS_US[3], Event::GiveUp { client, operation });
            self.after(PAUSE_US, Event::Retry { client, operation });
            return;
        }
        self.clients[client].pending = None;
        self.advance_locker(client, operation, &Reply::Refused);
        self.next(client);
    }

    /// Tells a member that the client of a write has left.
    fn cancel(&mut self, Attempt { id, member, life, has_met_leader }: Attempt) {
        let slot = self.slot(member);
        let Some(live) = slot.live.as_mut().filter(|_| slot.life == life) else { return };
        live.workers.env.waiting.remove(&id);
        if !has_met_leader {
            self.count("writes that are abandoned before there is a leader");
            self.history.abandoned.insert(id);
        }
    }
}
