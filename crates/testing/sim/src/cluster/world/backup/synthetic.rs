//! Members that run the real shipper on a synthetic Raft log, for short trials after a run.

use ::backup::{
    catalog::Catalog,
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
use rand::{RngExt, rngs::StdRng};

use super::{EPOCH_MS, snapshot};
use crate::{
    cluster::{CLUSTER, bucket::Bucket},
    verdict::{Check, RunError, fail},
};

const TICK_MS: u64 = 100;
/// A member without faults has backed up its last write after this many ticks.
const SETTLE_TICKS: u64 = 100;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Faults {
    /// The share of the segments whose upload stalls until the kill.
    pub(super) stalls: f64,
    /// Whether full backups do not wait for their segments, as in commit 7fa34415.
    pub(super) publishes_early: bool,
}

#[derive(Clone, Default)]
pub(super) struct Volume {
    pub(super) log: Vec<Entry>,
    /// The WAL lacks the entries up to this one.
    pub(super) snapshot: RaftIndex,
    term: u64,
    pub(super) timeline: Option<Timeline>,
}

impl Volume {
    pub(super) fn last(&self) -> RaftIndex {
        RaftIndex(self.log.len() as u64)
    }

    fn append(&mut self, data: Bytes) {
        self.log.push(Entry { index: self.last().next().0, term: self.term, r#type: 0, data });
    }
}

/// The state that a kill destroys.
#[derive(Default)]
pub(super) struct Process {
    pub(super) shipper: Shipper,
    readiness: Readiness,
    pub(super) is_ready: bool,
    faults: Faults,
    requests: Vec<Request>,
}

/// A bucket with a running member and a paused one.
pub(super) struct Trial<'a> {
    pub(super) rng: &'a mut StdRng,
    settings: Settings,
    pub(super) bucket: Bucket,
    pub(super) now_ms: u64,
    pub(super) volume: Volume,
    pub(super) process: Process,
    paused: (Volume, Process),
}

impl<'a> Trial<'a> {
    pub(super) fn new(rng: &'a mut StdRng, settings: Settings) -> Trial<'a> {
        Trial {
            rng,
            settings,
            bucket: Bucket::default(),
            now_ms: 0,
            volume: Volume::default(),
            process: Process::default(),
            paused: Default::default(),
        }
    }

    /// Returns a trial whose members notice each other within seconds, but without an audit.
    pub(super) fn of_two(rng: &'a mut StdRng) -> Trial<'a> {
        Trial::new(rng, Settings { follow_ms: 1_000, doubt_ms: 1_000, ..Settings::default() })
    }

    /// Pauses the running member, and resumes the other.
    pub(super) fn switch(&mut self) {
        std::mem::swap(&mut self.volume, &mut self.paused.0);
        std::mem::swap(&mut self.process, &mut self.paused.1);
    }

    /// Starts the member, which elects itself and appends a leader's empty entry.
    pub(super) fn start(&mut self, faults: Faults) {
        self.start_process(faults);
        self.volume.term += 1;
        self.volume.append(Bytes::new());
    }

    pub(super) fn start_process(&mut self, faults: Faults) {
        let cut_ms = [100, 500, 2_000][self.rng.random_range(0..3)];
        let settings = Settings { cut_ms, list_ms: 500, ..self.settings.clone() };
        let shipper = Shipper::new(settings, CLUSTER).with_past(self.volume.timeline, Vec::new());
        self.process = Process { shipper, faults, ..Process::default() };
    }

    /// Commits writes that no other history has. The first stands for the member's attributes.
    pub(super) fn write(&mut self, most: usize) {
        for _ in 0..self.rng.random_range(1..=most) {
            self.volume.append(self.now_ms.to_string().into());
        }
        self.process.is_ready = true;
    }

    pub(super) fn run_until_backed_up(&mut self) -> Result<(), RunError> {
        self.start(Faults::default());
        // The Raft log passes the end of the backup before the first listing, or after it.
        for _ in 0..3 {
            self.tick();
            self.write(10);
        }
        self.settle()
    }

    /// Runs until the backup has the member's last entry.
    pub(super) fn settle(&mut self) -> Result<(), RunError> {
        for _ in 0..SETTLE_TICKS {
            self.tick();
            if self.is_backed_up() && self.is_restorable() {
                return Ok(());
            }
        }
        let status = self.process.shipper.status();
        fail(Check::BackupLiveness, format!("a restarted member does not catch up: {status:?}"))
    }

    pub(super) fn aspects(&self) -> Vec<Aspect> {
        self.process.shipper.status().problems.iter().map(|it| it.aspect).collect()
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
    pub(super) fn tick(&mut self) {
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

    pub(super) fn send(&mut self, event: Event) {
        self.process.shipper.handle(event, self.now_ms, &mut self.process.requests);
    }

    fn execute(&mut self, work: Work) -> Option<Response> {
        Some(match work {
            Work::Put { .. } if self.rng.random_bool(self.process.faults.stalls) => return None,
            Work::Propose => {
                self.volume.append(format!("proposed at {}", self.now_ms).into());
                return None;
            }
            Work::Read { from, .. } if from <= self.volume.snapshot => Response::Gone,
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
}
