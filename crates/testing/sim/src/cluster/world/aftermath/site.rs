//! The hosts of the aftermath, and what surrounds their members.

use std::collections::BTreeSet;

use ::repair::{
    life::{Flags, Stop},
    readers::log::Log,
    reports::Peer,
    rules::{
        admission::{self, Route},
        advice::Remedy,
        healing::{Decision, Request, Step},
        leader::{Health, View},
        plan::Order,
    },
};
use api::{etcdserverpb::InternalRaftRequest, ids::MemberId};
use bytes::Bytes;
use prost::Message;
use raft_node::Input;
use rand::RngExt;

use super::{Aftermath, FAULTY_ROUNDS, RETURN_ROUNDS, ROUND_MS, marker, payload};
use crate::{
    cluster::{
        CLUSTER,
        member::{Identity, wal_dir},
        world::{
            driver::{Change, Program, Site},
            leader_view::leader_view,
            recovery::{entries_of, failed},
            server::{Server, Volume},
        },
    },
    tally,
    verdict::{Check, RunError, fail},
};

/// The rounds after which a supervisor starts a process that has exited.
const RESTART_ROUNDS: u64 = 10;

/// A machine with one peer address.
pub(super) struct Host {
    pub(super) peer: Peer,
    /// Whether all hosts knew it as a voter when the quorum was lost.
    pub(super) was_voter: bool,
    pub(super) identity: Identity,
    pub(super) server: Server,
    /// Hosts reach each other if they are on the same side.
    pub(super) side: u8,
    pub(super) down_until: u64,
    /// The round from which its supervisor starts a process, if none runs.
    pub(super) starts: u64,
    /// The hosts that have led a cluster that it must not stop, ever since it began to start.
    pub(super) obstacles: BTreeSet<usize>,
}

impl Host {
    pub(super) fn new(peer: Peer, was_voter: bool, identity: Identity, server: Server) -> Host {
        let obstacles = BTreeSet::new();
        Host { peer, was_voter, identity, server, side: 0, down_until: 0, starts: 0, obstacles }
    }

    /// Returns whether it has data that is not fenced, and is not running Raft.
    pub(super) fn is_busy(&self) -> bool {
        let is_usable = self.server.volume.iter().any(|it| it.fence.is_none());
        is_usable && self.server.live().is_none()
    }
}

impl Aftermath {
    /// Starts a host with `--self-heal` and the flags of the first installation.
    pub(super) fn boot(&mut self, at: usize) {
        let list = self.hosts.iter().map(|host| host.peer.clone()).collect();
        let Peer { name, urls, .. } = self.hosts[at].peer.clone();
        let founds = Some(CLUSTER);
        let flags = Flags { name, urls, list, founds, heals: true, ..Flags::default() };
        self.hosts[at].server.boot(flags, Program::member, self.round * ROUND_MS);
        self.hosts[at].obstacles = self.obstacles(at, self.server(at).ids().0);
    }

    /// Returns the payloads of all entries that a stopped host's state and Raft log contain.
    pub(super) fn held(&self, at: usize) -> Result<Vec<Bytes>, RunError> {
        let Some(Volume { cluster, disk: Some(disk), .. }) = &self.hosts[at].server.volume else {
            return Ok(Vec::new());
        };
        let log = Log::read(&disk.fs, &wal_dir()).map_err(failed)?;
        let before = self.logs[cluster].iter().take(log.first.0 as usize).cloned();
        Ok(before.chain(entries_of(&log)?.iter().map(payload)).collect())
    }

    fn check_rejoin(&self, at: usize, cluster: u64) -> Result<(), RunError> {
        let is_put = |data: &Bytes| {
            InternalRaftRequest::decode(data.clone())
                .is_ok_and(|request| request.put.is_some() || request.txn.is_some())
        };
        let kept: BTreeSet<&Bytes> = self.logs[&cluster].iter().collect();
        let is_lost =
            |it: &Bytes| !kept.contains(it) && self.acknowledged.contains(it) && is_put(it);
        tally::ran(Check::RecoveryLoss);
        if self.held(at)?.iter().any(is_lost) {
            let own = self.hosts[at].server.report();
            let what = format!("{own:?} discards an acknowledged write to join {cluster:x}");
            return fail(Check::RecoveryLoss, what);
        }
        Ok(())
    }

    fn note_recovery(&mut self, at: usize, order: &Order) -> Result<(), RunError> {
        let mut kept = self.held(at)?;
        kept.push(marker(order.new_cluster.0));
        self.logs.insert(order.new_cluster.0, kept);
        self.orders.insert(order.new_cluster.0, order.clone());
        self.had_data.insert((order.new_cluster.0, order.new_member.0));

        if self.round < FAULTY_ROUNDS && self.rng.random_bool(0.3) {
            self.counts.push("recoveries are abandoned");
            self.hosts[at].down_until = self.rng.random_range(self.round + 1..=RETURN_ROUNDS);
        }
        self.hosts[at].obstacles = self.obstacles(at, order.new_cluster.0);
        Ok(())
    }
}

impl Site for Aftermath {
    fn now_ms(&self) -> u64 {
        self.round * ROUND_MS
    }

    fn id(&mut self) -> u64 {
        self.requests += 1;
        self.requests
    }

    fn server(&self, at: usize) -> &Server {
        &self.hosts[at].server
    }

    fn server_mut(&mut self, at: usize) -> &mut Server {
        &mut self.hosts[at].server
    }

    fn identity(&self, at: usize) -> Identity {
        self.hosts[at].identity.clone()
    }

    fn send(
        &mut self,
        at: usize,
        _: &[String],
        route: Route,
        request: Request,
    ) -> Result<Option<u64>, RunError> {
        let leads =
            |to: &usize| self.server(*to).leads() && self.server(*to).ids().0 == request.cluster.0;
        let Some(leader) = self.reachable(at).into_iter().find(leads) else { return Ok(None) };
        let live = self.server(leader).live().expect("it leads");
        let status = live.consensus.node().status();
        let health = |id: MemberId| {
            (id == status.id || self.is_connected(leader, id.0)).then(Health::default)
        };
        let view = leader_view(live.consensus.node(), &live.shared().membership(), health);
        let recoveries = self.server(leader).report().recoveries;
        let step = admission::decide(&View { recoveries, ..view }, route, &request);
        let call = self.id();
        let (decision, rounds) = match step {
            Step::Respond(decision) => (decision, 0),
            Step::Propose(_) if request.dry_run => (Decision::Proceed, 0),
            Step::Propose(mut change) => {
                change.id = call;
                self.grown.insert(request.cluster.0);
                let term = status.term;
                let members_at = status.members_at;
                self.feed(leader, Input::ChangeAsLeader { change, term, members_at })?;
                (Decision::Proceed, 1)
            }
        };
        self.hosts[at].server.respond(call, Some(decision), (self.round + rounds) * ROUND_MS);
        Ok(Some(call))
    }

    fn feed(&mut self, at: usize, input: Input) -> Result<(), RunError> {
        let now_ms = self.now_ms();
        let Some(live) = &mut self.hosts[at].server.process.live else { return Ok(()) };
        live.handle(input, now_ms)?;
        self.drain(at)
    }

    fn observe(&mut self, at: usize, change: Change) -> Result<(), RunError> {
        match change {
            Change::Joins(new) => {
                self.check_rejoin(at, new.cluster)?;
                let is_empty = self.server(at).volume.is_none();
                self.counts.push(if is_empty {
                    "empty members rejoin"
                } else {
                    "fenced members rejoin"
                });
            }
            Change::Recovers(order) => self.note_recovery(at, order)?,
            Change::Declines => self.counts.push("recoveries withdrawn"),
            Change::Stops(Stop::Outdated(note)) => {
                return fail(Check::NoVerdict, format!("a host stores that {}", note.evidence));
            }
            Change::Waits(Remedy::JudgeWitness(name)) if self.server(at).ids().0 == CLUSTER.0 => {
                return fail(Check::Recovery, format!("an old member waits for {name}"));
            }
            Change::Waits(Remedy::JudgeWitness(_)) => self.count("leftovers of a recovery wait"),
            Change::Waits(Remedy::JudgeRecovery { cluster, .. }) => {
                self.check_wait(at, cluster.0)?
            }
            Change::StartsRaft => self.check_start(at)?,
            Change::Exits(_) => self.hosts[at].starts = self.round + RESTART_ROUNDS,
            _ => {}
        }
        Ok(())
    }

    fn count(&mut self, event: &'static str) {
        self.counts.push(event);
    }

    fn draw_failure(&mut self) -> bool {
        self.round < FAULTY_ROUNDS && self.rng.random_bool(self.failure_chance)
    }

    fn has_certificates(&self) -> bool {
        self.has_certificates
    }

    fn due_ms(&mut self, _: usize, is_remote: bool) -> u64 {
        let is_late = self.rng.random_bool(if is_remote { 0.2 } else { 0.02 });
        self.now_ms() + u64::from(is_late)
    }

    fn reachable(&self, from: usize) -> Vec<usize> {
        (0..self.hosts.len()).filter(|to| self.reaches(from, *to)).collect()
    }

    fn is_connected(&self, at: usize, member: u64) -> bool {
        let ids = (self.server(at).ids().0, member);
        let runs = |to: usize| self.server(to).live().is_some() && self.server(to).ids() == ids;
        (0..self.hosts.len()).any(|to| runs(to) && self.reaches(at, to))
    }
}
