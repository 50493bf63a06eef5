//! The simulated clients. Each sends one request at a time to a random member. `retries.rs` has
//! what it does without a response.

use api::{
    etcdserverpb::{InternalRaftRequest, LeaseRevokeRequest, RequestHeader},
    ids::Term,
};
use member_core::renewals::is_outdated;
use mutants::{Mutant, is_on};
use prost::Message;
use raft_node::Input;
use rand::RngExt;

use super::{Event, World, reads::Waiter};
use crate::{
    cluster::{
        boot::ELECTION_MS,
        client::{Attempt, Client, LOCK_LEASES},
        history::{Call, Caller, Expiry, Reply},
    },
    requests,
    verdict::RunError,
};

/// The possible timeouts of a request. Most are short, because a client that waits for an
/// unresponsive member does not exercise the others.
pub(super) const TIMEOUTS_US: [u64; 4] = [100_000, 400_000, 1_500_000, 5_000_000];
/// The timeout of one request in twenty. It outlasts a member's wait for a leader.
const LONG_TIMEOUT_US: u64 = 9_000_000;
/// TTLs are short, so that leases expire within a run.
const TTL_MAX: i64 = 8;

impl World {
    pub(super) fn client_acts(&mut self, client: usize) -> Result<(), RunError> {
        if self.clients[client].pending.is_some() || self.quiet {
            return Ok(());
        }
        let running = self.reachable();
        if running.is_empty() {
            self.after(100_000, Event::Client(client));
            return Ok(());
        }
        let member = running[self.rng.random_range(0..running.len())];
        if self.clients[client].locker.is_some() {
            return self.locker_acts(client, member);
        }
        self.send_random(client, member, &running)
    }

    /// The members that clients use. During the faults, these include former and future members.
    pub(super) fn reachable(&self) -> Vec<u64> {
        if let Some(member) = self.ailments.sole_endpoint {
            return vec![member];
        }

        let members = self.members();
        let avoided = self.single_fault.unwrap_or_default().avoided;
        let is_used = |id: &u64| (self.faulty || members.contains(id)) && *id != avoided;
        self.running().into_iter().filter(is_used).collect()
    }

    fn free_probe(&self) -> Option<usize> {
        let is_free = |client: &Client| client.is_probe && client.pending.is_none();
        self.clients.iter().position(is_free).filter(|_| !self.quiet)
    }

    /// Sends a request to a member that has just applied a membership change.
    pub(super) fn probe(&mut self, member: u64) -> Result<(), RunError> {
        let running = self.reachable();
        match self.free_probe().filter(|_| running.contains(&member)) {
            Some(client) => self.send_random(client, member, &running),
            None => Ok(()),
        }
    }

    fn send_random(&mut self, client: usize, member: u64, running: &[u64]) -> Result<(), RunError> {
        self.log_in(client, member);
        let revision = self.live(member).map_or(1, |live| live.shared().store.revision());
        let caller = self.clients[client].caller.clone();
        let kind = self.rng.random_range(0..100);
        if kind < 55 {
            let request = self.random_change(revision);
            self.begin_change(client, member, request, caller).map(|_| ())
        } else if kind < 75 {
            let request = requests::range(&mut self.rng, &self.swarm.shape, revision);
            let operation = self.begin(client, Call::Read(request), caller);
            self.send_read(client, member, operation)
        } else if kind < 85 {
            let request = requests::range(&mut self.rng, &self.swarm.shape, revision);
            let operation = self.begin(client, Call::LocalRead(request), caller);
            self.serve_read(member, operation)
        } else {
            let lease = self.lease_to_renew();
            let operation = self.begin(client, Call::Renewal(lease), caller);
            let leaders: Vec<u64> = running.iter().copied().filter(|id| self.leads(*id)).collect();
            if leaders.is_empty() {
                self.end(operation, Reply::Refused);
                return Ok(());
            }
            // Prefer a deposed leader that does not know it yet.
            let term = |id: &u64| self.live(*id).map(|live| live.term());
            let oldest = leaders.iter().copied().min_by_key(term).unwrap_or(leaders[0]);
            let any = leaders[self.rng.random_range(0..leaders.len())];
            let leader = if self.rng.random_bool(0.7) { oldest } else { any };
            self.renew(leader, operation)
        }
    }

    pub(super) fn send_read(
        &mut self,
        client: usize,
        member: u64,
        operation: usize,
    ) -> Result<(), RunError> {
        if self.redirects(member, client, operation) {
            return Ok(());
        }
        self.await_round(member, Waiter::Read(operation))
    }

    /// Sends a read at a critical moment, such as when a member starts serving reads without
    /// ReadIndex rounds.
    pub(super) fn read_at_once(&mut self, member: u64) -> Result<(), RunError> {
        let Some(client) = self.free_probe() else { return Ok(()) };
        let revision = self.live(member).map_or(1, |l| l.shared().store.revision());
        let request = requests::range(&mut self.rng, &self.swarm.shape, revision);
        let caller = self.clients[client].caller.clone();
        let operation = self.begin(client, Call::Read(request), caller);
        self.await_round(member, Waiter::Read(operation))
    }

    /// Returns one of the leases that ordinary clients or lockers use.
    fn lease_to_renew(&mut self) -> i64 {
        // This lease is about to be revoked, or has just been.
        if self.rng.random_bool(0.2) {
            return self.last_expired;
        }
        let of_lockers = self.next_lease - LOCK_LEASES;
        if of_lockers > 0 && self.rng.random_bool(0.5) {
            return self.next_lease - self.rng.random_range(0..of_lockers.min(5));
        }
        requests::lease_id(&mut self.rng)
    }

    /// In runs with authentication, sometimes gives a client a new identity. Otherwise it keeps its
    /// old one, which may be outdated.
    fn log_in(&mut self, client: usize, member: u64) {
        if !self.swarm.auth || self.rng.random_bool(0.7) {
            return;
        }
        let Some(live) = self.live(member) else { return };
        let revision = live.shared().auth().revision();
        let (user, revision) = requests::sender(&mut self.rng, &self.swarm.shape, revision);
        self.clients[client].caller = Caller { user, revision };
    }

    fn random_change(&mut self, revision: i64) -> InternalRaftRequest {
        if self.swarm.auth && self.rng.random_bool(0.15) {
            return requests::auth_change(&mut self.rng, &self.swarm.shape);
        }
        let mut request = requests::request(&mut self.rng, &self.swarm.shape, revision, 0);
        if let Some(grant) = &mut request.lease_grant
            && (TTL_MAX..1_000).contains(&grant.ttl)
        {
            grant.ttl %= TTL_MAX;
        }
        request
    }

    pub(super) fn begin(&mut self, client: usize, call: Call, caller: Caller) -> usize {
        let operation = self.history.begin(call, caller, self.now_us);
        self.clients[client].pending = Some(operation);
        self.clients[client].attempt = None;
        let timeout_us = match self.rng.random_bool(0.05) {
            true => LONG_TIMEOUT_US,
            false => TIMEOUTS_US[self.rng.random_range(0..TIMEOUTS_US.len())],
        };
        if self.single_fault.is_none() {
            self.after(timeout_us, Event::GiveUp { client, operation });
        }
        operation
    }

    /// Sends a write as the given user, and returns its operation.
    pub(super) fn begin_change(
        &mut self,
        client: usize,
        member: u64,
        request: InternalRaftRequest,
        caller: Caller,
    ) -> Result<usize, RunError> {
        let operation = self.begin(client, Call::Change(Box::new(request.clone())), caller.clone());
        self.send_change(client, member, operation, request, caller)?;
        Ok(operation)
    }

    pub(super) fn send_change(
        &mut self,
        client: usize,
        member: u64,
        operation: usize,
        mut request: InternalRaftRequest,
        caller: Caller,
    ) -> Result<(), RunError> {
        if self.redirects(member, client, operation) && !is_on(Mutant::RefusedAfterProposal) {
            return Ok(());
        }

        let id = self.id();
        let Caller { user: username, revision: auth_revision } = caller;
        request.header = Some(RequestHeader { id, username, auth_revision });
        self.history.by_id.insert(id, operation);
        let Some(live) = self.live(member) else { return Ok(()) };
        let has_met_leader = live.consensus.node().status().leader.0 != 0;
        let life = self.slots[&member].life;
        self.clients[client].attempt = Some(Attempt { id, member, life, has_met_leader });
        let data = request.encode_to_vec().into();
        self.feed(member, Input::Propose { ticket: id, data })
    }

    /// Proposes the revocation of leases that the leader of `term` found expired at `decided_us`,
    /// when it had applied the Raft log up to `applied`.
    pub(super) fn revoke(
        &mut self,
        member: u64,
        leases: Vec<i64>,
        term: Term,
        (decided_us, applied): (u64, u64),
    ) -> Result<(), RunError> {
        for lease in leases {
            let id = self.id();
            let expiry = Expiry { lease, member, decided_us, applied, proposed_us: self.now_us };
            self.history.expiries.insert(id, expiry);
            // An overloaded server skips a revocation, and the lessor retries it. The number is
            // always drawn, but applies only during the faults, because seven skips in a row would
            // keep a lease for a minute.
            if self.rng.random_bool(0.1) && self.faulty {
                self.count("expired leases put off");
                continue;
            }
            let now_ms = self.clock(member);
            let Some(live) = &mut self.slot(member).live else { return Ok(()) };
            let request = InternalRaftRequest {
                header: Some(live.root_header(id)),
                lease_revoke: Some(LeaseRevokeRequest { id: lease }),
                ..InternalRaftRequest::default()
            };
            let data = request.encode_to_vec().into();
            if is_outdated(&data, live.consensus.node(), &live.shared(), now_ms) {
                self.count("outdated expiries");
                continue;
            }
            live.workers.env.waiting.insert(id);
            self.feed(member, Input::ProposeAsLeader { ticket: id, data, term })?;
        }
        // Any empty entry of the term promotes the lessor again, which must have no effect. This is
        // the worst moment for one, and the leader's queue of membership changes keeps random runs
        // from reaching it.
        if let Some(live) = self.live(member) {
            let mut lessor = live.workers.env.shared.lessor.lock();
            if lessor.primary_term() == Some(term) {
                lessor.promote(term, ELECTION_MS, self.clock(member));
            }
        }
        Ok(())
    }

    /// Delivers the response to an operation, unless its client has given up.
    pub(super) fn end(&mut self, operation: usize, reply: Reply) {
        let client = self.clients.iter().position(|client| client.pending == Some(operation));
        let Some(client) = client else { return };
        self.clients[client].pending = None;
        self.advance_locker(client, operation, &reply);
        self.history.end(operation, self.now_us, reply);
        self.next(client);
    }

    pub(super) fn next(&mut self, client: usize) {
        if self.clients[client].locker.is_some() || self.clients[client].is_probe {
            return;
        }
        let pause = self.rng.random_range(1_000..200_000);
        self.after(pause, Event::Client(client));
    }
}
