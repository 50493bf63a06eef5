//! Another cluster with the same ID and the same backup URL. It runs the real shipper on a
//! synthetic Raft log.
//!
//! It is either the cluster's earlier life, so that the simulated cluster is one that has restarted
//! empty, or a twin that starts during the run. After the run, it also stands for a restored
//! cluster, which has another ID, and for a cloned volume.

use ::backup::{
    catalog::Catalog,
    names::{FullBackup, Idle, Object, Timeline},
    shipper::{Event as ShipperEvent, LogState, Response, Scope, Settings, Shipper, Work},
    succession::Installation,
};
use api::{
    ids::{ClusterId, RaftIndex, Term},
    raftpb::Entry,
};
use bytes::Bytes;
use rand::{RngExt, rngs::StdRng};

use super::{
    Backup, EPOCH_MS, Event, Incident, World,
    installations::{end_ms, survey},
    member_of,
};
use crate::{
    cluster::{CLUSTER, bucket::Bucket},
    tally::ran,
    verdict::{Check, RunError, fail},
};

pub(super) const TURN_US: u64 = 200_000;
/// How far the twin's clock is behind.
const BEHIND_MS: u64 = 600_000;

/// The only member of the other cluster.
pub(in crate::cluster) struct Twin {
    pub(super) shipper: Shipper,
    /// The entry that its WAL begins with, if it shares that with the simulated cluster.
    shared: Entry,
    pub(super) start_us: u64,
    term: Term,
    /// Its last entry.
    pub(super) last: u64,
    /// Its revision minus that index. Each of its own entries is a write.
    revision_offset: i64,
    /// The number of entries that it has committed while it ran.
    pub(super) turns: u64,
    /// The timelines that it has started.
    pub(super) timelines: Vec<Timeline>,
    /// Whether it has received a listing that lacked a lost key marker of those timelines.
    pub(super) has_missed_key_marker: bool,
}

impl Twin {
    pub(super) fn draw(settings: &Settings, rng: &mut StdRng) -> Twin {
        // It has the addresses of the first members, so that only its Raft log tells it apart.
        let addresses = Installation::at((1..=3).flat_map(|id| member_of(id, false).peer_urls));
        let mut shipper = Shipper::new(settings.clone(), CLUSTER);
        shipper.handle(ShipperEvent::Addresses(addresses.into()), 0, &mut Vec::new());
        Twin {
            shipper,
            shared: Entry::default(),
            start_us: rng.random_range(0..10_000_000),
            term: Term(rng.random_range(1..5)),
            last: [1, 20, 5000][rng.random_range(0..3)],
            revision_offset: 0,
            turns: 0,
            timelines: Vec::new(),
            has_missed_key_marker: false,
        }
    }

    pub(super) fn restored(settings: Settings, cluster: ClusterId) -> Twin {
        let shipper = Shipper::new(settings, cluster);
        Twin::after(Entry { index: 1, term: 1, ..Entry::default() }, 1, shipper)
    }

    /// Returns a cluster whose Raft log continues an entry and its revision, in the next term.
    pub(super) fn after(shared: Entry, revision: i64, shipper: Shipper) -> Twin {
        let term = Term(shared.term + 1);
        Twin {
            shipper,
            start_us: 0,
            term,
            last: shared.index,
            revision_offset: revision - shared.index as i64,
            shared,
            turns: 0,
            timelines: Vec::new(),
            has_missed_key_marker: false,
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
    pub(super) fn act(&mut self, bucket: &mut Bucket, time_ms: u64, now_ms: u64) -> Vec<String> {
        self.last += 1;
        self.turns += 1;
        let term = self.term;
        let last = RaftIndex(self.last);
        let revision = self.last as i64 + self.revision_offset;
        let state = LogState {
            time_ms,
            term,
            leads: true,
            last,
            committed: last,
            readable: last,
            first: RaftIndex(self.shared.index),
            applied: last,
            revision,
            ..LogState::default()
        };
        let mut requests = Vec::new();
        let mut deleted = Vec::new();
        self.shipper.handle(ShipperEvent::Log(state), now_ms, &mut requests);
        while let Some(request) = requests.pop() {
            if let Work::Delete { names } = &request.work {
                deleted.extend_from_slice(names);
            }
            if let Work::List { scope } = &request.work {
                self.note_listing(bucket, scope);
            }

            let response = match request.work {
                // The next turn commits an entry anyway.
                Work::Propose => continue,
                Work::Read { from, to, .. } => {
                    // A twin must not have the same Raft log as an earlier life.
                    let data = Bytes::from(self.start_us.to_string());
                    let entry = |index| match index == self.shared.index {
                        true => self.shared.clone(),
                        false => Entry { index, term: term.0, r#type: 0, data: data.clone() },
                    };
                    Response::Entries((from.0..=to.0).map(entry).collect())
                }
                Work::FullBackup { timeline, .. } => {
                    let full_backup = FullBackup { index: last, term, revision, time_ms };
                    bucket.put(Object::Snapshot(timeline, full_backup).to_string(), "twin".into());
                    bucket.put(Object::Info(timeline, full_backup).to_string(), Bytes::new());
                    Response::FullBackup(full_backup)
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

    /// Notes whether a listing of the names after `after` shows the loss of an own key marker.
    fn note_listing(&mut self, bucket: &Bucket, scope: &Scope) {
        let mut missing = bucket.lost_key_markers().filter(|marker| {
            let name = marker.to_string();
            scope.contains(&name) && bucket.get(&name).is_none()
        });
        self.has_missed_key_marker |= missing.any(|it| self.timelines.contains(&it.timeline));
    }
}

/// The circumstances in which a restored cluster starts under the same URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restore {
    AfterStop,
    Drill,
    /// The old cluster uploads something before this turn of the new one.
    WhileRunning(u64),
}

impl Backup {
    /// Starts restored clusters on copies of the listing. Only one that replaces a stopped cluster
    /// may supersede `own`, and none may delete anything yet, however short its retention is.
    pub(in crate::cluster) fn check_successors(&self, own: Timeline) -> Result<(), RunError> {
        use Restore::{AfterStop, Drill, WhileRunning};
        let cluster = ClusterId(!CLUSTER.0);
        let survey = survey(&self.bucket, &Backup::production());
        let before = &survey.catalog;
        let marker = survey.name_successor(own, cluster).filter(|_| before.heads().contains(&own));
        // A deposed leader may have begun a later timeline.
        let Some(marker) = marker.filter(|it| it.timeline == own) else { return Ok(()) };
        let start_ms = end_ms(before) + 1;
        let keep = ::backup::retention::Keep { moments_ms: 0, days: 0 };
        let settings = Settings { keep, audit_ms: 1_000, ..self.settings.clone() };
        for case in [AfterStop, Drill, WhileRunning(1), WhileRunning(10)] {
            let mut bucket = Bucket::default();
            let names = self.bucket.all().map(|(name, _)| name.to_owned());
            for name in names.chain((case != Drill).then(|| marker.to_string())) {
                bucket.put(name, Bytes::new());
            }
            let mut new = Twin::restored(settings.clone(), cluster);
            for turn in 1..25 {
                let now_ms = turn * TURN_US / 1000;
                if case == WhileRunning(turn) {
                    let idle = Idle { index: RaftIndex(1), time_ms: start_ms + now_ms - 1 };
                    bucket.put(Object::Idle(own, idle).to_string(), Bytes::new());
                }
                let deleted = new.act(&mut bucket, start_ms + now_ms, now_ms);
                let mut deleted = deleted.iter().filter_map(|name| Object::parse(name));
                if let Some(object) = deleted.find(|it| it.timeline().cluster != cluster) {
                    return fail(Check::LastCopy, format!("a restore ({case:?}) deletes {object}"));
                }
            }
            ran(Check::LastCopy);
            let heads = Catalog::read(bucket.all()).heads();
            if heads.contains(&own) == (case == AfterStop) {
                let check = if case == AfterStop { Check::BackupLiveness } else { Check::LastCopy };
                return fail(
                    check,
                    format!("a restore ({case:?}) of {own} leaves heads {heads:?}"),
                );
            }
        }
        Ok(())
    }
}

impl World {
    pub(super) fn twin_acts(&mut self) -> Result<(), RunError> {
        let now_ms = self.now_us / 1000;
        let Some(backup) = &mut self.backup else { return Ok(()) };
        let Some(twin) = &mut backup.twin else { return Ok(()) };
        let is_first_turn = self.now_us < twin.start_us + TURN_US;
        let deleted = twin.act(&mut backup.bucket, EPOCH_MS - BEHIND_MS + now_ms, now_ms);
        backup.promises.note_rival(twin);
        deleted.iter().for_each(|_| ran(Check::LastCopy));
        let is_own = |name: &String| twin.timelines.iter().any(|it| name.starts_with(&it.prefix()));
        if let Some(name) = deleted.iter().find(|name| !is_own(name)) {
            return fail(Check::LastCopy, format!("a twin cluster deletes {name}"));
        }
        if is_first_turn {
            self.count("twin clusters");
        }
        self.after(TURN_US, Event::Backup(Incident::Twin));
        Ok(())
    }
}
