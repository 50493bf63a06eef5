//! Volumes that are rolled back or wiped under a backup.
//!
//! A member runs the real shipper on a synthetic Raft log, and is killed at a random moment. It
//! returns on its volume, on a copy from before its last start, or on an empty one. On the last
//! two, it repeats the same term and indexes with other writes. It must then add nothing to a
//! timeline of the other history, and report it. Without such a timeline, it must report nothing.

use ::backup::{
    catalog::{Catalog, Contents},
    names::{FullBackup, Object, Timeline},
    shipper::{
        Aspect, Doing, Event, LogState, Readiness, Request, Response, Settings, Shipper, Work,
    },
};
use api::{
    ids::{RaftIndex, Term},
    raftpb::Entry,
};
use bytes::Bytes;
use rand::{Rng, rngs::StdRng};

use super::{Backup, EPOCH_MS, snapshot};
use crate::{
    allowance::Allowance,
    cluster::{CLUSTER, bucket::Bucket},
    tally::{excuse, ran},
    verdict::{Check, Failure, fail},
};

const TICK_MS: u64 = 100;
/// A member without faults has backed up its last write after this many ticks.
const SETTLE_TICKS: u64 = 100;
const TRIALS: usize = 100;

/// What becomes of the volume after the kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Kept,
    RolledBack,
    Wiped,
}

#[derive(Clone, Copy, Debug, Default)]
struct Faults {
    /// The share of the segments whose upload stalls until the kill.
    stalls: f64,
    /// Whether full backups do not wait for their segments, as in commit 7fa34415.
    publishes_early: bool,
}

#[derive(Clone, Default)]
struct Volume {
    log: Vec<Entry>,
    term: u64,
    timeline: Option<Timeline>,
}

impl Volume {
    fn last(&self) -> RaftIndex {
        RaftIndex(self.log.len() as u64)
    }

    fn append(&mut self, data: Bytes) {
        self.log.push(Entry { index: self.last().next().0, term: self.term, r#type: 0, data });
    }
}

/// The state that a kill destroys.
#[derive(Default)]
struct Process {
    shipper: Shipper,
    readiness: Readiness,
    is_ready: bool,
    faults: Faults,
    requests: Vec<Request>,
}

struct Trial<'a> {
    rng: &'a mut StdRng,
    bucket: Bucket,
    now_ms: u64,
    volume: Volume,
    process: Process,
}

impl Trial<'_> {
    /// Starts the member, which elects itself and appends a leader's empty entry.
    fn start(&mut self, faults: Faults) {
        let cut_ms = [100, 500, 2_000][self.rng.random_range(0..3)];
        let settings = Settings { cut_ms, list_ms: 500, ..Settings::default() };
        let shipper = Shipper::new(settings, CLUSTER).with_past(self.volume.timeline, Vec::new());
        self.process = Process { shipper, faults, ..Process::default() };
        self.volume.term += 1;
        self.volume.append(Bytes::new());
    }

    /// Commits writes that no other history has. The first stands for the member's attributes.
    fn write(&mut self, most: usize) {
        for _ in 0..self.rng.random_range(1..=most) {
            self.volume.append(self.now_ms.to_string().into());
        }
        self.process.is_ready = true;
    }

    fn run_until_killed(&mut self, faults: Faults) {
        self.start(faults);
        for _ in 0..self.rng.random_range(1..20) {
            self.tick();
            if self.rng.random_bool(0.3) {
                self.write(2);
            }
            if self.rng.random_bool(0.2) {
                self.send(Event::TakeFullBackup { accept: false });
            }
        }
    }

    fn run_until_backed_up(&mut self) -> Result<(), Failure> {
        self.start(Faults::default());
        // The Raft log passes the end of the backup before the first listing, or after it.
        for _ in 0..3 {
            self.tick();
            self.write(10);
        }

        for _ in 0..SETTLE_TICKS {
            self.tick();
            if self.is_backed_up() && self.is_restorable() {
                return Ok(());
            }
        }
        let status = self.process.shipper.status();
        fail(Check::BackupLiveness, format!("a restarted member does not catch up: {status:?}"))
    }

    /// Whether the member has chosen its timeline, and has confirmed its last entry there.
    fn is_backed_up(&self) -> bool {
        let status = self.process.shipper.status();
        status.doing == Doing::Shipping
            && status.index == self.volume.last()
            && self.process.requests.is_empty()
    }

    /// Whether the objects in the bucket reach that entry, whatever the member reports.
    fn is_restorable(&self) -> bool {
        let mut timelines = Catalog::read(self.bucket.all()).timelines;
        let own = self.volume.timeline.and_then(|it| timelines.remove(&it)).unwrap_or_default();
        own.full_backups.keys().any(|it| own.reach(it.index) == self.volume.last())
    }

    /// Ticks the shipper, and executes some of its requests in any order.
    fn tick(&mut self) {
        self.now_ms += TICK_MS;
        let last = self.volume.last();
        let leads = self.process.readiness.is_reached(self.process.is_ready.then_some(last), last);
        self.send(Event::Log(LogState {
            time_ms: EPOCH_MS + self.now_ms,
            term: Term(self.volume.term),
            leads,
            last,
            committed: last,
            readable: last,
            applied: last,
            revision: last.0 as i64,
            ..LogState::default()
        }));

        for _ in 0..self.rng.random_range(1..20) {
            let requests = &mut self.process.requests;
            if requests.is_empty() {
                break;
            }
            let request = requests.swap_remove(self.rng.random_range(0..requests.len()));
            if let Some(response) = self.execute(request.work) {
                self.send(Event::Done { number: request.number, response });
            }
        }
        self.volume.timeline = self.process.shipper.status().timeline;
    }

    fn send(&mut self, event: Event) {
        self.process.shipper.handle(event, self.now_ms, &mut self.process.requests);
    }

    fn execute(&mut self, work: Work) -> Option<Response> {
        Some(match work {
            Work::Put { .. } if self.rng.random_bool(self.process.faults.stalls) => return None,
            Work::Read { from, to, .. } => {
                Response::Entries(self.volume.log[from.0 as usize - 1..to.0 as usize].to_vec())
            }
            Work::FullBackup { timeline, .. } => {
                let index = self.volume.last();
                let term = Term(self.volume.term);
                let time_ms = EPOCH_MS + self.now_ms;
                let taken = FullBackup { index, term, revision: index.0 as i64, time_ms };
                self.bucket.put(Object::Snapshot(timeline, taken).to_string(), Bytes::new());
                if self.process.faults.publishes_early {
                    return self.execute(Work::Publish(snapshot(timeline, taken)));
                }
                Response::Snapshot(snapshot(timeline, taken))
            }
            work => self.bucket.perform(work, self.now_ms * 1000, &mut Bucket::put),
        })
    }

    fn run(&mut self, fate: Fate, faults: Faults) -> Result<(), Failure> {
        if fate != Fate::Wiped {
            self.run_until_backed_up()?;
        }
        let copy = self.volume.clone();
        self.run_until_killed(faults);
        let before = Catalog::read(self.bucket.all());

        let shared = match fate {
            Fate::Kept => self.volume.last(),
            // Both histories have the same empty entry after the copy.
            Fate::RolledBack => copy.last().next(),
            Fate::Wiped => RaftIndex(0),
        };
        if fate != Fate::Kept {
            self.volume = copy;
        }
        self.run_until_backed_up()?;
        self.judge(&before, shared, faults)
    }

    /// Judges the backup of a member that has kept the entries of `before` up to `shared`.
    fn judge(&self, before: &Catalog, shared: RaftIndex, faults: Faults) -> Result<(), Failure> {
        ran(Check::RolledBackBackup);
        let after = Catalog::read(self.bucket.all());
        let mut lost = before.timelines.iter().filter(|(_, it)| it.continues_after(shared));
        if lost.clone().any(|(timeline, it)| after.timelines.get(timeline) != Some(it)) {
            return fail(Check::RolledBackBackup, "a timeline of another history is continued");
        }

        let is_evident = |it: &Contents| {
            !faults.publishes_early || it.segments.keys().any(|it| it.last > shared)
        };
        let problems = self.process.shipper.status().problems;
        let aspects = Vec::from_iter(problems.iter().map(|it| it.aspect));
        let is_right = match lost.find(|(_, it)| !it.full_backups.is_empty()) {
            Some((_, it)) if aspects.is_empty() && !is_evident(it) => {
                excuse(Allowance::UnreachedFullBackup);
                true
            }
            Some(_) => aspects == [Aspect::Conflict],
            None => aspects.is_empty(),
        };
        if !is_right {
            let what = format!("a member with {shared} entries of {before:?} reports {problems:?}");
            return fail(Check::RolledBackBackup, what);
        }
        Ok(())
    }
}

impl Backup {
    pub(in crate::cluster) fn check_rollbacks(&self) -> Result<(), Failure> {
        let mut rng = self.rng.clone();
        (0..TRIALS).try_for_each(|_| run_trial(&mut rng))
    }
}

fn run_trial(rng: &mut StdRng) -> Result<(), Failure> {
    let fate =
        [Fate::Kept, Fate::Wiped, Fate::RolledBack, Fate::RolledBack][rng.random_range(0..4)];
    let stalls = [0.0, 0.5, 1.0][rng.random_range(0..3)];
    let faults = Faults { stalls, publishes_early: rng.random_bool(0.4) };

    let mut trial = Trial {
        rng,
        bucket: Bucket::default(),
        now_ms: 0,
        volume: Volume::default(),
        process: Process::default(),
    };
    trial.run(fate, faults).map_err(|failure| failure.at(format!("{fate:?} after {faults:?}")))
}
