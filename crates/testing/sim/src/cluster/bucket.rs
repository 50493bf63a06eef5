//! A bucket that fails: it is slow, hangs, says "done" without having kept anything, loses objects, refuses to
//! delete, and shows new objects late.

use std::{collections::BTreeMap, io};

use backup::{
    names::{self, History, Proof, Segment},
    pack::{self, PackError},
    shipper::{Answer, Work},
};
use bytes::Bytes;
use rand::{Rng, rngs::StdRng};

/// How late a listing may show what was stored.
pub(super) const LATE_US: u64 = 2_000_000;

/// What goes wrong with a bucket, and how often; of 1000 requests, unless it says otherwise.
#[derive(Clone, Debug)]
pub(super) struct Troubles {
    /// Requests that fail, some of them after they were carried out.
    fails: u32,
    /// Requests that are never answered.
    hangs: u32,
    /// Objects that are not kept, whatever the answer says.
    lies: u32,
    /// Objects that are listed late.
    late: u32,
    /// Deletions that are refused.
    locked: u32,
    /// Mean time between losses of an object, in milliseconds.
    pub(super) loses_ms: Option<u64>,
    /// An answer takes up to so many microseconds.
    slowest_us: u64,
}

impl Troubles {
    pub(super) fn draw(rng: &mut StdRng) -> Troubles {
        let sometimes = |rng: &mut StdRng, chance: f64, most: u32| match rng.random_bool(chance) {
            true => rng.random_range(0..most),
            false => 0,
        };
        Troubles {
            fails: sometimes(rng, 0.5, 400),
            hangs: sometimes(rng, 0.3, 100),
            lies: sometimes(rng, 0.4, 200),
            late: sometimes(rng, 0.5, 1000),
            locked: sometimes(rng, 0.3, 1001),
            loses_ms: rng.random_bool(0.3).then(|| rng.random_range(1_000..10_000)),
            slowest_us: [5_000, 100_000, 3_000_000][rng.random_range(0..3)],
        }
    }

    /// Whether something goes wrong this time.
    fn strike(rng: &mut StdRng, often: u32, faulty: bool) -> bool {
        rng.random_range(0..1000) < often && faulty
    }

    /// How long a request takes to the bucket, or an answer from it.
    pub(super) fn delay_us(&self, rng: &mut StdRng, faulty: bool) -> u64 {
        rng.random_range(500..if faulty { self.slowest_us } else { 50_000.min(self.slowest_us) })
    }
}

struct Object {
    bytes: Bytes,
    listed_us: u64,
}

/// The objects.
#[derive(Default)]
pub(super) struct Bucket {
    objects: BTreeMap<String, Object>,
    /// Whether it has lost an object that it once had.
    pub(super) has_lost: bool,
}

impl Bucket {
    pub(super) fn get(&self, name: &str) -> Option<Bytes> {
        self.objects.get(name).map(|object| object.bytes.clone())
    }

    pub(super) fn put(&mut self, name: String, bytes: Bytes) {
        self.objects.insert(name, Object { bytes, listed_us: 0 });
    }

    /// Everything that it has, listed or not.
    pub(super) fn all(&self) -> impl Iterator<Item = (&str, u64)> {
        self.objects.iter().map(|(name, object)| (&name[..], object.bytes.len() as u64))
    }

    /// Loses any object; the name.
    pub(super) fn lose(&mut self, rng: &mut StdRng) -> Option<String> {
        let at = rng.random_range(0..self.objects.len().max(1));
        let name = self.objects.keys().nth(at)?.clone();
        self.objects.remove(&name);
        self.has_lost = true;
        Some(name)
    }

    /// The segments of a chain as one.
    fn merged(&self, history: History, chain: &[Segment]) -> Result<Bytes, PackError> {
        let open = |segment| {
            let found = self.get(&names::Object::Segment(history, segment).to_string());
            found.map(io::Cursor::new).ok_or(io::ErrorKind::NotFound.into())
        };
        let mut merged = Vec::new();
        pack::merge(chain, open, &mut merged).map(|()| merged.into())
    }

    /// Carries out a request; `None` is no answer.
    pub(super) fn answer(
        &mut self,
        work: Work,
        troubles: &Troubles,
        now_us: u64,
        faulty: bool,
        rng: &mut StdRng,
    ) -> Option<Answer> {
        let fails = Troubles::strike(rng, troubles.fails, faulty);
        let hangs = Troubles::strike(rng, troubles.hangs, faulty);
        let failed = || Answer::Failed("the bucket has a bad day".to_owned());
        // The other half is carried out all the same.
        if (fails || hangs) && rng.random_bool(0.5) {
            return fails.then(failed);
        }
        let mut store = |bucket: &mut Bucket, name: String, bytes: Bytes| {
            let late = Troubles::strike(rng, troubles.late, faulty);
            let late_us = if late { rng.random_range(0..LATE_US) } else { 0 };
            if !Troubles::strike(rng, troubles.lies, faulty) {
                // One that is there stays listed.
                let before = bucket.objects.get(&name).map(|object| object.listed_us);
                let listed_us = before.unwrap_or(u64::MAX).min(now_us + late_us);
                bucket.objects.insert(name, Object { bytes, listed_us });
            }
            Answer::Done
        };
        let answer = match work {
            Work::List { after } => {
                let listed = |(_, object): &(&String, &Object)| object.listed_us <= now_us;
                let found = self.objects.range(after..).filter(listed);
                let found = found.map(|(name, object)| (name.clone(), object.bytes.len() as u64));
                Answer::Listing(found.collect())
            }
            Work::Copy { history, chain, into } => match (self.merged(history, &chain), into) {
                (Err(error), _) => error.into(),
                (Ok(_), None) => Answer::Done,
                (Ok(bytes), Some(into)) => {
                    store(self, names::Object::Segment(history, into).to_string(), bytes)
                }
            },
            Work::Verify(plan) => {
                let chain: Vec<_> = plan.segments.iter().map(|(segment, _)| *segment).collect();
                let proof = Proof { time_ms: plan.end_ms(), base: plan.base, is_restored: false };
                let name = names::Object::Proof(plan.history, proof).to_string();
                match self.merged(plan.history, &chain) {
                    Ok(_) => store(self, name, Bytes::new()),
                    Err(error) => Answer::Failed(error.to_string()),
                }
            }
            Work::Put { name, bytes } => store(self, name.clone(), pack::stored(&name, bytes)),
            Work::Delete { names } => {
                let mut refused = 0;
                for name in names {
                    if Troubles::strike(rng, troubles.locked, faulty) {
                        refused += 1;
                    } else {
                        self.objects.remove(&name);
                    }
                }
                Answer::Deleted { refused }
            }
            Work::Read { .. } | Work::Base { .. } => {
                unreachable!("sim: the member itself does that")
            }
        };
        match (fails, hangs) {
            (_, true) => None,
            (true, _) => Some(failed()),
            _ => Some(answer),
        }
    }
}
