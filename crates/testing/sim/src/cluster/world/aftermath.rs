//! Simulates what follows a loss of quorum: concurrent recoveries, twins, fencing and automatic
//! rejoining.
//!
//! Copies of a run's disks are put into hosts, some of which are down or return empty. Operators
//! run recoveries without coordination while the network splits, hosts lose power and clients
//! write. They abandon some recoveries, whose survivors return later. Each host runs the server's
//! state machine with `--self-heal`. Time passes in rounds of one Raft tick.
//!
//! **Invariants**
//! - Two clusters that reach each other never both keep accepting writes, unless only a
//!   minority of a possible leftover is within reach.
//! - A survivor that has never served fences nobody. Neither it nor a lone leftover starts beside a
//!   serving cluster that it would stop, until the operator insists.
//! - A host discards its data only if the cluster that it joins has all of its acknowledged writes.
//! - A recovered cluster has no voter that has never had its data.
//! - After the faults, one cluster remains, and every host is its member or has an allowance.

mod absences;
mod checks;
mod leftovers;
mod site;

use std::collections::{BTreeMap, BTreeSet};

use ::repair::{
    reports::{MemberReport, Peer},
    rules::{
        advice::Remedy,
        plan::{self, Order, PlanOptions},
    },
};
use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader},
    ids::MemberId,
    raftpb::Entry,
};
use bytes::Bytes;
use prost::Message;
use raft_node::Input;
use rand::{RngExt, rngs::StdRng};

use self::{checks::Contact, site::Host};
use super::{
    World,
    driver::{self, Site},
    server::{Server, Volume},
};
use crate::{
    allowance::Allowance,
    cluster::{
        CLUSTER,
        disk::Disk,
        member::{Output, Packet},
    },
    tally,
    verdict::{Check, RunError, fail},
};

const ROUND_MS: u64 = 100;
/// The rounds in which faults occur and operators act.
const FAULTY_ROUNDS: u64 = 80;
/// The round by which the survivors of abandoned recoveries have been started.
const RETURN_ROUNDS: u64 = 110;
/// The round from which the operator follows the advice of survivors that wait for a decision.
const ADVICE_ROUNDS: u64 = 130;
/// The round from which the operator stops the members of other clusters that still have no quorum.
const PATIENCE_ROUNDS: u64 = 200;
/// The round by which everything must have settled.
const ROUNDS_MAX: u64 = 500;
/// The number of times that messages are exchanged in one round.
const HOPS: usize = 3;

struct Aftermath {
    rng: StdRng,
    round: u64,
    hosts: Vec<Host>,
    /// Messages in transit, each with its sender and the sender's cluster.
    packets: Vec<(usize, u64, Packet)>,
    /// For each cluster, the payloads of all entries that its state contains, in order.
    logs: BTreeMap<u64, Vec<Bytes>>,
    /// The payloads that a quorum has committed.
    acknowledged: BTreeSet<Bytes>,
    /// The round in which each cluster last committed an entry.
    last_commit: BTreeMap<u64, u64>,
    /// The clusters that have committed a put.
    written: BTreeSet<u64>,
    /// The members, with their clusters, that have had data.
    had_data: BTreeSet<(u64, u64)>,
    /// The pairs of running hosts of different clusters that reach each other.
    contacts: BTreeMap<(usize, usize), Contact>,
    /// The order that has led to each recovered cluster.
    orders: BTreeMap<u64, Order>,
    /// The clusters in which a member has started Raft.
    started: BTreeSet<u64>,
    /// The clusters whose leaders have proposed a membership change.
    grown: BTreeSet<u64>,
    /// The round in which each cluster last had a quorum.
    last_quorum: BTreeMap<u64, u64>,
    /// The chance that an action fails while there are faults.
    failure_chance: f64,
    has_certificates: bool,
    requests: u64,
    counts: Vec<&'static str>,
}

/// Returns what identifies an entry in [`Aftermath::logs`]. Empty entries differ by their terms.
fn payload(entry: &Entry) -> Bytes {
    if entry.data.is_empty() { marker(entry.term) } else { entry.data.clone() }
}

/// Returns a payload that is no request.
fn marker(number: u64) -> Bytes {
    format!("\0{number}").into()
}

impl World {
    /// Runs the aftermath on copies of the members' disks, without affecting the main run.
    pub(super) fn run_aftermath(
        &mut self,
        mut left: Vec<(MemberReport, Disk)>,
        mut rng: StdRng,
    ) -> Result<(), RunError> {
        let all: Vec<MemberReport> = left.iter().map(|(one, _)| one.clone()).collect();
        // Members that do not know each other's addresses cannot reach each other.
        let current = plan::members(&all);
        let knows_all = |one: &MemberReport| {
            current.iter().all(|peer| one.members.iter().any(|known| known.urls == peer.urls))
        };
        left.retain(|(one, _)| {
            one.fault.is_none()
                && knows_all(one)
                && current.iter().any(|peer| Some(peer) == one.own())
        });
        let rosters: Vec<Vec<Peer>> = left.iter().map(|(one, _)| one.members.clone()).collect();
        let hosts = left.into_iter().map(|(report, disk)| {
            let identity = self.slots[&report.member.0].identity.clone();
            let name = format!("m{}", report.member);
            let peer = Peer { name, ..report.own().expect("it is a member").clone() };
            let votes = |known: &Peer| known.id == peer.id && !known.is_learner;
            let was_voter = rosters.iter().all(|roster| roster.iter().any(votes));
            let volume = Volume {
                cluster: report.cluster.0,
                member: report.member.0,
                founders: identity.founders.clone(),
                disk: Some(disk),
                roster: report.members,
                ..Volume::default()
            };
            let server = Server { volume: Some(volume), ..Server::default() };
            let mut host = Host::new(peer, was_voter, identity, server);
            if rng.random_bool(0.5) {
                host.down_until = rng.random_range(20..FAULTY_ROUNDS);
                if rng.random_bool(0.3) {
                    host.server.volume = None;
                }
            }
            host
        });
        let hosts = hosts.collect();
        let committed: Vec<Bytes> = self.history.entries().map(payload).collect();
        let mut aftermath = Aftermath {
            failure_chance: if rng.random() { 0.02 } else { 0.0 },
            has_certificates: rng.random(),
            orders: BTreeMap::new(),
            started: BTreeSet::new(),
            grown: BTreeSet::new(),
            last_quorum: BTreeMap::new(),
            rng,
            round: 0,
            hosts,
            packets: Vec::new(),
            acknowledged: committed.iter().cloned().collect(),
            logs: BTreeMap::from([(CLUSTER.0, committed)]),
            last_commit: BTreeMap::new(),
            written: BTreeSet::new(),
            had_data: BTreeSet::new(),
            contacts: BTreeMap::new(),
            requests: 1 << 62,
            counts: Vec::new(),
        };
        aftermath.run().map_err(|failure| {
            failure.at(format!("in round {} after a loss of quorum", aftermath.round))
        })?;
        aftermath.counts.into_iter().for_each(|what| self.count(what));
        Ok(())
    }
}

impl Aftermath {
    fn run(&mut self) -> Result<(), RunError> {
        tally::ran(Check::Recovery);
        for round in 0..ROUNDS_MAX {
            self.round = round;
            if round < FAULTY_ROUNDS {
                self.inject_faults()?;
            } else {
                self.hosts.iter_mut().for_each(|host| host.side = 0);
            }
            if round >= ADVICE_ROUNDS {
                (0..self.hosts.len()).try_for_each(|host| self.judge_recovery(host))?;
            }
            if round >= PATIENCE_ROUNDS {
                self.stop_witnesses();
                self.stop_leftovers();
            }
            for host in 0..self.hosts.len() {
                if self.hosts[host].down_until <= round {
                    self.act(host)?;
                }
            }
            for _ in 0..HOPS {
                self.deliver()?;
            }
            self.check_contacts()?;
            self.check_voters()?;
            self.check_fences()?;
            if round >= FAULTY_ROUNDS && self.settle().is_ok() {
                return Ok(());
            }
        }
        self.settle().or_else(|what| fail(Check::Recovery, what))
    }

    fn inject_faults(&mut self) -> Result<(), RunError> {
        if self.round == 0 || self.rng.random_bool(0.03) {
            let sides = self.rng.random_range(1..=3);
            self.hosts.iter_mut().for_each(|host| host.side = self.rng.random_range(0..sides));
        }
        // A playbook runs the command on all hosts at once.
        let is_playbook = self.rng.random_bool(0.03);
        for host in 0..self.hosts.len() {
            if self.hosts[host].down_until > self.round {
                continue;
            }
            if is_playbook || self.rng.random_bool(0.005) {
                self.run_recover(host);
            } else if self.rng.random_bool(0.01) {
                self.hosts[host].server.stop(Some(self.rng.random()));
                self.hosts[host].down_until = self.round + self.rng.random_range(1..10);
            }
        }
        Ok(())
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        let from = &self.hosts[from];
        let to = &self.hosts[to];
        from.side == to.side && from.down_until.max(to.down_until) <= self.round
    }

    /// An operator runs `etcdutl recover` on a host. Some insist on that host, and their clocks
    /// differ.
    fn run_recover(&mut self, host: usize) {
        if self.server(host).live().is_none() {
            return;
        }
        let own = self.report(host);
        let others = self.reachable(host).into_iter().filter(|other| *other != host);
        let mut found: Vec<MemberReport> = others.map(|other| self.report(other)).collect();
        // Two commands that run at once may each miss the other's member while it restarts.
        found.retain(|other| other.cluster == own.cluster && self.rng.random_bool(0.7));
        found.push(own.clone());
        let from = self.rng.random_bool(0.3).then_some(own.member);
        let now_ms = self.now_ms() + self.rng.random_range(0..2_000);
        let wishes = PlanOptions { from, now_ms, ..PlanOptions::default() };
        if let Ok(plan) = plan::plan(&found, wishes, self.rng.random())
            && plan.order.survivor.id == own.member
        {
            self.hosts[host].server.order_recovery(plan.order, self.round * ROUND_MS);
        }
    }

    /// Follows the advice of a survivor that waits for a member of another cluster.
    fn stop_witnesses(&mut self) {
        for waiting in 0..self.hosts.len() {
            let advice = self.server(waiting).process.advice.as_ref();
            let Some(Remedy::JudgeWitness(name)) = advice.map(|it| it.remedy.clone()) else {
                continue;
            };
            let is_named = |at: &usize| self.report(*at).own().is_some_and(|it| it.label() == name);
            let mut running = (0..self.hosts.len()).filter(|at| self.server(*at).live().is_some());
            if let Some(at) = running.find(is_named)
                && self.is_witness(at, waiting)
                && !self.has_quorum(at)
            {
                self.hosts[at].server.stop(None);
                self.hosts[at].down_until = u64::MAX;
                tally::excuse(Allowance::WitnessStopped);
            }
        }
    }

    /// Stops the members of a leftover that has no quorum. They neither fence nor are fenced.
    fn stop_leftovers(&mut self) {
        for at in 0..self.hosts.len() {
            let has_continued = |other| self.has_quorum(other) && self.is_idle_leftover(at, other);
            if (0..self.hosts.len()).any(has_continued) {
                self.hosts[at].server.stop(None);
                self.hosts[at].down_until = u64::MAX;
                tally::excuse(Allowance::LeftoverStopped);
            }
        }
    }

    /// Lets one round pass for a host.
    fn act(&mut self, host: usize) -> Result<(), RunError> {
        if !self.server(host).is_up() && self.hosts[host].starts <= self.round {
            self.boot(host);
        }
        let chance = if self.round < FAULTY_ROUNDS { 0.03 } else { 0.3 };
        if self.server(host).leads() && self.rng.random_bool(chance) {
            self.write(host)?;
        }
        self.note_quorums(host);
        driver::act(self, host)?;
        if (self.round + 1..=RETURN_ROUNDS).contains(&self.hosts[host].down_until) {
            // The operator has just abandoned its recovery.
            self.hosts[host].server.stop(None);
        }
        self.feed(host, Input::Tick)
    }

    fn write(&mut self, host: usize) -> Result<(), RunError> {
        let ticket = self.id();
        let request = InternalRaftRequest {
            header: Some(RequestHeader { id: ticket, ..RequestHeader::default() }),
            put: Some(PutRequest { key: "aftermath".into(), ..PutRequest::default() }),
            ..InternalRaftRequest::default()
        };
        self.feed(host, Input::Propose { ticket, data: request.encode_to_vec().into() })
    }

    fn drain(&mut self, host: usize) -> Result<(), RunError> {
        let (cluster, member) = self.server(host).ids();
        let Some(live) = &mut self.hosts[host].server.process.live else { return Ok(()) };
        for output in live.work(self.round * ROUND_MS)? {
            self.hosts[host].server.notice(&output);
            match output {
                Output::Send(packets) => {
                    self.packets.extend(packets.into_iter().map(|packet| (host, cluster, packet)))
                }
                Output::Applied(entry, _) => self.applied(cluster, entry)?,
                Output::Restored => drop(self.had_data.insert((cluster, member))),
                Output::RemovedSelf => self.hosts[host].down_until = u64::MAX,
                _ => {}
            }
        }
        Ok(())
    }

    fn applied(&mut self, cluster: u64, entry: Entry) -> Result<(), RunError> {
        tally::ran(Check::LogsMatch);
        let log = self.logs.entry(cluster).or_default();
        match log.get(entry.index as usize - 1) {
            Some(known) if *known == payload(&entry) => {}
            None if log.len() as u64 + 1 == entry.index => {
                log.push(payload(&entry));
                self.written.extend(super::recovery::is_put(&entry).then_some(cluster));
                self.acknowledged.insert(entry.data);
                self.last_commit.insert(cluster, self.round);
            }
            _ => {
                return fail(
                    Check::LogsMatch,
                    format!("members of cluster {cluster:x} differ at entry {}", entry.index),
                );
            }
        }
        Ok(())
    }

    fn deliver(&mut self) -> Result<(), RunError> {
        for (from, cluster, packet) in std::mem::take(&mut self.packets) {
            let member = packet.message.to;
            let is_snapshot = packet.database.is_some();
            let to = self.hosts.iter().position(|host| {
                host.server.live().is_some() && host.server.ids() == (cluster, member)
            });
            let to = to.filter(|to| self.reaches(from, *to));
            if let Some(to) = to
                && let Some(live) = &mut self.hosts[to].server.process.live
            {
                live.receive(packet, self.round * ROUND_MS)?;
                self.drain(to)?;
            }
            if is_snapshot && self.server(from).ids().0 == cluster {
                self.feed(
                    from,
                    Input::SnapshotStatus { to: MemberId(member), delivered: to.is_some() },
                )?;
            }
        }
        Ok(())
    }
}
