//! A test member with an in-memory disk and state machine, which executes the node's outputs.

use std::collections::{BTreeSet, VecDeque};

use api::{
    ids::{MemberId, RaftIndex, Term},
    raftpb::{
        ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Message, Snapshot,
        SnapshotMetadata,
    },
};
use bytes::Bytes;
use prost::Message as _;

use crate::{Config, Input, Node, Output, Recovered, bootstrap_entries};

/// The log that survives a crash.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// Index and term of the snapshot before the first entry.
    pub(crate) start: (RaftIndex, Term),
    pub(crate) hard_state: HardState,
    pub(crate) entries: Vec<Entry>,
}

impl Disk {
    fn save(&mut self, hard_state: Option<HardState>, entries: Vec<Entry>) {
        if let Some(hard_state) = hard_state {
            self.hard_state = hard_state;
        }
        if let Some(first) = entries.first() {
            self.entries.truncate((first.index - self.start.0.0 - 1) as usize);
            self.entries.extend(entries);
        }
    }
}

/// The state machine: payloads in order of application, and the members.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Machine {
    pub(crate) applied: u64,
    pub(crate) payloads: Vec<Bytes>,
    pub(crate) conf_state: ConfState,
    pub(crate) removed: BTreeSet<u64>,
}

impl Machine {
    /// Returns the change if it is valid, and otherwise a change of node 0, as the real state
    /// machine does.
    fn validate(&mut self, change: ConfChange) -> ConfChange {
        let ConfState { voters, learners, .. } = &self.conf_state;
        let id = change.node_id;
        let is_valid = match change.r#type() {
            ConfChangeType::ConfChangeAddNode => !self.removed.contains(&id),
            ConfChangeType::ConfChangeAddLearnerNode => {
                !self.removed.contains(&id) && !voters.contains(&id) && !learners.contains(&id)
            }
            ConfChangeType::ConfChangeRemoveNode => {
                let known = voters.contains(&id) || learners.contains(&id);
                known && voters.as_slice() != [id]
            }
            ConfChangeType::ConfChangeUpdateNode => true,
        };
        if !is_valid {
            return ConfChange { node_id: 0, ..change };
        }
        if change.r#type() == ConfChangeType::ConfChangeRemoveNode {
            self.removed.insert(id);
        }
        change
    }
}

enum Write {
    Save { ready: u64, hard_state: Option<HardState>, entries: Vec<Entry>, must_sync: bool },
    Restore(Snapshot),
}

pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) disk: Disk,
    pub(crate) machine: Machine,
    /// The durable state of `machine`, if that is behind.
    pub(crate) flushed: Option<Machine>,
    /// The state of `machine` before it got ahead of the disk.
    before_ahead: Option<Machine>,
    /// The last committed entry on the disk.
    durable: u64,
    /// The term of the last entry that was applied since the start.
    term: Term,
    /// All outputs so far, in order.
    pub(crate) trace: Vec<Output>,
    /// While set, writes are queued.
    pub(crate) disk_stalls: bool,
    writes: VecDeque<Write>,
    /// While set, committed entries are queued.
    pub(crate) machine_stalls: bool,
    commits: VecDeque<Vec<Entry>>,
    pub(crate) outbox: Vec<Message>,
    /// The tickets whose clients have given up.
    pub(crate) cancelled: BTreeSet<u64>,
    pub(crate) now_ms: u64,
}

/// This is lower than the default, so that a few megabytes take several ticks.
pub(crate) const CATCH_UP_RATE: u64 = 12 << 20;

pub(crate) fn config(id: u64, seed: u64) -> Config {
    let usual = Config::new(MemberId(id), seed.wrapping_mul(1000) + id);
    Config { catch_up_rate: CATCH_UP_RATE, ..usual }
}

impl Member {
    /// Starts an initial member of a new cluster of `members`.
    pub(crate) fn found(id: u64, members: &[u64], seed: u64) -> Member {
        let members: Vec<_> = members.iter().map(|id| (MemberId(*id), Bytes::new())).collect();
        let (hard_state, entries) = bootstrap_entries(&members);
        let disk = Disk { hard_state, entries, ..Disk::default() };
        Member::start(config(id, seed), disk, Machine::default())
    }

    pub(crate) fn join(id: u64, seed: u64) -> Member {
        Member::start(config(id, seed), Disk::default(), Machine::default())
    }

    pub(crate) fn start(config: Config, disk: Disk, machine: Machine) -> Member {
        let (index, term) = disk.start;
        let recovered = Recovered {
            snapshot: (index, term, machine.conf_state.clone()),
            hard_state: disk.hard_state,
            entries: disk.entries.clone(),
            applied: RaftIndex(machine.applied),
        };
        let node = Node::new(config, recovered).expect("the saved state is valid");
        let mut member = Member {
            node,
            durable: machine.applied,
            term,
            disk,
            machine,
            flushed: None,
            before_ahead: None,
            trace: Vec::new(),
            disk_stalls: false,
            writes: VecDeque::new(),
            machine_stalls: false,
            commits: VecDeque::new(),
            outbox: Vec::new(),
            cancelled: BTreeSet::new(),
            now_ms: 0,
        };
        member.run();
        member
    }

    pub(crate) fn restart(self, seed: u64) -> Member {
        self.crash(seed, 0)
    }

    /// Crashes after the first `done` queued writes have reached the disk, and restarts.
    pub(crate) fn crash(mut self, seed: u64, done: usize) -> Member {
        let id = self.node.status().id.0;
        let durable = self.durable;
        for write in self.writes.drain(..).take(done).collect::<Vec<_>>() {
            match write {
                Write::Save { hard_state, entries, .. } => self.disk.save(hard_state, entries),
                Write::Restore(snapshot) => self.replace(&snapshot),
            }
        }
        let mut states =
            [self.flushed, Some(self.machine), self.before_ahead].into_iter().flatten();
        let machine = states.find(|it| it.applied <= durable.max(self.disk.start.0.0));
        let machine = machine.expect("one state is covered by the disk");
        Member::start(config(id, seed), self.disk, machine)
    }

    pub(crate) fn waiting_writes(&self) -> usize {
        self.writes.len()
    }

    pub(crate) fn handle(&mut self, input: Input) {
        let mut out = Vec::new();
        self.node.handle(input, self.now_ms, &mut out);
        self.execute(out);
    }

    /// Handles one input, and all work that follows from it on this member.
    pub(crate) fn step(&mut self, input: Input) {
        self.handle(input);
        self.run();
    }

    pub(crate) fn tick(&mut self) {
        self.now_ms += 100;
        self.step(Input::Tick);
    }

    pub(crate) fn propose(&mut self, data: &'static str) {
        self.step(Input::Propose { ticket: 0, data: data.into() });
    }

    /// Polls until nothing is due.
    pub(crate) fn run(&mut self) {
        loop {
            let mut out = Vec::new();
            let is_awaited = |ticket| !self.cancelled.contains(&ticket);
            self.node.poll_ready(is_awaited, &mut out);
            if !self.node.follow_up(self.now_ms, is_awaited, &mut out) && out.is_empty() {
                return;
            }
            self.execute(out);
        }
    }

    /// Ends the stalls, and completes the queued work.
    pub(crate) fn unstall(&mut self) {
        self.disk_stalls = false;
        self.machine_stalls = false;
        self.write();
        self.apply_waiting();
        self.run();
    }

    /// Completes all queued writes, and acknowledges only the last one.
    pub(crate) fn unstall_at_once(&mut self) {
        self.disk_stalls = false;
        let mut last = None;
        for write in std::mem::take(&mut self.writes) {
            let Write::Save { ready, hard_state, entries, .. } = write else {
                panic!("no snapshot is restored here");
            };
            self.disk.save(hard_state, entries);
            last = Some(ready);
        }
        self.step(Input::Persisted { ready: last.expect("something was written") });
    }

    fn execute(&mut self, outputs: Vec<Output>) {
        self.durable = self.durable.max(self.node.durable().map_or(0, |at| at.0.0));
        for output in outputs {
            self.trace.push(output.clone());
            match output {
                Output::Persist { ready, hard_state, entries, must_sync } => {
                    let write = Write::Save { ready, hard_state, entries, must_sync };
                    self.writes.push_back(write);
                }
                Output::Restore { snapshot } => self.writes.push_back(Write::Restore(snapshot)),
                Output::Apply { entries } => self.commits.push_back(entries),
                Output::Send(messages) => self.outbox.extend(messages),
                Output::ConfState { conf_state, .. } => self.machine.conf_state = conf_state,
                Output::Term(_)
                | Output::SoftState { .. }
                | Output::ReadReady { .. }
                | Output::Dropped { .. }
                | Output::Expired { .. }
                | Output::Unknown { .. }
                | Output::Refused { .. } => {}
            }
        }
        if !self.machine_stalls {
            self.apply_waiting();
        }
        self.write();
    }

    fn write(&mut self) {
        while !self.disk_stalls {
            match self.writes.pop_front() {
                None => return,
                Some(Write::Save { ready, hard_state, entries, must_sync }) => {
                    self.disk.save(hard_state, entries);
                    if must_sync {
                        self.handle(Input::Persisted { ready });
                    }
                }
                Some(Write::Restore(snapshot)) => {
                    // Earlier entries are applied before the snapshot is installed.
                    self.apply_waiting();
                    self.replace(&snapshot);
                    // A fast backend may report this before the WAL's acknowledgement.
                    self.handle(Input::Applied { index: RaftIndex(self.machine.applied) });
                }
            }
        }
    }

    fn replace(&mut self, snapshot: &Snapshot) {
        let metadata = snapshot.metadata.as_ref().expect("a restored snapshot is described");
        let (payloads, removed) = decode(&snapshot.data);
        self.machine = Machine {
            applied: metadata.index,
            payloads,
            conf_state: metadata.conf_state.clone().expect("a snapshot names its members"),
            removed,
        };
        self.flushed = None;
        self.before_ahead = None;
        self.disk.entries.clear();
        self.disk.start = (RaftIndex(metadata.index), Term(metadata.term));
    }

    pub(crate) fn apply_one_batch(&mut self) {
        let entries = self.commits.pop_front().expect("a batch is waiting");
        self.apply(entries);
        self.run();
    }

    fn apply_waiting(&mut self) {
        let stalls = std::mem::replace(&mut self.machine_stalls, true);
        while let Some(entries) = self.commits.pop_front() {
            self.apply(entries);
        }
        self.machine_stalls = stalls;
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            assert_eq!(entry.index, self.machine.applied + 1, "entries come once and in order");
            if entry.index == self.durable + 1 {
                self.before_ahead = Some(self.machine.clone());
            }
            self.term = Term(entry.term);
            if entry.r#type() == EntryType::EntryConfChange {
                let change = ConfChange::decode(entry.data).expect("conf changes decode");
                let change = self.machine.validate(change);
                self.handle(Input::ApplyConfChange { change });
            } else if !entry.data.is_empty() {
                self.machine.payloads.push(entry.data);
            }
            self.machine.applied = entry.index;
        }
        self.handle(Input::Applied { index: RaftIndex(self.machine.applied) });
    }

    /// Takes a snapshot at the applied index, and discards all but `keep` entries before it.
    pub(crate) fn snapshot(&mut self, keep: u64) {
        if self.durable < self.machine.applied {
            return;
        }
        let index = RaftIndex(self.machine.applied);
        let conf_state = self.machine.conf_state.clone();
        self.handle(Input::SnapshotTaken { index, term: self.applied_term(), conf_state });
        self.step(Input::Compact { index: RaftIndex(index.0.saturating_sub(keep)), needed: None });
    }

    fn applied_term(&self) -> Term {
        if self.durable.max(self.disk.start.0.0) < self.machine.applied {
            return self.term;
        }
        let position = self.machine.applied.checked_sub(self.disk.start.0.0 + 1);
        position.map_or(self.disk.start.1, |p| Term(self.disk.entries[p as usize].term))
    }

    /// Returns the snapshot that the transport would send, which has the current state.
    pub(crate) fn store_snapshot(&self) -> Snapshot {
        let removed = self.machine.removed.iter().map(|id| format!("-{id}").into());
        let lines: Vec<Bytes> = self.machine.payloads.iter().cloned().chain(removed).collect();
        let metadata = SnapshotMetadata {
            conf_state: Some(self.machine.conf_state.clone()),
            index: self.machine.applied,
            term: self.applied_term().0,
        };
        Snapshot { data: lines.join(&b"\n"[..]).into(), metadata: Some(metadata) }
    }

    pub(crate) fn payloads(&self) -> Vec<&str> {
        let texts = self.machine.payloads.iter().map(|p| std::str::from_utf8(p));
        texts.collect::<Result<_, _>>().expect("payloads are texts")
    }

    /// Returns the outputs from position `from` on that `pick` selects.
    pub(crate) fn outputs<T>(&self, from: usize, pick: impl Fn(&Output) -> Option<T>) -> Vec<T> {
        self.trace[from..].iter().filter_map(pick).collect()
    }
}

/// Decodes a snapshot's payloads and removed members, which have one line each.
fn decode(data: &Bytes) -> (Vec<Bytes>, BTreeSet<u64>) {
    let lines = data.split(|b| *b == b'\n').filter(|line| !line.is_empty());
    let (removed, payloads): (Vec<&[u8]>, _) = lines.partition(|line| line.starts_with(b"-"));
    let id = |line: &[u8]| std::str::from_utf8(&line[1..]).ok()?.parse().ok();
    let removed = removed.into_iter().map(|line| id(line).expect("an id after the dash"));
    (payloads.into_iter().map(Bytes::copy_from_slice).collect(), removed.collect())
}
