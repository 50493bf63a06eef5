//! Shippers against a bucket in memory. The simulator has whole clusters, and a bucket that fails in every
//! way.

mod shipping;
mod upkeep;

use std::collections::BTreeMap;

use api::{ids::Term, raftpb::Entry};
use bytes::Bytes;

use super::*;
use crate::{
    merge::Policy,
    names::{Base, Object, Proof},
    pack,
    plan::{Plan, Target},
    segment::{Frame, Segment},
};

const CLUSTER: ClusterId = ClusterId(7);
/// The wall clock is ahead of the monotonic one by this.
const CLOCK_MS: u64 = 1_766_500_000_000;

/// A member with its log and a bucket. Everything is answered at once, unless it is held back.
struct Bench {
    shipper: Shipper,
    log: Vec<Entry>,
    first: u64,
    term: u64,
    leads: bool,
    bucket: BTreeMap<String, Bytes>,
    now_ms: u64,
    /// What the bucket does not do.
    refuses: fn(&Work) -> bool,
    /// What it says to have done.
    lies: fn(&Work) -> bool,
    /// What was asked for, a letter each.
    asked: String,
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
            now_ms: 1000,
            refuses: |_| false,
            lies: |_| false,
            asked: String::new(),
        }
    }

    /// Another member with the same log and bucket.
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
        let (first, term) = (RaftIndex(self.log.len() as u64 + 1), Term(self.term));
        let (last, time_ms) = (RaftIndex(first.0 + count as u64 - 1), CLOCK_MS + self.now_ms);
        self.tell(Event::Appended(vec![crate::appends::Append { first, last, term, time_ms }]));
        for _ in 0..count {
            let index = self.log.len() as u64 + 1;
            let data = Bytes::from(vec![b'x'; 100]);
            self.log.push(Entry { index, term: self.term, r#type: 0, data });
        }
    }

    fn state(&self) -> LogState {
        let last = RaftIndex(self.log.len() as u64);
        LogState {
            time_ms: CLOCK_MS + self.now_ms,
            term: Term(self.term),
            leads: self.leads,
            last,
            committed: last,
            readable: last,
            first: RaftIndex(self.first),
            applied: last,
            revision: last.0 as i64,
            log_bytes: 0,
        }
    }

    fn run(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        while self.now_ms < end {
            self.now_ms += 100;
            let state = self.state();
            self.tell(Event::Log(state));
        }
    }

    fn tell(&mut self, event: Event) {
        let mut requests = Vec::new();
        self.shipper.handle(event, self.now_ms, &mut requests);
        while let Some(request) = requests.pop() {
            let answer = self.answer(request.work);
            let done = Event::Done { number: request.number, answer };
            self.shipper.handle(done, self.now_ms, &mut requests);
        }
    }

    fn answer(&mut self, work: Work) -> Answer {
        self.asked.push(match &work {
            Work::Read { .. } => 'r',
            Work::List { .. } => 'l',
            Work::Copy { .. } => 'c',
            Work::Verify(_) => 'v',
            Work::Put { .. } => 'p',
            Work::Delete { .. } => 'd',
            Work::Base { .. } => 'b',
        });
        if (self.refuses)(&work) {
            return Answer::Failed("not today".to_owned());
        }
        let lies = (self.lies)(&work);
        match work {
            Work::Read { from, to, bytes_max } => {
                let mut bytes = 0;
                let wanted = |entry: &&Entry| (from.0..=to.0).contains(&entry.index);
                let entries = self.log.iter().skip(self.first as usize - 1).filter(wanted);
                let enough = |entry: &&Entry| {
                    let more = bytes < bytes_max;
                    bytes += entry.data.len();
                    more
                };
                let entries: Vec<Entry> = entries.take_while(enough).cloned().collect();
                let has_first = entries.first().is_some_and(|entry| entry.index == from.0);
                if has_first { Answer::Entries(entries) } else { Answer::Gone }
            }
            Work::List { after } => {
                let found = self.bucket.range(after..);
                Answer::Listing(found.map(|(name, b)| (name.clone(), b.len() as u64)).collect())
            }
            Work::Copy { history, chain, into } => {
                let name = |segment| Object::Segment(history, segment).to_string();
                let open = |segment| {
                    let found = self.bucket.get(&name(segment)).map(|bytes| &bytes[..]);
                    found.ok_or(std::io::ErrorKind::NotFound.into())
                };
                let mut merged = Vec::new();
                if let Err(error) = pack::merge(&chain, open, &mut merged) {
                    return error.into();
                }
                merged.truncate(merged.len() - usize::from(lies));
                self.bucket.extend(into.map(|into| (name(into), merged.into())));
                Answer::Done
            }
            Work::Verify(plan) => {
                let proof =
                    Proof { time_ms: CLOCK_MS + self.now_ms, base: plan.base, is_restored: true };
                self.bucket.insert(Object::Proof(plan.history, proof).to_string(), Bytes::new());
                Answer::Done
            }
            Work::Put { name, bytes } => {
                if !lies {
                    self.bucket.insert(name.clone(), pack::stored(&name, bytes));
                }
                Answer::Done
            }
            Work::Delete { names } if lies => Answer::Deleted { refused: names.len() },
            Work::Delete { names } => {
                names.iter().for_each(|name| drop(self.bucket.remove(name)));
                Answer::Deleted { refused: 0 }
            }
            Work::Base { history } => {
                let index = RaftIndex(self.log.len() as u64);
                let (term, revision) = (Term(self.term), index.0 as i64);
                let base = Base { index, term, revision, time_ms: CLOCK_MS + self.now_ms };
                let image = Bytes::from(vec![0; 5000]);
                self.bucket.insert(Object::Image(history, base).to_string(), image);
                self.bucket.insert(Object::Info(history, base).to_string(), Bytes::new());
                Answer::Base(base)
            }
        }
    }

    fn catalog(&self) -> Catalog {
        Catalog::read(self.bucket.iter().map(|(name, bytes)| (name, bytes.len() as u64)))
    }

    /// The segments that a restore reads.
    fn segments(&self, plan: &Plan) -> Vec<Segment> {
        let mut segments = Vec::new();
        for (name, _) in &plan.segments {
            let bytes = &self.bucket[&Object::Segment(plan.history, *name).to_string()];
            let mut parts = pack::Parts::new(*name, &bytes[..]);
            while let Some(part) = parts.read().unwrap() {
                segments.push(Segment::read(Bytes::copy_from_slice(part)).unwrap());
            }
        }
        segments
    }

    /// The last entry that a restore would have, and the history.
    fn end(&self) -> (u64, u64) {
        let plan = self.catalog().plan(Target::Latest, None).unwrap();
        assert!(plan.is_reached, "{plan:?}");
        let mut at = plan.base.index;
        for segment in self.segments(&plan) {
            assert!(segment.first() <= at.next());
            at = segment.last().index;
        }
        (at.0, plan.history.start_ms - CLOCK_MS)
    }
}

fn quick() -> Settings {
    Settings { list_ms: 1000, follow_ms: 1000, late_ms: 3000, ..Settings::default() }
}
