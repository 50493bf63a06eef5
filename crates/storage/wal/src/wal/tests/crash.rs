//! Runs random sequences of operations and power losses, and compares the WAL with a model.

use proptest::prelude::*;
use vfs::fault::{Fault, FaultFs, Operation};

use super::*;

/// A step of a test. Its numbers are clamped to what is valid when it runs.
#[derive(Clone, Debug)]
enum Step {
    /// Appends entries of these sizes, overwriting the last `overwritten` uncommitted ones.
    Append {
        overwritten: u64,
        sizes: Vec<usize>,
        with_state: bool,
    },
    Commit {
        ahead: u64,
    },
    Vote,
    Snapshot {
        back: u64,
    },
    /// A snapshot from another member, beyond the last entry.
    RemoteSnapshot {
        ahead: u64,
    },
    Prepare,
    Purge {
        keep: usize,
    },
    Reopen,
    /// Another program leaves only this much space, until the WAL is opened again.
    Fill {
        free: usize,
    },
    Crash {
        seed: u64,
    },
    Fail {
        operation: Operation,
        nth: u64,
        short: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    use Operation::*;
    let size = prop_oneof![3 => 0..40usize, 2 => 100..900usize, 1 => 1000..4000usize];
    let sizes = proptest::collection::vec(size, 1..5);
    let operation = prop_oneof![
        // `Truncate` is omitted. It undoes a short write, and there is no guarantee if both fail.
        Just(Write),
        Just(Sync),
        Just(Rename),
        Just(SyncDir),
        Just(Preallocate)
    ];
    prop_oneof![
        8 => (prop_oneof![Just(0), 0..4u64], sizes, any::<bool>()).prop_map(
            |(overwritten, sizes, with_state)| Step::Append { overwritten, sizes, with_state }),
        4 => (0..5u64).prop_map(|ahead| Step::Commit { ahead }),
        1 => Just(Step::Vote),
        2 => (0..4u64).prop_map(|back| Step::Snapshot { back }),
        1 => (1..9u64).prop_map(|ahead| Step::RemoteSnapshot { ahead }),
        1 => Just(Step::Prepare),
        1 => (1..4usize).prop_map(|keep| Step::Purge { keep }),
        1 => prop_oneof![Just(Step::Reopen), (0..3000usize).prop_map(|free| Step::Fill { free })],
        3 => any::<u64>().prop_map(|seed| Step::Crash { seed }),
        2 => (operation, 1..4u64, 0..2000usize).prop_map(
            |(operation, nth, short)| Step::Fail { operation, nth, short }),
    ]
}

/// A state of the WAL that recovery may find.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    state: HardState,
    /// The index before the first of `entries`: 0, or that of the last snapshot from another
    /// member.
    base: u64,
    entries: Vec<Entry>,
    snapshots: Vec<walpb::Snapshot>,
}

impl Model {
    fn last(&self) -> u64 {
        self.base + self.entries.len() as u64
    }

    /// Returns the highest term so far. Terms never decrease along a log.
    fn term(&self) -> u64 {
        let entry = self.entries.last().map_or(1, |entry| entry.term);
        let snapshot = self.snapshots.last().map_or(1, |snapshot| snapshot.term);
        self.state.term.max(entry).max(snapshot)
    }

    fn append(&mut self, entry: Entry) {
        self.entries.truncate((entry.index - self.base - 1) as usize);
        self.entries.push(entry);
    }

    /// Whether this state matches what was recovered at snapshot `at`. `snapshots` are the snapshot
    /// records of all remaining segments.
    fn matches(
        &self,
        at: &walpb::Snapshot,
        recovered: &Recovered,
        snapshots: &[walpb::Snapshot],
    ) -> bool {
        let newest = self.snapshots.iter().rfind(|known| known.index <= self.state.commit);
        let after = |entry: &&Entry| entry.index > at.index;
        newest == Some(at)
            && self.snapshots.ends_with(snapshots)
            && recovered.hard_state == self.state
            && recovered.entries.iter().eq(self.entries.iter().filter(after))
    }
}

struct History {
    disk: MemFs,
    faults: FaultFs,
    wal: Option<Wal>,
    segment_bytes: u64,
    /// The states that a crash may leave, oldest first. The first is synced, and the last includes
    /// every requested write.
    models: Vec<Model>,
    /// The snapshot that was last saved, or at which the WAL was opened.
    newest: walpb::Snapshot,
    crashes: usize,
}

impl History {
    fn new(segment_bytes: u64) -> History {
        let disk = disk();
        let faults = FaultFs::new(Arc::new(disk.clone()));
        let shared: Arc<dyn Fs> = Arc::new(faults.clone());
        let wal = Wal::create(shared, dir(), &METADATA, options(segment_bytes)).unwrap();
        let models = vec![Model { snapshots: vec![snapshot(0, 0)], ..Model::default() }];
        History {
            disk,
            faults,
            wal: Some(wal),
            segment_bytes,
            models,
            newest: snapshot(0, 0),
            crashes: 0,
        }
    }

    fn model(&self) -> &Model {
        self.models.last().unwrap()
    }

    /// Adds the state that results from writing one more record.
    fn record(&mut self, change: impl FnOnce(&mut Model)) {
        let mut model = self.model().clone();
        change(&mut model);
        self.models.push(model);
    }

    /// Notes that all saves so far are durable.
    fn synced(&mut self) {
        self.models.drain(..self.models.len() - 1);
    }

    fn wal(&mut self) -> &mut Wal {
        self.wal.as_mut().unwrap()
    }

    fn run(&mut self, step: Step) {
        match step {
            Step::Append { overwritten, sizes, with_state } => {
                self.append(overwritten, &sizes, with_state);
            }
            Step::Commit { ahead } => {
                let model = self.model();
                let commit = (model.state.commit + ahead).min(model.last());
                self.save_state(HardState { commit, ..model.state });
            }
            Step::Vote => {
                let state = self.model().state;
                self.save_state(HardState { term: state.term + 1, vote: 8, ..state });
            }
            Step::Snapshot { back } => self.snapshot(back),
            Step::RemoteSnapshot { ahead } => self.remote_snapshot(ahead),
            Step::Prepare => {
                let prepared = self.wal().preparation().map(|work| work.run());
                if let Some(Ok(prepared)) = prepared {
                    self.wal().prepared(prepared);
                }
            }
            Step::Purge { keep } => {
                if self.newest.index <= self.models[0].state.commit {
                    let index = RaftIndex(self.newest.index);
                    self.wal().release_to(index);
                    if self.wal().purge(keep).and_then(Purge::run).is_err() {
                        self.crash(keep as u64);
                    }
                }
            }
            Step::Reopen => {
                let closed = self.wal.take().unwrap().close();
                if closed.is_ok() {
                    self.synced();
                    self.reopen();
                } else {
                    self.crash(3);
                }
            }
            Step::Fill { free } => self.disk.set_free_bytes(Some(free)),
            Step::Crash { seed } => self.crash(seed),
            Step::Fail { operation, nth, short } => {
                self.faults.fail(operation, nth, Fault::ShortWrite(short));
            }
        }
    }

    fn append(&mut self, overwritten: u64, sizes: &[usize], with_state: bool) {
        let model = self.model();
        let snapshot = model.snapshots.last().unwrap().clone();
        let fixed = model.state.commit.max(model.base).max(snapshot.index);
        let first = model.last() + 1 - overwritten.min(model.last().saturating_sub(fixed));
        let term = model.term() + overwritten;
        // Entries that a snapshot covers were committed, so they keep their term.
        let term_at = |index| if index <= snapshot.index { snapshot.term } else { term };
        let batch: Vec<Entry> =
            (first..).zip(sizes).map(|(index, size)| entry(index, term_at(index), *size)).collect();
        let state = with_state.then_some(HardState { term, vote: 7, ..model.state });
        for entry in batch.clone() {
            self.record(|model| model.append(entry));
        }
        if let Some(state) = state {
            self.record(|model| model.state = state);
        }
        match self.wal().save(state.as_ref(), &batch) {
            Ok(()) => self.synced(),
            Err(_) => self.crash(first),
        }
    }

    fn save_state(&mut self, state: HardState) {
        let before = self.model().state;
        self.record(|model| model.state = state);
        match self.wal().save(Some(&state), &[]) {
            Ok(()) if (before.term, before.vote) != (state.term, state.vote) => self.synced(),
            Ok(()) => {}
            Err(_) => self.crash(state.commit),
        }
    }

    fn save_snapshot(&mut self, at: walpb::Snapshot) {
        match self.wal().save_snapshot(&at) {
            Ok(()) => {
                self.synced();
                self.newest = at;
            }
            Err(_) => self.crash(at.index),
        }
    }

    fn snapshot(&mut self, back: u64) {
        let model = self.model();
        let newest = model.snapshots.last().map_or(0, |known| known.index);
        let index = model.state.commit.saturating_sub(back);
        if index > newest && index > model.base {
            let at = snapshot(index, model.entries[(index - model.base - 1) as usize].term);
            self.record(|model| model.snapshots.push(at.clone()));
            self.save_snapshot(at);
        }
    }

    fn remote_snapshot(&mut self, ahead: u64) {
        let model = self.model();
        let index = model.last().max(model.snapshots.last().unwrap().index) + ahead;
        let at = snapshot(index, model.term());
        self.record(|model| model.snapshots.push(at.clone()));
        let crashes = self.crashes;
        self.save_snapshot(at);
        if self.crashes > crashes {
            return;
        }
        self.record(|model| {
            model.state = HardState { commit: index, ..model.state };
            model.base = index;
            model.entries.clear();
        });
        let state = self.model().state;
        let saved = self.wal().save(Some(&state), &[]).and_then(|()| self.wal().sync());
        match saved {
            Ok(()) => self.synced(),
            Err(_) => self.crash(index),
        }
    }

    fn crash(&mut self, seed: u64) {
        self.crashes += 1;
        self.wal = None;
        self.disk = self.disk.crash_clone(seed);
        if seed.is_multiple_of(3) {
            // A start on a full disk may fail, but not in any other way, and it loses nothing.
            self.disk.set_free_bytes(Some(0));
            let at = Wal::valid_snapshots(&self.disk, dir()).unwrap().pop().unwrap();
            let error = open(&self.disk, &at).err();
            assert!(error.as_ref().is_none_or(Error::is_disk_full), "{error:?}");
            self.disk = self.disk.crash_clone(seed);
        }
        self.reopen();
    }

    /// Opens the WAL at its newest snapshot, and checks that it is in one of the possible states.
    fn reopen(&mut self) {
        self.disk.set_free_bytes(None);
        self.faults = FaultFs::new(Arc::new(self.disk.clone()));
        let snapshots = Wal::valid_snapshots(&self.disk, dir()).unwrap();
        let at = snapshots.last().expect("the first snapshot, or a later one");
        let shared: Arc<dyn Fs> = Arc::new(self.faults.clone());
        let (wal, recovered) = Wal::open(shared, dir(), at, options(self.segment_bytes)).unwrap();
        assert_eq!(recovered.metadata, METADATA);
        let names = segment::list(&self.disk, dir()).unwrap();
        let segments = segment::open_for_read(&self.disk, dir(), &names).unwrap();
        let (mut all, _, end) = crate::recover::snapshots(&segments);
        end.unwrap();
        // Opening the WAL may have repeated a snapshot record.
        all.dedup();
        let matches = |model: &Model| model.matches(at, &recovered, &all);
        let found = self.models.iter().rposition(matches);
        let Some(found) = found else {
            panic!("none of {:#?}\nis {recovered:#?}\nat {at:?}", self.models)
        };
        // The later states are lost. The earlier ones remain possible until a save syncs.
        self.models.drain(found + 1..);
        self.wal = Some(wal);
        self.newest = at.clone();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, max_shrink_iters: 2000, ..ProptestConfig::default() })]

    /// After every crash the WAL opens, with every acknowledged record and none that was never
    /// written.
    #[test]
    fn nothing_acknowledged_is_lost(
        segment_bytes in prop_oneof![Just(600u64), Just(2048), Just(20_000)],
        steps in proptest::collection::vec(step(), 1..60),
    ) {
        let mut history = History::new(segment_bytes);
        for steps in steps.chunks(8) {
            steps.iter().for_each(|step| history.run(step.clone()));
            history.wal().check_invariants().unwrap();
        }
        history.crash(1);
    }
}
