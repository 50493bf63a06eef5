//! Clients: each asks one member one thing at a time, waits for the answer, and after a while gives
//! up without knowing what became of it.

use api::{
    etcdserverpb::{InternalRaftRequest, LeaseRevokeRequest, RequestHeader},
    ids::Term,
};
use member_core::renewals::is_outdated;
use mutants::{Mutant, is_on};
use prost::Message;
use raft_node::Input;
use rand::Rng;

use super::{Event, World};
use crate::{
    cluster::{
        client::{Client, LOCK_LEASES},
        history::{Asked, Expiry, Told, Who},
        readers::Waits,
    },
    requests,
};

/// A client waits no longer than one of these. Who waits long for a member that does not answer asks
/// nobody else meanwhile, and nobody sees what the others do.
const PATIENCE_US: [u64; 4] = [100_000, 400_000, 1_500_000, 5_000_000];
/// Leases are short, so that they end within a run.
const TTL_MAX: i64 = 8;

impl World {
    /// A client that waits for nothing asks for something.
    pub(super) fn client_acts(&mut self, client: usize) -> Result<(), String> {
        if self.clients[client].waits.is_some() || self.quiet {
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
        self.ask_anything(client, member, &running)
    }

    /// The members that clients use. During the faults, these include former and future members.
    fn reachable(&self) -> Vec<u64> {
        let members = self.members();
        self.running().into_iter().filter(|id| self.faulty || members.contains(id)).collect()
    }

    fn free_probe(&self) -> Option<usize> {
        let is_free = |client: &Client| client.is_probe && client.waits.is_none();
        self.clients.iter().position(is_free).filter(|_| !self.quiet)
    }

    /// Sends a request to a member that has just applied a change of members.
    pub(super) fn probe(&mut self, member: u64) -> Result<(), String> {
        let running = self.reachable();
        match self.free_probe().filter(|_| running.contains(&member)) {
            Some(client) => self.ask_anything(client, member, &running),
            None => Ok(()),
        }
    }

    fn ask_anything(&mut self, client: usize, member: u64, running: &[u64]) -> Result<(), String> {
        self.log_in(client, member);
        let revision = self.live(member).map_or(1, |live| live.shared().store().revision());
        let who = self.clients[client].who.clone();
        let kind = self.rng.random_range(0..100);
        if kind < 55 {
            let request = self.random_change(revision);
            self.ask_change(client, member, request, who).map(|_| ())
        } else if kind < 75 {
            let request = requests::range(&mut self.rng, &self.swarm.shape, revision);
            let operation = self.begin(client, Asked::Read(request), who);
            self.pass(member, Waits::Read(operation))
        } else if kind < 85 {
            let request = requests::range(&mut self.rng, &self.swarm.shape, revision);
            let operation = self.begin(client, Asked::LocalRead(request), who);
            self.answer_read(member, operation)
        } else {
            let lease = self.lease_to_renew();
            let operation = self.begin(client, Asked::Renewal(lease), who);
            let leaders: Vec<u64> = running.iter().copied().filter(|id| self.leads(*id)).collect();
            if leaders.is_empty() {
                self.end(operation, Told::Refused);
                return Ok(());
            }
            // Most often the one that was replaced and does not know it yet.
            let term = |id: &u64| self.live(*id).map(|live| live.term());
            let oldest = leaders.iter().copied().min_by_key(term).unwrap_or(leaders[0]);
            let any = leaders[self.rng.random_range(0..leaders.len())];
            let leader = if self.rng.random_bool(0.7) { oldest } else { any };
            self.renew(leader, operation)
        }
    }

    /// Somebody has waited for the moment at which this member serves reads.
    pub(super) fn read_at_once(&mut self, member: u64) -> Result<(), String> {
        let Some(client) = self.free_probe() else { return Ok(()) };
        let revision = self.live(member).map_or(1, |l| l.shared().store().revision());
        let request = requests::range(&mut self.rng, &self.swarm.shape, revision);
        let who = self.clients[client].who.clone();
        let operation = self.begin(client, Asked::Read(request), who);
        self.pass(member, Waits::Read(operation))
    }

    /// A lease that clients grant and revoke, or one of those that lockers trust in.
    fn lease_to_renew(&mut self) -> i64 {
        // One whose end is on its way, or has just come.
        if self.rng.random_bool(0.2) {
            return self.last_expired;
        }
        let of_lockers = self.next_lease - LOCK_LEASES;
        if of_lockers > 0 && self.rng.random_bool(0.5) {
            return self.next_lease - self.rng.random_range(0..of_lockers.min(5));
        }
        requests::lease_id(&mut self.rng)
    }

    /// With authentication in the mix clients are somebody, and seldom look whether they still are.
    fn log_in(&mut self, client: usize, member: u64) {
        if !self.swarm.auth || self.rng.random_bool(0.7) {
            return;
        }
        let Some(live) = self.live(member) else { return };
        let revision = live.shared().auth().revision();
        let (user, revision) = requests::sender(&mut self.rng, &self.swarm.shape, revision);
        self.clients[client].who = Who { user, revision };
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

    pub(super) fn begin(&mut self, client: usize, asked: Asked, who: Who) -> usize {
        let operation = self.history.begin(asked, who, self.now_us);
        self.clients[client].waits = Some(operation);
        let patience = PATIENCE_US[self.rng.random_range(0..PATIENCE_US.len())];
        self.after(patience, Event::GiveUp { client, operation });
        operation
    }

    /// Asks for a change in somebody's name; returns the operation.
    pub(super) fn ask_change(
        &mut self,
        client: usize,
        member: u64,
        request: InternalRaftRequest,
        who: Who,
    ) -> Result<usize, String> {
        let operation = self.begin(client, Asked::Change(Box::new(request.clone())), who.clone());
        self.send_change(member, operation, request, who)?;
        Ok(operation)
    }

    pub(super) fn send_change(
        &mut self,
        member: u64,
        operation: usize,
        mut request: InternalRaftRequest,
        who: Who,
    ) -> Result<(), String> {
        let id = self.id();
        let Who { user: username, revision: auth_revision } = who;
        request.header = Some(RequestHeader { id, username, auth_revision });
        self.history.by_id.insert(id, operation);
        let Some(live) = &mut self.slot(member).live else { return Ok(()) };
        live.workers.env.waiting.insert(id);
        let data = request.encode_to_vec().into();
        self.feed(member, Input::Propose { ticket: id, data })
    }

    /// The lessor of the leader of `term` has found these leases expired, at `decided_us`
    /// and with this much of the log applied.
    pub(super) fn revoke(
        &mut self,
        member: u64,
        leases: Vec<i64>,
        term: Term,
        (decided_us, applied): (u64, u64),
    ) -> Result<(), String> {
        for lease in leases {
            let id = self.id();
            let expiry = Expiry { lease, member, decided_us, applied, proposed_us: self.now_us };
            self.history.expiries.insert(id, expiry);
            // The server may have too much to do: the lessor asks again. A fault like others, though
            // drawn always: seven in a row would keep a lease for a minute.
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
        Ok(())
    }

    /// An operation is answered, unless its client has given up.
    pub(super) fn end(&mut self, operation: usize, told: Told) {
        let client = self.clients.iter().position(|client| client.waits == Some(operation));
        let Some(client) = client else { return };
        self.clients[client].waits = None;
        self.locker_told(client, operation, &told);
        self.history.end(operation, self.now_us, told);
        self.next(client);
    }

    pub(super) fn client_gives_up(&mut self, client: usize, operation: usize) {
        if self.clients[client].waits != Some(operation) {
            return;
        }
        let again = is_on(Mutant::TxnRetried) && !self.quiet;
        if let (true, Asked::Change(request)) = (again, self.history.asked(operation)) {
            let (request, who) = ((**request).clone(), self.history.who(operation).clone());
            let members: Vec<u64> = self.slots.keys().copied().collect();
            let member = members[self.rng.random_range(0..members.len())];
            self.after(PATIENCE_US[3], Event::GiveUp { client, operation });
            self.after(1_000, Event::Again { member, operation, request: Box::new(request), who });
            return;
        }
        self.clients[client].waits = None;
        self.locker_told(client, operation, &Told::Refused);
        self.next(client);
    }

    fn next(&mut self, client: usize) {
        if self.clients[client].locker.is_some() || self.clients[client].is_probe {
            return;
        }
        let pause = self.rng.random_range(1_000..200_000);
        self.after(pause, Event::Client(client));
    }
}
