//! Faulty object storage. It is slow, stalls, acknowledges objects that it does not keep, corrupts
//! and loses objects, denies requests, and lists new objects late.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use api::ids::RaftIndex;
use backup::{
    lineage::{Fact, Marker},
    names::{self, Segment, Timeline, Verification},
    pack::{self, PackError},
    shipper::{Response, Work},
};
use bytes::Bytes;
use rand::{RngExt, rngs::StdRng};

use crate::tally::{Strike, struck};

/// The longest delay until a listing shows a new object.
pub(super) const LATE_US: u64 = 2_000_000;

/// The fault rates of a bucket, per 1,000 requests unless stated otherwise.
#[derive(Clone, Debug)]
pub(super) struct FaultRates {
    /// Requests that fail, some of them after they have taken effect.
    fails: u32,
    /// Requests that never get a response.
    hangs: u32,
    /// Objects that are acknowledged but not stored.
    lies: u32,
    /// Segments that are corrupted as they are stored.
    corrupts: u32,
    /// Objects that are listed late.
    late: u32,
    /// Deletions that are refused.
    locked: u32,
    /// Mean time between losses of an object, in milliseconds.
    pub(super) loses_ms: Option<u64>,
    /// The longest delay of a request or a response.
    slowest_us: u64,
}

impl FaultRates {
    pub(super) fn draw(rng: &mut StdRng) -> FaultRates {
        let sometimes = |rng: &mut StdRng, chance: f64, most: u32| match rng.random_bool(chance) {
            true => rng.random_range(0..most),
            false => 0,
        };
        FaultRates {
            fails: sometimes(rng, 0.5, 400),
            hangs: sometimes(rng, 0.3, 100),
            lies: sometimes(rng, 0.4, 200),
            late: sometimes(rng, 0.5, 1000),
            locked: sometimes(rng, 0.3, 1001),
            loses_ms: rng.random_bool(0.3).then(|| rng.random_range(1_000..10_000)),
            slowest_us: [5_000, 100_000, 3_000_000][rng.random_range(0..3)],
            corrupts: sometimes(rng, 0.2, 100),
        }
    }

    /// Draws whether a fault with the rate `often` occurs.
    fn occurs(rng: &mut StdRng, often: u32, faulty: bool) -> bool {
        rng.random_range(0..1000) < often && faulty
    }

    pub(super) fn delay_us(&self, rng: &mut StdRng, faulty: bool) -> u64 {
        rng.random_range(500..if faulty { self.slowest_us } else { 50_000.min(self.slowest_us) })
    }
}

/// Requests that fail for a while.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Denied {
    Everything,
    Reads,
    Deletes,
}

struct Object {
    bytes: Bytes,
    listed_us: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    Lost,
    Corrupted,
    /// A member deleted it, and a lost or corrupted object had the same entries.
    Replaced,
}

/// An object that a restore can no longer use because of a fault.
#[derive(Debug)]
pub(super) struct Damage {
    pub(super) name: String,
    pub(super) harm: Harm,
}

/// Returns the timeline of a segment or a full backup, and the first and last entry that it holds.
pub(super) fn entries_of(name: &str) -> Option<(Timeline, RaftIndex, RaftIndex)> {
    match names::Object::parse(name)? {
        names::Object::Segment(timeline, it) => Some((timeline, it.first, it.last)),
        names::Object::Snapshot(timeline, it) | names::Object::Info(timeline, it) => {
            Some((timeline, RaftIndex(0), it.index))
        }
        names::Object::Verification(..) | names::Object::Idle(..) => None,
    }
}

#[derive(Default)]
pub(super) struct Bucket {
    objects: BTreeMap<String, Object>,
    /// Everything that faults have done to stored objects, in order.
    pub(super) damage: Vec<Damage>,
    /// The corrupt segments that still exist.
    corrupt: BTreeSet<String>,
    pub(super) denied: Option<Denied>,
}

impl Bucket {
    pub(super) fn get(&self, name: &str) -> Option<Bytes> {
        self.objects.get(name).map(|object| object.bytes.clone())
    }

    pub(super) fn put(&mut self, name: String, bytes: Bytes) {
        self.objects.insert(name, Object { bytes, listed_us: 0 });
    }

    /// Returns the names and sizes of all objects, even those that are not listed yet.
    pub(super) fn all(&self) -> impl Iterator<Item = (&str, u64)> {
        self.objects.iter().map(|(name, object)| (&name[..], object.bytes.len() as u64))
    }

    pub(super) fn is_intact(&self, name: &str) -> bool {
        !self.corrupt.contains(name)
    }

    /// Removes the corrupt segments, which a restore would skip.
    pub(super) fn drop_corrupt(&mut self) {
        for name in std::mem::take(&mut self.corrupt) {
            self.objects.remove(&name);
        }
    }

    /// Loses a random object. Returns `false` if there is none.
    pub(super) fn lose(&mut self, rng: &mut StdRng) -> bool {
        let at = rng.random_range(0..self.objects.len().max(1));
        let Some(name) = self.objects.keys().nth(at).cloned() else { return false };
        self.objects.remove(&name);
        self.corrupt.remove(&name);
        struck(Strike::LostObject);
        self.damage.push(Damage { name, harm: Harm::Lost });
        true
    }

    /// The names of the objects that were lost or corrupted.
    pub(super) fn damaged(&self) -> impl Iterator<Item = &str> {
        self.damage.iter().filter(|it| it.harm != Harm::Replaced).map(|it| &it.name[..])
    }

    /// The key markers that were lost, even if they have been stored again.
    pub(super) fn lost_key_markers(&self) -> impl Iterator<Item = Marker> {
        self.damaged().filter_map(Marker::parse).filter(|it| matches!(it.fact, Fact::Key(_)))
    }

    /// Whether either object of any full backup was lost.
    pub(super) fn has_lost_full_backup(&self) -> bool {
        let mut lost = self.damaged().filter_map(names::Object::parse);
        lost.any(|it| matches!(it, names::Object::Snapshot(..) | names::Object::Info(..)))
    }

    fn delete(&mut self, name: String) {
        self.corrupt.remove(&name);
        let deleted = self.objects.remove(&name).and_then(|_| entries_of(&name));
        let Some((timeline, first, last)) = deleted else { return };
        let covers = |(of, from, to)| timeline <= of && from <= first && last <= to;
        if self.damaged().filter_map(entries_of).any(covers) {
            self.damage.push(Damage { name, harm: Harm::Replaced });
        }
    }

    fn merged(&self, timeline: Timeline, chain: &[Segment]) -> Result<Bytes, PackError> {
        let open = |segment| {
            let found = self.get(&names::Object::Segment(timeline, segment).to_string());
            found.map(io::Cursor::new).ok_or(io::ErrorKind::NotFound.into())
        };
        let mut merged = Vec::new();
        pack::merge(chain, open, &mut merged).map(|()| merged.into())
    }

    /// Handles a request with faults. Returns `None` if there is no response.
    pub(super) fn respond(
        &mut self,
        work: Work,
        fault_rates: &FaultRates,
        now_us: u64,
        faulty: bool,
        rng: &mut StdRng,
    ) -> Option<Response> {
        let is_denied = self.denied.filter(|_| faulty).is_some_and(|denied| match work {
            Work::Copy { .. } | Work::Verify(_) => denied != Denied::Deletes,
            Work::Delete { .. } => denied != Denied::Reads,
            _ => denied == Denied::Everything,
        });
        if is_denied {
            struck(Strike::DeniedRequest);
            return Some(Response::Failed("access denied".to_owned()));
        }
        let fails = FaultRates::occurs(rng, fault_rates.fails, faulty);
        let hangs = FaultRates::occurs(rng, fault_rates.hangs, faulty);
        let failed = || Response::Failed("internal server error".to_owned());
        // The other half of these requests take effect anyway.
        if (fails || hangs) && rng.random_bool(0.5) {
            struck(if fails { Strike::FailedRequest } else { Strike::HungRequest });
            return fails.then(failed);
        }
        let response = if let Work::Delete { mut names } = work {
            let count = names.len();
            names.retain(|_| !FaultRates::occurs(rng, fault_rates.locked, faulty));
            let refused = count - names.len();
            self.perform(Work::Delete { names }, now_us, &mut |_, _, _| {});
            Response::Deleted { refused }
        } else {
            self.perform(work, now_us, &mut |bucket, name, mut bytes| {
                let late = FaultRates::occurs(rng, fault_rates.late, faulty);
                let listed_us = now_us + if late { rng.random_range(0..LATE_US) } else { 0 };
                let lies = FaultRates::occurs(rng, fault_rates.lies, faulty);
                if bucket.objects.contains_key(&name) {
                    return;
                }
                if lies {
                    return struck(Strike::DroppedUpload);
                }
                if FaultRates::occurs(rng, fault_rates.corrupts, faulty) && name.contains("/log/") {
                    struck(Strike::CorruptObject);
                    bytes.truncate(bytes.len() - 1);
                    bucket.corrupt.insert(name.clone());
                    bucket.damage.push(Damage { name: name.clone(), harm: Harm::Corrupted });
                }
                bucket.objects.insert(name, Object { bytes, listed_us });
            })
        };
        match (fails, hangs) {
            (_, true) => None,
            (true, _) => Some(failed()),
            _ => Some(response),
        }
    }

    /// Handles a request without faults, and stores objects through `store`.
    pub(super) fn perform(
        &mut self,
        work: Work,
        now_us: u64,
        store: &mut dyn FnMut(&mut Bucket, String, Bytes),
    ) -> Response {
        let (name, bytes) = match work {
            Work::List { scope } => {
                let listed = |(name, object): &(&String, &Object)| {
                    scope.contains(name) && object.listed_us <= now_us
                };
                let found = self.objects.iter().filter(listed);
                let found = found.map(|(name, object)| (name.clone(), object.bytes.len() as u64));
                return Response::Listing(found.collect());
            }
            Work::Copy { timeline, chain, into } => match (self.merged(timeline, &chain), into) {
                (Err(error), _) => return error.into(),
                (Ok(_), None) => return Response::Done,
                (Ok(bytes), Some(into)) => {
                    (names::Object::Segment(timeline, into).to_string(), bytes)
                }
            },
            Work::Verify(plan) => {
                let chain: Vec<_> = plan.segments.iter().map(|(segment, _)| *segment).collect();
                if let Err(error) = self.merged(plan.timeline, &chain) {
                    return Response::Failed(error.to_string());
                }
                let verification = Verification {
                    time_ms: plan.end_ms(),
                    full_backup: plan.full_backup,
                    is_restored: false,
                };
                (names::Object::Verification(plan.timeline, verification).to_string(), Bytes::new())
            }
            Work::Store { name, bytes } => (name, bytes),
            Work::Put { name, bytes } => {
                let pack = pack::stored(&name, bytes);
                store(self, name, pack.clone());
                return Response::Stored(pack);
            }
            Work::Publish(snapshot) => {
                let name = names::Object::Info(snapshot.timeline, snapshot.full_backup);
                store(self, name.to_string(), Bytes::new());
                return Response::FullBackup(snapshot.full_backup);
            }
            Work::Delete { names } => {
                names.into_iter().for_each(|name| self.delete(name));
                return Response::Deleted { refused: 0 };
            }
            Work::Read { .. } | Work::FullBackup { .. } | Work::Propose => {
                unreachable!("sim: the member handles this work itself")
            }
        };
        store(self, name, bytes);
        Response::Done
    }
}
