//! Simulates a StatefulSet of members with `--auto-membership`, from its first installation.
//!
//! An operator scales it, reinstalls it with other sizes on the volumes that remain, and runs
//! recoveries, while volumes are lost, pods crash, the network splits and reports arrive late. The
//! operator also makes the mistakes in `careless`. Each pod runs the server's state machine. Time
//! passes in rounds of one Raft tick.

mod careless;
mod checks;
mod leader;
mod list;
mod meetings;
mod operator;
mod pod;
mod site;
mod visits;

use std::collections::{BTreeMap, BTreeSet};

use api::{
    etcdserverpb::{InternalRaftRequest, RequestHeader},
    ids::MemberId,
    raftpb::{Entry, EntryType},
};
use prost::Message;
use raft_node::Input;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use self::{
    careless::OldCopy, checks::Cluster, leader::Call, list::List, operator::Resize, pod::Pod,
};
use super::{Report, server::Copied};
use crate::{
    allowance::Allowance,
    cluster::{
        Tuning,
        member::{Live, Output, Packet},
    },
    tally::{self, Strike, struck},
    verdict::{Check, RunError},
};

const PODS: usize = 5;
/// The place of a first pod that was deleted by force. It keeps running, but has no DNS name.
const ZOMBIE: usize = PODS;
const ROUND_MS: u64 = 100;
/// The rounds after the last fault within which all pods must serve.
const SETTLE_ROUNDS: u64 = 1_200;
/// The rounds between two looks that the operator takes after the last fault.
const VISIT_ROUNDS: u64 = 80;
/// The number of times that messages are exchanged in one round.
const HOPS: usize = 3;

struct Installation {
    rng: StdRng,
    tuning: Tuning,
    round: u64,
    faulty_rounds: u64,
    /// The chance that a message or a step is late.
    lateness: f64,
    /// The chance that an action fails.
    failure_chance: f64,
    has_certificates: bool,
    /// The number of replicas, and of the members in the list that a new process gets.
    size: usize,
    /// How often each pod has moved to a new address.
    moves: [u32; PODS],
    pods: [Pod; PODS + 1],
    /// The operator's copy of each pod's volume.
    copies: [Option<OldCopy>; PODS],
    /// Raft messages in transit, each with its sender and the sender's cluster.
    packets: Vec<(usize, u64, Packet)>,
    calls: Vec<Call>,
    resize: Option<Resize>,
    /// Whether a resize has failed since the last visit.
    has_resize_failed: bool,
    clusters: BTreeMap<u64, Cluster>,
    /// The rounds for which each pair of pods has served unrelated clusters since they have met.
    rival_rounds: BTreeMap<(usize, usize), u64>,
    /// The rounds after the faults in which each pair of related clusters has served.
    relative_rounds: BTreeMap<(u64, u64), BTreeSet<u64>>,
    /// The pairs of unrelated clusters that have served at the same time.
    rivals: BTreeSet<(u64, u64)>,
    last_id: u64,
    /// The events so far, for the message of a failure.
    journal: Vec<String>,
    report: Report,
}

/// Runs one installation. The same seed always has the same result.
pub fn run(seed: u64) -> Result<Report, RunError> {
    let mut rng = StdRng::seed_from_u64(seed ^ 0xa070_a070);
    let mut tuning = Tuning::draw(&mut rng);
    tuning.lmdb = false;
    tuning.is_reversible = false;
    let mut all = Installation {
        tuning,
        round: 0,
        faulty_rounds: rng.random_range(30..700),
        lateness: [0.0, 0.1, 0.4][rng.random_range(0..3_usize)],
        size: operator::draw_size(&mut rng),
        failure_chance: [0.0, 0.01, 0.04][rng.random_range(0..3_usize)],
        has_certificates: rng.random(),
        moves: [0; PODS],
        pods: Default::default(),
        copies: Default::default(),
        packets: Vec::new(),
        calls: Vec::new(),
        resize: None,
        has_resize_failed: false,
        clusters: BTreeMap::new(),
        rival_rounds: BTreeMap::new(),
        relative_rounds: BTreeMap::new(),
        rivals: BTreeSet::new(),
        last_id: 0,
        journal: Vec::new(),
        report: Report::default(),
        rng,
    };
    all.run(seed)
        .map_err(|it| RunError::new(it.check, format!("{}\n{}", it.what, all.describe())))?;
    let digest = crc32c::crc32c(all.describe().as_bytes()).into();
    Ok(Report { simulated_us: all.now_ms() * 1000, digest, ..all.report })
}

impl Installation {
    fn run(&mut self, seed: u64) -> Result<(), RunError> {
        let mut faults = operator::draw_faults(&mut self.rng);
        if seed % careless::LEFTOVER_EVERY == 1 {
            self.leave_recovery_behind()?;
        } else if seed.is_multiple_of(careless::EVERY) {
            self.grow_from_one()?;
            faults.extend(careless::FAULTS);
        }
        let chance = [0.01, 0.03, 0.08][self.rng.random_range(0..3_usize)];
        while self.is_faulty() {
            if self.rng.random_bool(chance)
                && let Some(fault) = faults.choose(&mut self.rng)
            {
                self.inject(*fault)?;
            }
            self.step()?;
        }

        self.end_faults();
        tally::ran(Check::Converges);
        for round in 1..SETTLE_ROUNDS {
            self.step()?;
            if self.is_settled() {
                return self.check_keys();
            }

            self.check_one_remains()?;
            // The operator does not decide for two clusters that are about to part.
            if round.is_multiple_of(VISIT_ROUNDS) && !self.are_relatives_parting() {
                self.visit()?;
            }
        }
        self.fail_unsettled()
    }

    fn step(&mut self) -> Result<(), RunError> {
        self.round += 1;
        self.continue_resize()?;
        self.copy_volumes();
        for pod in 0..self.pods.len() {
            self.observe_emptiness();
            self.observe_quorums();
            self.act(pod)?;
        }
        for _ in 0..HOPS {
            self.handle_calls()?;
            self.deliver()?;
        }
        self.check_one_serves()?;
        self.check_rivals_part()?;
        self.check_forks_stop()
    }

    /// Returns the list of the first `size` pods at their present addresses.
    fn list(&self, size: usize) -> List {
        List::new(size, self.moves)
    }

    fn now_ms(&self) -> u64 {
        self.round * ROUND_MS
    }

    fn is_faulty(&self) -> bool {
        self.round < self.faulty_rounds
    }

    fn is_late(&mut self) -> bool {
        self.is_faulty() && self.rng.random_bool(self.lateness)
    }

    /// Returns the round in which a step takes place that is usually immediate.
    fn soon(&mut self) -> u64 {
        let most = if self.rng.random_bool(0.05) { 60 } else { 4 };
        self.round + if self.is_late() { self.rng.random_range(1..most) } else { 0 }
    }

    /// Stands for a random ID.
    fn id(&mut self) -> u64 {
        self.last_id += 1;
        (self.rng.random_range(1..16_u64) << 16) + self.last_id
    }

    fn note(&mut self, event: &'static str, detail: impl std::fmt::Display) {
        *self.report.faults.entry(event).or_default() += 1;
        self.journal.push(format!("{}: {event}: {detail}", self.round));
    }

    fn describe(&self) -> String {
        let head = format!("round {} with {} replicas", self.round, self.size);
        let pods = self.pods.iter().enumerate().map(|(at, pod)| format!("pod {at}: {pod}"));
        let events = self.journal.iter().rev().cloned();
        [head].into_iter().chain(pods).chain(events).collect::<Vec<_>>().join("\n")
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        self.pods[from].side == self.pods[to].side && self.pods[to].server.is_up()
    }

    /// Returns the pod within reach that runs Raft as this member of this cluster.
    fn running(&self, from: usize, ids: (u64, u64)) -> Option<usize> {
        let runs = |pod: &Pod| pod.live().is_some() && pod.ids() == ids;
        self.pods.iter().position(runs).filter(|to| self.reaches(from, *to))
    }

    /// Like [`Installation::running`], but without a fork, which opens no stream to anybody.
    fn connected(&self, from: usize, ids: (u64, u64)) -> Option<usize> {
        self.running(from, ids).filter(|to| !self.pods[*to].is_fork())
    }

    fn propose(&mut self, pod: usize, request: InternalRaftRequest) -> Result<(), RunError> {
        let ticket = self.id();
        let header = Some(RequestHeader { id: ticket, ..RequestHeader::default() });
        let data = InternalRaftRequest { header, ..request }.encode_to_vec().into();
        self.drive(pod, |live, now_ms| {
            live.workers.env.waiting.insert(ticket);
            live.handle(Input::Propose { ticket, data }, now_ms)
        })
    }

    fn feed(&mut self, pod: usize, input: Input) -> Result<(), RunError> {
        self.drive(pod, |live, now_ms| live.handle(input, now_ms))
    }

    /// Acts on a running member, and lets it do all the work that follows.
    fn drive(
        &mut self,
        pod: usize,
        action: impl FnOnce(&mut Live, u64) -> Result<(), RunError>,
    ) -> Result<(), RunError> {
        let now_ms = self.now_ms();
        let cluster = self.pods[pod].ids().0;
        let server = &mut self.pods[pod].server;
        // Its Raft member has failed, and the monitor is about to notice that.
        let has_failed = server.process.has_lost_log;
        let Some(live) = server.process.live.as_mut().filter(|_| !has_failed) else {
            return Ok(());
        };
        let outputs = action(live, now_ms).and_then(|()| live.work(now_ms));
        let has_forgotten = server.volume().copied == Some(Copied::Member);
        if has_forgotten && outputs.as_ref().is_err_and(|it| it.check == Check::DurableEntries) {
            tally::excuse(Allowance::CopyForgetsEntries);
            server.process.has_lost_log = true;
            return Ok(());
        }
        for output in outputs? {
            self.pods[pod].server.notice(&output);
            match output {
                Output::Send(packets) => {
                    self.packets.extend(packets.into_iter().map(|packet| (pod, cluster, packet)));
                }
                Output::Applied(entry, _) => self.applied(pod, entry)?,
                Output::ReadReady { id, .. } => self.confirm_call(id),
                Output::Dropped(id) if id == self.pods[pod].process.change => {
                    self.pods[pod].process.locked_until = 0;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn applied(&mut self, pod: usize, entry: Entry) -> Result<(), RunError> {
        self.check_entry(pod, &entry)?;
        let Pod { server, process, .. } = &mut self.pods[pod];
        if entry.r#type != EntryType::EntryNormal as i32 {
            process.locked_until = 0;
            return Ok(());
        }
        let request = InternalRaftRequest::decode(entry.data).unwrap_or_default();
        let waiting = &mut server.process.live.as_mut().expect("it runs").workers.env.waiting;
        if !request.header.is_some_and(|header| waiting.remove(&header.id)) {
            return Ok(());
        }
        let Some(put) = request.put else { return Ok(()) };
        process.written = self.round;
        self.acknowledge(pod, put.key)
    }

    fn deliver(&mut self) -> Result<(), RunError> {
        for (from, cluster, packet) in std::mem::take(&mut self.packets) {
            if self.is_late() {
                self.packets.push((from, cluster, packet));
                continue;
            }
            let sender = packet.message.from;
            let member = packet.message.to;
            let is_snapshot = packet.database.is_some();
            let to = self.running(from, (cluster, member));
            let is_addressee = |pod: &Pod| pod.live().is_some() && pod.ids() == (cluster, member);
            if to.is_none() && self.pods.iter().any(is_addressee) {
                struck(Strike::SplitPods);
            }
            let to = to.filter(|to| !self.pods[*to].server.knows_removed(sender));
            let to = to.filter(|to| !self.ignores(*to, sender));
            if let Some(to) = to {
                self.report.messages += 1;
                self.pods[to].process.heard.insert(sender, self.round);
                self.drive(to, |live, now_ms| live.receive(packet, now_ms))?;
            }
            if is_snapshot && self.pods[from].ids() == (cluster, sender) {
                let delivered = to.is_some();
                self.feed(from, Input::SnapshotStatus { to: MemberId(member), delivered })?;
            }
        }
        Ok(())
    }
}
