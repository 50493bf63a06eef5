//! Simulates an operator's procedures on hosts with default flags, `--self-heal` or
//! `--auto-membership`: cloning a volume, restoring a member, and `--force-new-cluster`.
//!
//! These procedures give several histories one cluster ID, and several processes one member ID.
//! Messages therefore travel by address, and the simulator remembers to which history each volume
//! belongs. Each host runs the server's state machine, or stands for etcd. Time passes in rounds
//! of one Raft tick.

mod checks;
mod commands;
mod founders;
mod scripts;
mod site;
mod survivors;
mod transport;

use std::collections::BTreeMap;

use ::repair::{
    life::Flags,
    reports::{Peer, Service},
    rules::advice::Remedy,
};
use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader},
    raftpb::Entry,
};
use prost::Message;
use raft_node::Input;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use self::checks::Cause;
use super::{
    Report,
    driver::{self, Program, Site},
    server::Server,
};
use crate::{
    cluster::{
        Tuning,
        member::{Live, Output, Packet},
    },
    verdict::RunError,
};

const HOSTS: usize = 6;
const ROUND_MS: u64 = 100;
/// The number of times that messages are exchanged in one round.
const HOPS: usize = 3;
/// The rounds between two writes of a host's client.
const WRITE_ROUNDS: u64 = 12;

/// The flags of all hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Default,
    SelfHeal,
    Automatic,
}

/// The sequence of entries that a volume continues, which its member cannot know.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum History {
    #[default]
    Original,
    /// It begins with the operator's procedure.
    Second,
}

/// A machine with one peer address.
#[derive(Default)]
struct Host {
    peer: Peer,
    server: Server,
    history: History,
    /// The history of the leader that it has last applied to.
    applied_to: History,
    /// `--initial-cluster`.
    list: Vec<Peer>,
    is_forced: bool,
    /// The round from which its supervisor keeps a process running.
    starts: Option<u64>,
    is_cut_off: bool,
    /// Whether its client sends no writes.
    is_idle: bool,
    /// What the operator has done that may stop its member.
    cause: Option<Cause>,
    /// The round in which each host last called its process without being its peer.
    callers: BTreeMap<usize, u64>,
    /// The ID of its client's last write.
    ticket: u64,
    /// The round of its last acknowledged write.
    written: u64,
}

impl Host {
    fn serves(&self) -> bool {
        self.server.process.service == Service::Serving
    }
}

struct Fleet {
    rng: StdRng,
    tuning: Tuning,
    mode: Mode,
    has_certificates: bool,
    /// The chance that an action fails.
    failure_chance: f64,
    round: u64,
    hosts: [Host; HOSTS],
    /// Raft messages in transit, each with its sender.
    packets: Vec<(usize, Packet)>,
    /// The committed entries of each history, by their index.
    logs: BTreeMap<(History, u64), Entry>,
    /// The last round in which the original had a quorum within reach of a sole voter's old data.
    witnessed: Option<u64>,
    last_id: u64,
    /// The events so far, for the message of a failure.
    journal: Vec<String>,
    report: Report,
}

/// Runs one procedure. The same seed always has the same result.
pub fn run(seed: u64) -> Result<Report, RunError> {
    let mut fleet = Fleet::draw(StdRng::seed_from_u64(seed ^ 0xc10e_c10e));
    let outcome = if seed % 4 == 3 { fleet.run_founder_script() } else { fleet.run_script() };
    outcome.map_err(|it| RunError::new(it.check, format!("{}\n{}", it.what, fleet.describe())))?;

    let digest = crc32c::crc32c(fleet.describe().as_bytes()).into();
    Ok(Report { simulated_us: fleet.now_ms() * 1000, digest, ..fleet.report })
}

impl Fleet {
    fn draw(mut rng: StdRng) -> Fleet {
        let mut tuning = Tuning::draw(&mut rng);
        tuning.lmdb = false;
        tuning.is_reversible = false;
        // Only a member that replays the whole log learns the addresses of former members.
        if rng.random_bool(0.7) {
            let shipped = Tuning::shipped();
            tuning.snapshot_count = shipped.snapshot_count;
            tuning.log = shipped.log;
        }

        let modes = [Mode::Default, Mode::Default, Mode::SelfHeal, Mode::Automatic];
        let hosts = std::array::from_fn(|at| {
            let urls = vec![format!("http://h{at}:2380")];
            Host {
                peer: Peer { name: format!("h{at}"), urls, ..Peer::default() },
                ..Host::default()
            }
        });
        Fleet {
            tuning,
            mode: modes[rng.random_range(0..modes.len())],
            has_certificates: rng.random(),
            failure_chance: if rng.random() { 0.06 } else { 0.0 },
            round: 0,
            hosts,
            packets: Vec::new(),
            logs: BTreeMap::new(),
            witnessed: None,
            last_id: 0,
            journal: Vec::new(),
            report: Report::default(),
            rng,
        }
    }

    fn step(&mut self) -> Result<(), RunError> {
        self.round += 1;
        for at in 0..HOSTS {
            self.supervise(at);
            self.feed(at, Input::Tick)?;
            self.dial_peers(at);
            if self.rng.random_bool(0.1) {
                self.drive(at, Live::flush_store)?;
            }
            let has_client = self.hosts[at].serves() && !self.hosts[at].is_idle;
            if has_client && (self.round + at as u64).is_multiple_of(WRITE_ROUNDS) {
                self.write(at)?;
            }
            driver::act(self, at)?;
        }

        (0..HOPS).try_for_each(|_| self.deliver())?;
        (0..HOSTS).try_for_each(|at| self.check_host(at))
    }

    /// Starts a process if none runs, or if it asks for its WAL's volume to be mounted.
    fn supervise(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if host.server.process.lacks_files() && host.server.remedy() == Some(&Remedy::FindWal) {
            host.server.stop(None);
        }
        if host.server.is_up() || host.starts.is_none_or(|round| round > self.round) {
            return;
        }

        let flags = Flags {
            name: host.peer.name.clone(),
            urls: host.peer.urls.clone(),
            list: host.list.clone(),
            heals: self.mode != Mode::Default,
            auto: self.mode == Mode::Automatic,
            is_forced: host.is_forced,
            ..Flags::default()
        };
        let program = if host.server.runs_etcd { Program::etcd } else { Program::member };
        host.callers.clear();
        host.server.boot(flags, program, self.round * ROUND_MS);
    }

    /// Writes a key that names the host's history.
    fn write(&mut self, at: usize) -> Result<(), RunError> {
        let ticket = self.id();
        self.hosts[at].ticket = ticket;
        let key = vec![self.hosts[at].history as u8].into();
        let request = InternalRaftRequest {
            header: Some(RequestHeader { id: ticket, ..RequestHeader::default() }),
            put: Some(PutRequest { key, ..PutRequest::default() }),
            ..InternalRaftRequest::default()
        };
        self.feed(at, Input::Propose { ticket, data: request.encode_to_vec().into() })
    }

    /// Acts on a running member, and lets it do all the work that follows.
    fn drive(
        &mut self,
        at: usize,
        action: impl FnOnce(&mut Live, u64) -> Result<(), RunError>,
    ) -> Result<(), RunError> {
        let now_ms = self.now_ms();
        let Some(live) = &mut self.hosts[at].server.process.live else { return Ok(()) };
        action(live, now_ms)?;

        for output in live.work(now_ms)? {
            self.hosts[at].server.notice(&output);
            match output {
                Output::Send(packets) => {
                    self.packets.extend(packets.into_iter().map(|it| (at, it)))
                }
                Output::Applied(entry, _) => {
                    self.dial_added(at, &entry);
                    self.check_entry(at, entry)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn note(&mut self, event: &'static str, detail: impl std::fmt::Debug) {
        *self.report.faults.entry(event).or_default() += 1;
        self.journal.push(format!("{}: {event}: {detail:?}", self.round));
    }

    fn describe(&self) -> String {
        let mut lines = vec![format!("round {} with the flags {:?}", self.round, self.mode)];
        for Host { peer, server, history, .. } in &self.hosts {
            lines.push(format!(
                "{}: {history:?}, {:?}, voters {:?}, {:?}, {:?}",
                peer.name,
                server.ids(),
                server.voters(),
                server.process.service,
                server.process.advice.as_ref().or(server.refusal.as_ref())
            ));
        }
        lines.extend(self.journal.iter().rev().cloned());
        lines.join("\n")
    }
}
