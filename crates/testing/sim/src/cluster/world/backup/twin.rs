//! Another cluster with the same ID and the same backup URL. It runs the real shipper on a synthetic Raft log.
//!
//! It is either the cluster's earlier life, so that the simulated cluster is one that has restarted empty, or a
//! twin that starts during the run.

use ::backup::{
    names::{FullBackup, Object, Timeline},
    shipper::{Event as ShipperEvent, LogState, Response, Settings, Shipper, Work},
};
use api::{
    ids::{RaftIndex, Term},
    raftpb::Entry,
};
use bytes::Bytes;
use rand::{Rng, rngs::StdRng};

use super::{EPOCH_MS, Event, Incident, World};
use crate::{
    cluster::{CLUSTER, bucket::Bucket},
    verdict::{Check, Failure, fail},
};

const TURN_US: u64 = 200_000;
/// How far the twin's clock is behind.
const BEHIND_MS: u64 = 600_000;

/// The only member of the other cluster.
pub(in crate::cluster) struct Twin {
    shipper: Shipper,
    pub(super) start_us: u64,
    term: Term,
    last: u64,
    /// The timelines that it has started.
    pub(super) timelines: Vec<Timeline>,
}

impl Twin {
    pub(super) fn draw(settings: &Settings, rng: &mut StdRng) -> Twin {
        Twin {
            shipper: Shipper::new(settings.clone(), CLUSTER),
            start_us: rng.random_range(0..10_000_000),
            term: Term(rng.random_range(1..5)),
            last: [1, 20, 5000][rng.random_range(0..3)],
            timelines: Vec::new(),
        }
    }

    /// Runs for a few seconds, ten days before the simulated cluster starts.
    pub(super) fn run_earlier_life(&mut self, bucket: &mut Bucket, rng: &mut StdRng) {
        for turn in 1..rng.random_range(3..30) {
            let now_ms = turn * TURN_US / 1000;
            self.act(bucket, EPOCH_MS - 10 * 86_400_000 + now_ms, now_ms);
        }
    }

    /// Commits an entry, and executes the shipper's requests. Returns the names of the deleted
    /// objects.
    fn act(&mut self, bucket: &mut Bucket, time_ms: u64, now_ms: u64) -> Vec<String> {
        self.last += 1;
        let (term, last, revision) = (self.term, RaftIndex(self.last), self.last as i64);
        let state = LogState {
            time_ms,
            term,
            leads: true,
            last,
            committed: last,
            readable: last,
            applied: last,
            revision,
            ..LogState::default()
        };
        let (mut requests, mut deleted) = (Vec::new(), Vec::new());
        self.shipper.handle(ShipperEvent::Log(state), now_ms, &mut requests);
        while let Some(request) = requests.pop() {
            if let Work::Delete { names } = &request.work {
                deleted.extend_from_slice(names);
            }
            let response = match request.work {
                Work::Read { from, to, .. } => {
                    // A twin must not have the same Raft log as an earlier life.
                    let data = Bytes::from(self.start_us.to_string());
                    let entry =
                        |index| Entry { index, term: term.0, r#type: 0, data: data.clone() };
                    Response::Entries((from.0..=to.0).map(entry).collect())
                }
                Work::FullBackup { timeline: history, .. } => {
                    let base = FullBackup { index: last, term, revision, time_ms };
                    bucket.put(Object::Snapshot(history, base).to_string(), "twin".into());
                    bucket.put(Object::Info(history, base).to_string(), Bytes::new());
                    Response::FullBackup(base)
                }
                work => bucket.perform(work, now_ms * 1000, &mut |bucket, name, bytes| {
                    bucket.put(name, bytes);
                }),
            };
            let done = ShipperEvent::Done { number: request.number, response };
            self.shipper.handle(done, now_ms, &mut requests);
        }
        let timeline = self.shipper.status().timeline;
        self.timelines.extend(timeline.filter(|it| self.timelines.last() != Some(it)));
        deleted
    }
}

impl World {
    pub(super) fn twin_acts(&mut self) -> Result<(), Failure> {
        let now_ms = self.now_us / 1000;
        let Some(backup) = &mut self.backup else { return Ok(()) };
        let Some(twin) = &mut backup.twin else { return Ok(()) };
        let is_first_turn = self.now_us < twin.start_us + TURN_US;
        let deleted = twin.act(&mut backup.bucket, EPOCH_MS - BEHIND_MS + now_ms, now_ms);
        backup.promises.rivals.extend(&twin.timelines);
        let is_own = |name: &String| twin.timelines.iter().any(|it| name.starts_with(&it.prefix()));
        if let Some(name) =
            deleted.iter().find(|name| !is_own(name) && !backup.bucket.resembles_earlier_release())
        {
            return fail(Check::LastCopy, format!("a twin cluster deletes {name}"));
        }
        if is_first_turn {
            self.count("twin clusters");
        }
        self.after(TURN_US, Event::Backup(Incident::Twin));
        Ok(())
    }
}
