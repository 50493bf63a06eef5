//! Simulates what follows a loss of quorum: concurrent recoveries, twins, fencing and automatic
//! rejoining.
//!
//! Copies of a run's disks are put into hosts, some of which are down or return empty. Operators
//! run recoveries without coordination while the network splits, hosts lose power and clients
//! write. Hosts decide by the rules of the `repair` crate, in the order in which the server applies
//! them. Time passes in rounds of one Raft tick.
//!
//! **Invariants**
//! - Two clusters that reach each other never both keep accepting writes.
//! - A host discards its data only if the cluster that it joins has all of its acknowledged writes.
//! - A recovered cluster has no voter that has never had its data.
//! - After the faults, one cluster remains, and every host is its member or has refused to rejoin.

mod host;
mod rules;

use std::collections::{BTreeMap, BTreeSet};

use ::repair::{member_report::MemberReport, plan};
use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader},
    ids::MemberId,
    raftpb::Entry,
};
use bytes::Bytes;
use prost::Message;
use raft_node::Input;
use rand::{Rng, rngs::StdRng};

use self::host::{Host, Process};
use super::World;
use crate::{
    cluster::{
        CLUSTER,
        disk::Disk,
        member::{Output, Packet},
    },
    verdict::{Check, Failure, fail},
};

/// The rounds in which faults occur and operators act.
const FAULTY_ROUNDS: u64 = 80;
/// The round by which everything must have settled.
const ROUNDS_MAX: u64 = 500;
/// The rounds between two checks of a host's monitor.
const MONITOR_ROUNDS: u64 = 10;
/// The rounds for which members of two clusters may be in contact.
const CONTACT_ROUNDS_MAX: u64 = 2 * MONITOR_ROUNDS;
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
    /// The members, with their clusters, that have had data.
    had_data: BTreeSet<(u64, u64)>,
    /// The round since which two hosts of different clusters have been in contact.
    contacts: BTreeMap<(usize, usize), u64>,
    requests: u64,
    counts: Vec<&'static str>,
}

impl World {
    /// Runs the aftermath on copies of the members' disks, without affecting the main run.
    pub(super) fn run_aftermath(
        &mut self,
        mut left: Vec<(MemberReport, Disk)>,
        mut rng: StdRng,
    ) -> Result<(), Failure> {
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
        let hosts = left.into_iter().map(|(report, disk)| {
            let mut host = Host::new(self.slots[&report.member].identity.clone(), report, disk);
            if rng.random_bool(0.5) {
                host.down_until = rng.random_range(20..FAULTY_ROUNDS);
                if rng.random_bool(0.3) {
                    host.wipe();
                }
            }
            host
        });
        let hosts = hosts.collect();
        let committed: Vec<Bytes> =
            self.history.entries().map(|entry| entry.data.clone()).collect();
        let mut aftermath = Aftermath {
            rng,
            round: 0,
            hosts,
            packets: Vec::new(),
            acknowledged: committed.iter().cloned().collect(),
            logs: BTreeMap::from([(CLUSTER.0, committed)]),
            last_commit: BTreeMap::new(),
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
    fn run(&mut self) -> Result<(), Failure> {
        for round in 0..ROUNDS_MAX {
            self.round = round;
            if round < FAULTY_ROUNDS {
                self.inject_faults()?;
            } else {
                self.hosts.iter_mut().for_each(|host| host.side = 0);
            }
            for host in 0..self.hosts.len() {
                if self.hosts[host].down_until <= round {
                    self.act(host)?;
                    self.feed(host, Input::Tick)?;
                }
            }
            for _ in 0..HOPS {
                self.deliver()?;
            }
            self.check_contacts()?;
            self.check_voters()?;
            if round >= FAULTY_ROUNDS && self.unsettled().is_none() {
                return Ok(());
            }
        }
        self.unsettled().map_or(Ok(()), |what| fail(Check::Recovery, what))
    }

    fn inject_faults(&mut self) -> Result<(), Failure> {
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
                self.run_recover(host)?;
            } else if self.rng.random_bool(0.01) {
                self.hosts[host].lose_power(self.rng.random());
                self.hosts[host].down_until = self.round + self.rng.random_range(1..10);
            }
        }
        Ok(())
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        let (from, to) = (&self.hosts[from], &self.hosts[to]);
        from.side == to.side && from.down_until.max(to.down_until) <= self.round
    }

    fn propose(&mut self, host: usize, request: InternalRaftRequest) -> Result<(), Failure> {
        self.requests += 1;
        let header = Some(RequestHeader { id: self.requests, ..RequestHeader::default() });
        let data = InternalRaftRequest { header, ..request }.encode_to_vec().into();
        self.feed(host, Input::Propose { ticket: self.requests, data })
    }

    fn write(&mut self, host: usize) -> Result<(), Failure> {
        let put = Some(PutRequest { key: "aftermath".into(), ..PutRequest::default() });
        self.propose(host, InternalRaftRequest { put, ..InternalRaftRequest::default() })
    }

    /// Gives a running member an input, and lets it do all the work that follows.
    fn feed(&mut self, host: usize, input: Input) -> Result<(), Failure> {
        let now_ms = self.round * 100;
        let Process::Running(live) = &mut self.hosts[host].process else { return Ok(()) };
        live.handle(input, now_ms)?;
        self.drain(host)
    }

    fn drain(&mut self, host: usize) -> Result<(), Failure> {
        let (cluster, member) = self.hosts[host].ids();
        for output in self.hosts[host].work(self.round * 100)? {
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

    fn applied(&mut self, cluster: u64, entry: Entry) -> Result<(), Failure> {
        let log = self.logs.entry(cluster).or_default();
        match log.get(entry.index as usize - 1) {
            Some(known) if *known == entry.data => {}
            None if log.len() as u64 + 1 == entry.index => {
                log.push(entry.data.clone());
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

    fn deliver(&mut self) -> Result<(), Failure> {
        for (from, cluster, packet) in std::mem::take(&mut self.packets) {
            let (member, is_snapshot) = (packet.message.to, packet.database.is_some());
            let to = self
                .hosts
                .iter()
                .position(|host| host.live().is_some() && host.ids() == (cluster, member));
            let to = to.filter(|to| self.reaches(from, *to));
            if let Some(to) = to
                && let Process::Running(live) = &mut self.hosts[to].process
            {
                live.receive(packet, self.round * 100)?;
                self.drain(to)?;
            }
            if is_snapshot && self.hosts[from].ids().0 == cluster {
                self.feed(
                    from,
                    Input::SnapshotStatus { to: MemberId(member), delivered: to.is_some() },
                )?;
            }
        }
        Ok(())
    }

    fn check_contacts(&mut self) -> Result<(), Failure> {
        for one in 0..self.hosts.len() {
            for other in 0..one {
                let [a, b] = [one, other]
                    .map(|host| self.hosts[host].live().map(|_| self.hosts[host].ids().0));
                let (Some(a), Some(b), true) = (a, b, a != b && self.reaches(one, other)) else {
                    self.contacts.remove(&(one, other));
                    continue;
                };
                let limit =
                    *self.contacts.entry((one, other)).or_insert(self.round) + CONTACT_ROUNDS_MAX;
                if [a, b]
                    .iter()
                    .all(|cluster| self.last_commit.get(cluster).is_some_and(|at| *at > limit))
                {
                    return fail(
                        Check::Twins,
                        format!(
                            "clusters {a:x} and {b:x} reach each other and both keep accepting writes"
                        ),
                    );
                }
            }
        }
        Ok(())
    }

    fn check_voters(&self) -> Result<(), Failure> {
        for host in self.hosts.iter().filter(|host| host.ids().0 != CLUSTER.0) {
            let Some(live) = host.live() else { continue };
            let voters = live.shared().membership().conf_state().voters;
            if let Some(voter) =
                voters.iter().find(|id| !self.had_data.contains(&(host.ids().0, **id)))
            {
                return fail(
                    Check::RejoinQuorum,
                    format!(
                        "the quorum of a recovered cluster depends on member {voter:x}, which has no data"
                    ),
                );
            }
        }
        Ok(())
    }

    /// Returns the reason why the hosts have not settled yet, if there is one.
    fn unsettled(&self) -> Option<String> {
        let hosts = || self.hosts.iter().filter(|host| host.down_until != u64::MAX);
        if hosts().any(|host| host.down_until > self.round || host.is_busy()) {
            return Some("a host is still starting or recovering".to_owned());
        }
        let running: BTreeSet<u64> =
            hosts().filter(|host| host.live().is_some()).map(|host| host.ids().0).collect();
        let cluster = match running.into_iter().collect::<Vec<_>>()[..] {
            [] | [_] if self.logs.len() == 1 => return None,
            [cluster] if cluster != CLUSTER.0 => cluster,
            ref running => {
                return Some(format!("these clusters run after a recovery: {running:x?}"));
            }
        };
        if self.last_commit.get(&cluster).is_none_or(|at| *at < FAULTY_ROUNDS) {
            return Some(format!("cluster {cluster:x} accepts no writes"));
        }
        let leader = hosts().find(|host| host.live().is_some_and(|live| live.leads()));
        let Some(leader) = leader.map(Host::report) else {
            return Some("there is no leader".to_owned());
        };
        let refuses = |urls: &[String]| hosts().all(|host| host.urls != urls || host.has_refused);
        // The others wait for a learner whose host has refused, until the operator removes it.
        let is_blocked = leader.members.iter().any(|peer| peer.is_learner && refuses(&peer.urls));
        let waiting = leader
            .expected
            .iter()
            .find(|peer| !is_blocked && !refuses(&peer.urls) && !peer.is_learner);
        waiting.map(|peer| format!("{} has not rejoined {leader:?}", peer.label()))
    }
}
