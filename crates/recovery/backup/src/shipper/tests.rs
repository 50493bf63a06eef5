//! A test harness that runs a shipper against in-memory object storage. The simulator tests whole
//! clusters with more kinds of faults.

mod addresses;
mod cost;
mod full_backups;
mod health;
mod safeguards;
mod shipping;
mod timelines;
mod timestamps;
mod upkeep;
mod versioning;

use std::collections::BTreeMap;

use api::{ids::Term, raftpb::Entry};
use bytes::Bytes;

use super::*;
use crate::{
    catalog::Catalog,
    info::Info,
    merge::Policy,
    names::{FullBackup, Object, Verification},
    pack,
    plan::{Plan, Target},
    segment::{Frame, Segment},
};

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
const CLUSTER: ClusterId = ClusterId(7);
/// The offset of the wall clock from the monotonic clock.
const CLOCK_MS: u64 = 1_766_500_000_000;

/// A member with its Raft log and a bucket. Requests finish immediately unless they stall.
struct Bench {
    shipper: Shipper,
    log: Vec<Entry>,
    first: u64,
    term: u64,
    leads: bool,
    bucket: BTreeMap<String, Bytes>,
    /// The deleted names, if the bucket is versioned, and the most that a listing has passed over.
    deleted: Option<Vec<String>>,
    passed_max: usize,
    now_ms: u64,
    /// Selects the requests that fail.
    refuses: fn(&Work) -> bool,
    /// Selects the requests that never finish.
    stalls: fn(&Work) -> bool,
    /// Selects the requests that report success without having their full effect.
    lies: fn(&Work) -> bool,
    /// One letter for each request so far.
    asked: String,
    traffic: Traffic,
    data: Bytes,
    /// How far the member's clock is ahead, and whether the storage reports its own.
    ahead_ms: i64,
    has_clock: bool,
    tick_ms: u64,
    backend_bytes: u64,
    /// The number of committed entries that are not applied yet.
    unapplied: u64,
    /// The revision before the first entry.
    first_revision: i64,
}

/// The requests that object storage would bill, and the bytes of segments that they carry. Full
/// backups are not counted in the bytes, because their size does not depend on the log's.
#[derive(Clone, Copy, Debug, Default)]
struct Traffic {
    puts: u64,
    gets: u64,
    lists: u64,
    deletes: u64,
    uploaded: u64,
    downloaded: u64,
    /// The stored size of the segments as they were first uploaded.
    log: u64,
}

impl Bench {
    fn new(settings: Settings) -> Bench {
        Bench {
            shipper: Shipper::new(settings, CLUSTER),
            log: Vec::new(),
            first: 1,
            term: 2,
            leads: true,
            bucket: BTreeMap::new(),
            deleted: None,
            passed_max: 0,
            now_ms: 1000,
            refuses: |_| false,
            stalls: |_| false,
            lies: |_| false,
            asked: String::new(),
            traffic: Traffic::default(),
            data: vec![b'x'; 100].into(),
            ahead_ms: 0,
            has_clock: true,
            tick_ms: 100,
            backend_bytes: 0,
            unapplied: 0,
            first_revision: 0,
        }
    }

    /// Returns another member with the same Raft log and bucket, in the next term.
    fn another(&self, settings: Settings) -> Bench {
        Bench {
            log: self.log.clone(),
            term: self.term + 1,
            bucket: self.bucket.clone(),
            now_ms: self.now_ms,
            ..Bench::new(settings)
        }
    }

    fn commit(&mut self, count: usize) {
        let first = RaftIndex(self.log.len() as u64 + 1);
        let term = Term(self.term);
        let last = RaftIndex(first.0 + count as u64 - 1);
        let time_ms = self.wall_ms();
        self.send(Event::Appended(vec![crate::appends::Append { first, last, term, time_ms }]));
        for _ in 0..count {
            let index = self.log.len() as u64 + 1;
            let data = self.data.clone();
            self.log.push(Entry { index, term: self.term, r#type: 0, data });
        }
    }

    fn wall_ms(&self) -> u64 {
        (CLOCK_MS + self.now_ms).saturating_add_signed(self.ahead_ms)
    }

    /// Commits an entry for each segment that can be cut.
    fn load(&mut self, ms: u64) {
        for _ in 0..ms / 500 {
            self.commit(1);
            self.run(500);
        }
    }

    fn problems(&self) -> Vec<&'static str> {
        self.shipper.status().problems.iter().map(|problem| problem.aspect.name()).collect()
    }

    /// Stores an object, unless its name is taken.
    fn store(&mut self, name: String, bytes: Bytes) {
        // Large objects are uploaded in parts of 5 MiB, with one request before and one after them.
        let parts = (bytes.len() as u64).div_ceil(5 << 20);
        self.traffic.puts += if parts > 1 { parts + 2 } else { 1 };
        if name.contains("/log/") {
            self.traffic.uploaded += bytes.len() as u64;
        }
        self.bucket.entry(name).or_insert(bytes);
    }

    fn download(&mut self, objects: impl Iterator<Item = Object>) {
        for object in objects {
            self.traffic.gets += 1;
            if matches!(object, Object::Segment(..)) {
                let size = self.bucket.get(&object.to_string()).map_or(0, Bytes::len);
                self.traffic.downloaded += size as u64;
            }
        }
    }

    fn state(&self) -> LogState {
        let last = RaftIndex(self.log.len() as u64);
        LogState {
            time_ms: self.wall_ms(),
            term: Term(self.term),
            leads: self.leads,
            last,
            committed: last,
            readable: last,
            first: RaftIndex(self.first),
            applied: RaftIndex(last.0 - self.unapplied),
            revision: self.first_revision + (last.0 - self.unapplied) as i64,
            log_bytes: 0,
            backend_bytes: self.backend_bytes,
        }
    }

    fn run(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        while self.now_ms < end {
            self.now_ms += self.tick_ms;
            let state = self.state();
            self.send(Event::Log(state));
        }
    }

    fn send(&mut self, event: Event) {
        let mut requests = Vec::new();
        self.shipper.handle(event, self.now_ms, &mut requests);
        while let Some(request) = requests.pop() {
            let stalls = (self.stalls)(&request.work);
            let Some(response) = self.execute_unless(stalls, request.work) else { continue };
            if self.has_clock {
                let time = Event::StorageTime(CLOCK_MS + self.now_ms);
                self.shipper.handle(time, self.now_ms, &mut requests);
            }
            let done = Event::Done { number: request.number, response };
            self.shipper.handle(done, self.now_ms, &mut requests);
        }
    }

    fn execute_unless(&mut self, stalls: bool, work: Work) -> Option<Response> {
        self.asked.push(match &work {
            Work::Read { .. } => 'r',
            Work::List { .. } => 'l',
            Work::Copy { .. } => 'c',
            Work::Verify(_) => 'v',
            Work::Put { .. } => 'p',
            Work::Store { .. } => 's',
            Work::Delete { .. } => 'd',
            Work::FullBackup { .. } => 'b',
            Work::Publish(_) => 'i',
            Work::Propose => 'e',
        });
        (!stalls).then(|| self.execute(work))
    }

    fn execute(&mut self, work: Work) -> Response {
        if (self.refuses)(&work) {
            return Response::Failed("not today".to_owned());
        }
        let lies = (self.lies)(&work);
        match work {
            Work::Read { from, to, bytes_max } => {
                let mut bytes = 0;
                if from.0 < self.first {
                    return Response::Gone;
                }
                let entries = self.log[from.0 as usize - 1..to.0 as usize].iter();
                let enough = |entry: &&Entry| {
                    let more = bytes < bytes_max;
                    bytes += entry.data.len();
                    more
                };
                Response::Entries(entries.take_while(enough).cloned().collect())
            }
            Work::List { scope } => {
                let found = self.bucket.iter().filter(|(name, _)| scope.contains(name));
                let found: Vec<_> = found.map(|(name, b)| (name.clone(), b.len() as u64)).collect();
                self.traffic.lists += (scope.ranges.len() + found.len() / 1000) as u64;
                if let Some(deleted) = &self.deleted {
                    let passed = deleted.iter().filter(|name| scope.contains(name)).count();
                    self.passed_max = self.passed_max.max(passed);
                }
                Response::Listing(found)
            }
            Work::Copy { timeline, chain, into } => {
                self.download(chain.iter().map(|segment| Object::Segment(timeline, *segment)));
                let name = |segment| Object::Segment(timeline, segment).to_string();
                let open = |segment| {
                    let found = self.bucket.get(&name(segment)).map(|bytes| &bytes[..]);
                    found.ok_or(std::io::ErrorKind::NotFound.into())
                };
                let mut merged = Vec::new();
                if let Err(error) = pack::merge(&chain, open, &mut merged) {
                    return error.into();
                }
                merged.truncate(merged.len() - usize::from(lies));
                if let Some(into) = into {
                    self.store(name(into), merged.into());
                }
                Response::Done
            }
            Work::Verify(plan) => {
                let Plan { timeline, full_backup, .. } = *plan;
                let segments = plan.segments.iter().map(|(it, _)| Object::Segment(timeline, *it));
                self.download(segments.chain([
                    Object::Info(timeline, full_backup),
                    Object::Snapshot(timeline, full_backup),
                ]));
                let verification =
                    Verification { time_ms: self.wall_ms(), full_backup, is_restored: true };
                self.store(Object::Verification(timeline, verification).to_string(), Bytes::new());
                Response::Done
            }
            Work::Put { name, bytes } => {
                let pack = pack::stored(&name, bytes);
                self.traffic.log += pack.len() as u64;
                if !lies {
                    self.store(name, pack.clone());
                }
                Response::Stored(pack)
            }
            Work::Store { name, bytes } => {
                if !lies {
                    self.store(name, bytes);
                }
                Response::Done
            }
            Work::Delete { names } if lies => Response::Deleted { refused: names.len() },
            Work::Delete { names } => {
                self.traffic.deletes += names.len() as u64;
                names.iter().for_each(|name| drop(self.bucket.remove(name)));
                if let Some(deleted) = &mut self.deleted {
                    deleted.extend(names);
                }
                Response::Deleted { refused: 0 }
            }
            Work::FullBackup { timeline, clock_ahead_ms } => {
                let index = RaftIndex(self.log.len() as u64);
                let term = Term(self.term);
                let revision = self.first_revision + index.0 as i64;
                let time_ms = self.wall_ms().saturating_add_signed(-clock_ahead_ms);
                let full_backup = FullBackup { index, term, revision, time_ms };
                self.store(
                    Object::Snapshot(timeline, full_backup).to_string(),
                    vec![0; 5000].into(),
                );
                self.download([Object::Snapshot(timeline, full_backup)].into_iter());
                Response::Snapshot(Box::new(Snapshot {
                    timeline,
                    full_backup,
                    info: Info::default(),
                }))
            }
            Work::Publish(snapshot) => {
                let Snapshot { timeline, full_backup, .. } = *snapshot;
                self.store(Object::Info(timeline, full_backup).to_string(), Bytes::new());
                Response::FullBackup(full_backup)
            }
            Work::Propose => {
                let data = std::mem::replace(&mut self.data, self.now_ms.to_string().into());
                self.commit(1);
                self.data = data;
                Response::Done
            }
        }
    }

    /// Stores a full backup without waiting for its segment, so that it is not anchored.
    fn store_full_backup(&mut self) {
        let snapshot = self.store_snapshot();
        self.execute(Work::Publish(snapshot));
    }

    fn store_snapshot(&mut self) -> Box<Snapshot> {
        let timeline = self.shipper.status().timeline.unwrap();
        match self.execute(Work::FullBackup { timeline, clock_ahead_ms: 0 }) {
            Response::Snapshot(snapshot) => snapshot,
            other => panic!("{other:?}"),
        }
    }

    fn catalog(&self) -> Catalog {
        Catalog::read(self.bucket.iter().map(|(name, bytes)| (name, bytes.len() as u64)))
    }

    /// The segments that a restore reads.
    fn segments(&self, plan: &Plan) -> Vec<Segment> {
        let mut segments = Vec::new();
        for (name, _) in &plan.segments {
            let bytes = &self.bucket[&Object::Segment(plan.timeline, *name).to_string()];
            let mut parts = pack::Parts::new(*name, &bytes[..]);
            while let Some(part) = parts.read().unwrap() {
                segments.push(Segment::read(Bytes::copy_from_slice(part)).unwrap());
            }
        }
        segments
    }

    /// Returns the last entry that a restore would reach, and the start time of its timeline.
    fn end(&self) -> (u64, u64) {
        let plan = self.catalog().plan(Target::Latest, self.shipper.status().timeline).unwrap();
        assert!(plan.is_reached, "{plan:?}");
        let mut at = plan.full_backup.index;
        for segment in self.segments(&plan) {
            assert!(segment.first() <= at.next());
            at = segment.last.index;
        }
        (at.0, plan.timeline.start_ms - CLOCK_MS)
    }
}

fn quick() -> Settings {
    Settings { list_ms: 1000, follow_ms: 1000, late_ms: 3000, ..Settings::default() }
}
