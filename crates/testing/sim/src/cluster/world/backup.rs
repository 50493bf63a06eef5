//! Continuous backup in a simulated cluster: every member runs a shipper, and all share a bucket
//! that fails. `backup/claims.rs`, `backup/reads.rs` and `backup/promises.rs` check the shippers
//! throughout the run, and `restore.rs` checks at the end what can be restored.
//!
//! The backup has its own random generator, so runs without a backup do not depend on it.

mod claims;
mod clones;
mod faults;
mod forks;
mod handovers;
mod installations;
mod promises;
mod reads;
mod refusals;
mod rollbacks;
mod series;
mod snapshots;
mod synthetic;
mod twin;

use std::collections::{BTreeMap, BTreeSet};

use ::backup::{
    info::Info,
    names::{FullBackup, Object, Timeline},
    shipper::{
        Event as ShipperEvent, LogState, Response, Settings, Shipper, Snapshot, Status, Work,
    },
    succession::Addresses,
};
use api::{
    etcdserverpb::alarm_request::AlarmAction,
    ids::{MemberId, RaftIndex},
};
use backend::schema;
use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use vfs::Fs;

use self::{claims::Claims, promises::Promises, reads::Reads, twin::Twin};
use super::{Event, Task, World, member_of, operator::alarm};
use crate::{
    cluster::{
        CLUSTER,
        bucket::{Bucket, Denied, FaultRates, LATE_US},
        disk::snapshot_with_v2,
        member::{Live, view, wal_dir},
    },
    verdict::RunError,
};

pub(in crate::cluster) use self::faults::Incident;

/// The wall-clock time at the start of a run, in Unix milliseconds.
pub(super) const EPOCH_MS: u64 = 1_700_000_000_000;
/// How often a shipper is given the state of the Raft log.
const SHIP_US: u64 = 100_000;
/// One seed in this many has a backup, because it slows the run down.
const SEEDS: u64 = 7;

pub(super) struct Backup {
    pub(super) rng: StdRng,
    /// Seeds the trials that follow a run.
    trial_seed: u64,
    pub(super) fault_rates: FaultRates,
    pub(super) bucket: Bucket,
    pub(super) settings: Settings,
    pub(super) shippers: BTreeMap<u64, Shipper>,
    claims: BTreeMap<u64, Claims>,
    reads: Reads,
    /// The entries that were in flight at a member while its clock was wrong.
    misdated: BTreeSet<u64>,
    /// The member whose clock is currently wrong, with its offset.
    wrong_clock: Option<(u64, i64)>,
    /// Whether the bucket reports its time, which a directory does not.
    has_clock: bool,
    /// The timeline that each member has recorded in its data directory.
    recorded: BTreeMap<u64, Timeline>,
    /// The index and the timeline of the last snapshot that each member has received.
    offered: BTreeMap<u64, (RaftIndex, Option<Timeline>)>,
    twin: Option<Twin>,
    promises: Promises,
}

pub(in crate::cluster) enum BucketRequest {
    Plain(Work),
    /// The upload of the snapshot of a full backup.
    FullBackup(Timeline, FullBackup, Bytes),
}

fn snapshot(timeline: Timeline, full_backup: FullBackup) -> Box<Snapshot> {
    Box::new(Snapshot { timeline, full_backup, info: Info::default() })
}

impl Backup {
    fn trial_rng(&self) -> StdRng {
        StdRng::seed_from_u64(self.trial_seed)
    }

    /// Draws the backup of a seed, if it has one.
    pub(super) fn draw(seed: u64) -> Option<Backup> {
        if seed % SEEDS != 1 {
            return None;
        }
        let mut rng = StdRng::seed_from_u64(seed ^ 0xbac0_bac0);
        let defaults = Settings::default();
        let settings = Settings {
            cut_ms: [100, 500][rng.random_range(0..2)],
            segment_bytes: [500, 4 << 20][rng.random_range(0..2)],
            list_ms: 1_000,
            follow_ms: 2_000,
            late_ms: LATE_US / 1000 + 500,
            audit_ms: 5_000,
            lag_max_ms: 3_000,
            request_ms: 4_000,
            full_backup_limit_ms: 8_000,
            pause_ms: (100, 2_000),
            full_backup_every_ms: [5_000, 3_600_000][rng.random_range(0..2)],
            full_backup_after_bytes: [5_000, 1 << 20][rng.random_range(0..2)],
            log_bytes_max: if rng.random_bool(0.1) { 10 << 10 } else { u64::MAX },
            merge: ::backup::merge::Policy {
                count: rng.random_range(1..8),
                full_bytes: [3_000, 1 << 20][rng.random_range(0..2)],
                span_ms: [3_000, 60_000][rng.random_range(0..2)],
            },
            verify_every_ms: [0, 7_000][rng.random_range(0..2)],
            keep: ::backup::retention::Keep {
                moments_ms: [10_000, 3_600_000][rng.random_range(0..2)],
                days: rng.random_range(0..2),
            },
            ..defaults
        };
        let fault_rates = FaultRates::draw(&mut rng);
        let mut bucket = Bucket::default();
        let mut promises = Promises::default();
        if rng.random_bool(0.4) {
            let mut earlier_life = Twin::draw(&settings, &mut rng);
            earlier_life.run_earlier_life(&mut bucket, &mut rng);
            promises.note_rival(&earlier_life);
        }
        Some(Backup {
            twin: rng.random_bool(0.25).then(|| Twin::draw(&settings, &mut rng)),
            has_clock: rng.random_bool(0.6),
            rng,
            trial_seed: seed ^ 0x7a1a_7a1a,
            fault_rates,
            bucket,
            settings,
            shippers: BTreeMap::new(),
            claims: BTreeMap::new(),
            reads: Reads::default(),
            misdated: BTreeSet::new(),
            wrong_clock: None,
            recorded: BTreeMap::new(),
            offered: BTreeMap::new(),
            promises,
        })
    }
}

impl World {
    pub(super) fn begin_shipping(&mut self, member: u64) {
        let life = self.slots[&member].life;
        let Some(backup) = &mut self.backup else { return };
        let recorded = backup.recorded.get(&member).copied();
        let shipper =
            Shipper::new(backup.settings.clone(), CLUSTER).with_past(recorded, Vec::new());
        backup.claims.insert(member, Claims::new(life));
        backup.offered.remove(&member);
        backup.promises.known.insert(member, recorded);
        let hold = shipper.hold();
        backup.shippers.insert(member, shipper);
        if let Some(live) = &mut self.slot(member).live {
            live.workers.wal.hold_from(hold);
        }
        self.schedule(SHIP_US, member, Task::Ship);
    }

    /// Ticks a member's shipper, and checks its status.
    pub(super) fn ship(&mut self, member: u64) -> Result<(), RunError> {
        self.schedule(SHIP_US, member, Task::Ship);
        let time_ms = self.wall_ms(member);
        let now_ms = self.clock(member);
        let Some(live) = &self.slots[&member].live else { return Ok(()) };
        let state = live.log_state(time_ms);
        let advertised = member_of(member, false).peer_urls;
        let addresses =
            Addresses::of_member(MemberId(member), &advertised, &live.shared().membership());

        if let Some(backup) = &mut self.backup {
            let is_over_limit = state.log_bytes > backup.settings.log_bytes_max;
            backup.reads.note_tick(member, &state, is_over_limit, live.workers.env.disk.replaced);
            if state.leads {
                backup.promises.note_voters(&addresses.voters, &backup.bucket);
            }
            if time_ms != EPOCH_MS + self.now_us / 1000 {
                backup.misdated.extend(state.applied.0..=state.last.0 + 1);
            }
        }

        // The hash of a corrupt backend would be wrong.
        if !self.slots[&member].is_corrupt
            && self.backup.as_mut().is_some_and(|backup| backup.rng.random_bool(0.02))
            && let Ok(hash) = live.shared().store.hash_kv(0)
        {
            // A real member continues to apply entries while it computes the hash.
            let index = RaftIndex(state.applied.0 + u64::from(hash.hash % 8));
            self.notify_shipper(member, ShipperEvent::Hash { index, hash })?;
        }
        self.notify_shipper(member, ShipperEvent::Addresses(addresses))?;
        self.notify_shipper(member, ShipperEvent::Log(state))?;
        self.confirm_idle(member, &state)?;
        let Some(backup) = &mut self.backup else { return Ok(()) };
        let status = backup.shippers[&member].status();
        if let Some(timeline) = status.timeline
            && backup.recorded.insert(member, timeline) != Some(timeline)
        {
            backup.promises.known.insert(member, Some(timeline));
        }
        backup.check_status(member, &status, state.committed, now_ms)
    }

    /// Passes an event to a shipper, and executes the requests that result.
    pub(super) fn notify_shipper(
        &mut self,
        member: u64,
        event: ShipperEvent,
    ) -> Result<(), RunError> {
        let now_ms = self.clock(member);
        let life = self.slots[&member].life;
        let Some(backup) = &mut self.backup else { return Ok(()) };
        let Some(shipper) = backup.shippers.get_mut(&member) else { return Ok(()) };
        let claims = backup.claims.entry(member).or_default();
        if let ShipperEvent::Done { number, response: Response::Listing(_) } = &event {
            claims.listing_received(*number, now_ms, &backup.bucket);
        }

        let mut requests = Vec::new();
        if backup.has_clock && matches!(event, ShipperEvent::Done { .. }) {
            shipper.handle(
                ShipperEvent::StorageTime(EPOCH_MS + self.now_us / 1000),
                now_ms,
                &mut requests,
            );
        }
        shipper.handle(event, now_ms, &mut requests);
        let hold = shipper.hold();
        for request in &requests {
            claims.note_request(request);
            backup.promises.note_work(member, &request.work);
        }

        let Some(live) = &mut self.slot(member).live else { return Ok(()) };
        live.workers.wal.hold_from(hold);
        for request in requests {
            let number = request.number;
            match request.work {
                Work::Read { from, to, bytes_max } => {
                    let response = self.read_log(member, (from, to), bytes_max)?;
                    let response = Box::new(response);
                    self.schedule(1_000, member, Task::Shipped { number, response });
                }
                Work::FullBackup { timeline, clock_ahead_ms } => {
                    let time_ms = self.wall_ms(member).saturating_add_signed(-clock_ahead_ms);
                    let mut made = None;
                    let now_ms = self.clock(member);
                    self.attempt(member, |live| {
                        made = Some(live.full_backup(time_ms, now_ms)?);
                        Ok(())
                    })?;
                    let Some((full_backup, bytes)) = made else { return Ok(()) };
                    if let Some(backup) = &mut self.backup {
                        backup.promises.taken_us.insert((timeline, full_backup), self.now_us);
                    }
                    self.send_to_bucket(
                        member,
                        life,
                        number,
                        BucketRequest::FullBackup(timeline, full_backup, bytes),
                    );
                }
                Work::Propose => {
                    self.count("entries that are proposed for a new timeline");
                    self.propose_as_root(member, alarm(AlarmAction::Get, 0))?;
                }
                work => {
                    if let (Work::Delete { names }, Some(backup)) = (&work, &self.backup) {
                        backup.check_deletion(names, self.now_us)?;
                    }
                    self.send_to_bucket(member, life, number, BucketRequest::Plain(work));
                }
            }
        }
        Ok(())
    }

    fn send_to_bucket(&mut self, member: u64, life: u64, number: u64, request: BucketRequest) {
        let faulty = self.faulty;
        let Some(backup) = &mut self.backup else { return };
        let delay = backup.fault_rates.delay_us(&mut backup.rng, faulty);
        self.after(delay, Event::Bucket { member, life, number, request: Box::new(request) });
    }

    /// Handles a request that has reached the bucket, even if its member has stopped since.
    pub(super) fn bucket(&mut self, member: u64, life: u64, number: u64, request: BucketRequest) {
        let now_us = self.now_us;
        let faulty = self.faulty;
        let Some(Backup { rng, fault_rates, bucket, claims, .. }) = &mut self.backup else {
            return;
        };
        claims.entry(member).or_default().note_served(life, number, bucket);

        let may_read = !faulty || bucket.denied != Some(Denied::Reads);
        let mut ask = |work| bucket.respond(work, fault_rates, now_us, faulty, rng);
        let response = match request {
            BucketRequest::Plain(work) => ask(work),
            BucketRequest::FullBackup(timeline, full_backup, bytes) => {
                let name = Object::Snapshot(timeline, full_backup).to_string();
                match ask(Work::Store { name, bytes }) {
                    Some(Response::Done) if !may_read => {
                        Some(Response::Failed("access denied".to_owned()))
                    }
                    Some(Response::Done) => {
                        Some(Response::Snapshot(snapshot(timeline, full_backup)))
                    }
                    other => other,
                }
            }
        };
        let delay = fault_rates.delay_us(rng, faulty);
        if let Some(response) = response {
            let task = Task::Shipped { number, response: Box::new(response) };
            self.after(delay, Event::Task { member, life, task });
        }
    }

    /// Returns the status of the leader's shipper.
    pub(super) fn backup_status(&self) -> Option<Status> {
        let backup = self.backup.as_ref()?;
        Some(backup.shippers.get(&self.leader()?)?.status())
    }
}

impl Live {
    fn log_state(&self, time_ms: u64) -> LogState {
        let status = self.consensus.node().status();
        let positions = status.positions;
        let env = &self.workers.env;
        let knows_all = env.shared.lessor.lock().primary_term() == Some(status.term);
        let names = env.disk.fs.list(&wal_dir()).unwrap_or_default();
        let mut segments: Vec<&String> =
            names.iter().filter(|name| name.ends_with(".wal")).collect();
        segments.sort_unstable();
        let first = segments.first().and_then(|name| name.split(['-', '.']).nth(1));
        let first = first.and_then(|digits| u64::from_str_radix(digits, 16).ok());
        let applied = self.applied();
        LogState {
            time_ms,
            term: status.term,
            leads: self.leads() && knows_all,
            last: positions.last,
            committed: positions.committed,
            readable: applied.min(env.durable.0),
            first: RaftIndex(first.unwrap_or(0)),
            applied,
            revision: env.shared.store.revision(),
            log_bytes: segments.len() as u64 * env.identity.tuning.wal.segment_bytes,
            backend_bytes: 0,
        }
    }

    fn full_backup(&mut self, time_ms: u64, now_ms: u64) -> Result<(FullBackup, Bytes), RunError> {
        self.flush_store(now_ms)?;
        let backend = self.workers.env.backend.clone();
        let view = view(&*backend);
        let at = schema::read_consistent(&*view).expect("written by this member");
        let (index, term) = at.unwrap_or_default();
        let revision = self.workers.env.shared.store.revision();
        Ok((FullBackup { index, term, revision, time_ms }, snapshot_with_v2(&*view)?))
    }
}
