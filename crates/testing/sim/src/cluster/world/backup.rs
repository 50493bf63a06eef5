//! Continuous backup in a simulated cluster: every member runs a shipper, and all share a bucket that fails.
//! `backup/promises.rs` checks the shippers throughout the run, and `restore.rs` checks at the end what can be
//! restored.
//!
//! The backup has its own random generator, so runs without a backup do not depend on it.

mod faults;
mod promises;
mod twin;

use std::collections::BTreeMap;

use ::backup::{
    names::{Base, History, Object},
    shipper::{Answer, Event as Told, LogState, Settings, Shipper, Status, Work},
};
use api::ids::RaftIndex;
use backend::schema;
use bytes::Bytes;
use rand::{Rng, SeedableRng, rngs::StdRng};
use vfs::Fs;
use wal::{Followed, Follower};

pub(in crate::cluster) use self::faults::Incident;
use self::{promises::Promises, twin::Twin};
use super::{Event, Task, World};
use crate::cluster::{
    CLUSTER,
    bucket::{Bucket, Denied, LATE_US, Troubles},
    disk::image_with_v2,
    member::{Died, Live, view, wal_dir},
};

/// The wall clock at the beginning, in unix milliseconds.
pub(super) const EPOCH_MS: u64 = 1_700_000_000_000;
/// How often a shipper hears of the log.
const SHIP_US: u64 = 100_000;
/// One seed of so many has a backup: it costs time.
const SEEDS: u64 = 7;

/// The backup of a run.
pub(super) struct Backup {
    pub(super) rng: StdRng,
    pub(super) troubles: Troubles,
    pub(super) bucket: Bucket,
    pub(super) settings: Settings,
    pub(super) shippers: BTreeMap<u64, Shipper>,
    /// Whether a gap has a reason that is not the bucket's: nobody who led had the entries any more.
    pub(super) may_have_gap: bool,
    /// Whether a member's clock has ever jumped; and the member whose clock is wrong now, with the error.
    pub(super) clock_jumped: bool,
    wrong_clock: Option<(u64, i64)>,
    /// Whether the bucket reports its time, which a directory does not.
    has_clock: bool,
    /// The timeline that each member has recorded in its data directory.
    recorded: BTreeMap<u64, History>,
    twin: Option<Twin>,
    promises: Promises,
}

/// Something on its way to the bucket.
pub(in crate::cluster) enum Errand {
    Plain(Work),
    /// Both objects of a base.
    Base(History, Base, Bytes),
}

impl Backup {
    /// What this seed has.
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
            listed_max: [3, 2_000][rng.random_range(0..2)],
            lag_max_ms: 3_000,
            request_ms: 4_000,
            base_ms: 8_000,
            pause_ms: (100, 2_000),
            base_every_ms: [5_000, 3_600_000][rng.random_range(0..2)],
            base_after_bytes: [5_000, 1 << 20][rng.random_range(0..2)],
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
        let troubles = Troubles::draw(&mut rng);
        let mut bucket = Bucket::default();
        let mut promises = Promises::default();
        if rng.random_bool(0.4) {
            let mut earlier_life = Twin::draw(&settings, &mut rng);
            earlier_life.live_and_die(&mut bucket, &mut rng);
            promises.rivals.extend(earlier_life.timelines);
        }
        Some(Backup {
            twin: rng.random_bool(0.25).then(|| Twin::draw(&settings, &mut rng)),
            has_clock: rng.random_bool(0.6),
            rng,
            troubles,
            bucket,
            settings,
            shippers: BTreeMap::new(),
            may_have_gap: false,
            clock_jumped: false,
            wrong_clock: None,
            recorded: BTreeMap::new(),
            promises,
        })
    }
}

impl World {
    /// A member has started: its shipper knows nothing.
    pub(super) fn begin_shipping(&mut self, member: u64) {
        let Some(backup) = &mut self.backup else { return };
        let recorded = backup.recorded.get(&member).copied();
        let shipper =
            Shipper::new(backup.settings.clone(), CLUSTER).with_past(recorded, Vec::new());
        backup.promises.members.remove(&member);
        let hold = shipper.hold();
        backup.shippers.insert(member, shipper);
        if let Some(live) = &mut self.slot(member).live {
            live.workers.wal.hold_from(hold);
        }
        self.schedule(SHIP_US, member, Task::Ship);
    }

    /// Ten times a second.
    pub(super) fn ship(&mut self, member: u64) -> Result<(), String> {
        self.schedule(SHIP_US, member, Task::Ship);
        let (time_ms, now_ms) = (self.wall_ms(member), self.clock(member));
        let Some(live) = &self.slots[&member].live else { return Ok(()) };
        let state = live.log_state(time_ms);
        // Damage in a store would be in its hash.
        if !self.slots[&member].damaged
            && self.backup.as_mut().is_some_and(|backup| backup.rng.random_bool(0.02))
            && let Ok(hash) = live.shared().store().hash_kv(0)
        {
            // A member goes on while it computes one.
            let index = RaftIndex(state.applied.0 + u64::from(hash.hash % 8));
            self.tell_shipper(member, Told::Hash { index, hash })?;
        }
        self.tell_shipper(member, Told::Log(state))?;
        self.confirm_idle(member, &state)?;
        let Some(backup) = &mut self.backup else { return Ok(()) };
        let status = backup.shippers[&member].status();
        backup.recorded.extend(status.history.map(|timeline| (member, timeline)));
        backup.check_status(member, &status, state.committed, now_ms)
    }

    /// Tells a shipper something, and sees to what it asks for.
    pub(super) fn tell_shipper(&mut self, member: u64, told: Told) -> Result<(), String> {
        let (now_ms, life) = (self.clock(member), self.slots[&member].life);
        let Some(backup) = &mut self.backup else { return Ok(()) };
        let Some(shipper) = backup.shippers.get_mut(&member) else { return Ok(()) };
        let mut requests = Vec::new();
        if backup.has_clock && matches!(told, Told::Done { .. }) {
            shipper.handle(Told::StorageTime(EPOCH_MS + self.now_us / 1000), now_ms, &mut requests);
        }
        shipper.handle(told, now_ms, &mut requests);
        let hold = shipper.hold();
        if hold.is_none() {
            backup.may_have_gap = true;
        }
        let Some(live) = &mut self.slot(member).live else { return Ok(()) };
        live.workers.wal.hold_from(hold);
        for request in requests {
            let number = request.number;
            match request.work {
                Work::Read { from, to, bytes_max } => {
                    let answer = self.read_log(member, (from, to), bytes_max)?;
                    let answer = Box::new(answer);
                    self.schedule(1_000, member, Task::Shipped { number, answer });
                }
                Work::Base { history, clock_ahead_ms } => {
                    let time_ms = self.wall_ms(member).saturating_add_signed(-clock_ahead_ms);
                    let mut made = None;
                    let now_ms = self.clock(member);
                    self.attempt(member, |live| {
                        made = Some(live.make_base(time_ms, now_ms)?);
                        Ok(())
                    })?;
                    let Some((base, image)) = made else { return Ok(()) };
                    if let Some(backup) = &mut self.backup {
                        backup.promises.taken_us.insert((history, base), self.now_us);
                    }
                    self.errand(member, life, number, Errand::Base(history, base, image));
                }
                work => {
                    if let (Work::Delete { names }, Some(backup)) = (&work, &self.backup) {
                        backup.check_deletion(names, self.now_us)?;
                    }
                    self.errand(member, life, number, Errand::Plain(work));
                }
            }
        }
        Ok(())
    }

    fn errand(&mut self, member: u64, life: u64, number: u64, errand: Errand) {
        let faulty = self.faulty;
        let Some(backup) = &mut self.backup else { return };
        let delay = backup.troubles.delay_us(&mut backup.rng, faulty);
        self.after(delay, Event::Bucket { member, life, number, errand: Box::new(errand) });
    }

    /// A request has reached the bucket, whatever has become of the member since.
    pub(super) fn bucket(&mut self, member: u64, life: u64, number: u64, errand: Errand) {
        let (now_us, faulty) = (self.now_us, self.faulty);
        let Some(Backup { rng, troubles, bucket, .. }) = &mut self.backup else { return };
        let may_read = !faulty || bucket.denied != Some(Denied::Reads);
        let mut ask = |work| bucket.answer(work, troubles, now_us, faulty, rng);
        let answer = match errand {
            Errand::Plain(work) => ask(work),
            Errand::Base(history, base, bytes) => {
                let name = Object::Image(history, base).to_string();
                match ask(Work::Store { name, bytes }) {
                    Some(Answer::Done) if !may_read => {
                        Some(Answer::Failed("access denied".to_owned()))
                    }
                    Some(Answer::Done) => {
                        let name = Object::Info(history, base).to_string();
                        let info = ask(Work::Store { name, bytes: Bytes::new() });
                        info.map(|info| match info {
                            Answer::Done => Answer::Base(base),
                            other => other,
                        })
                    }
                    other => other,
                }
            }
        };
        let delay = troubles.delay_us(rng, faulty);
        if let Some(answer) = answer {
            let task = Task::Shipped { number, answer: Box::new(answer) };
            self.after(delay, Event::Task { member, life, task });
        }
    }

    /// Committed entries of a member's own log. One that is not there any more must be in the bucket.
    fn read_log(
        &mut self,
        member: u64,
        (from, to): (RaftIndex, RaftIndex),
        bytes_max: usize,
    ) -> Result<Answer, String> {
        let Some(live) = &self.slots[&member].live else { return Ok(Answer::Gone) };
        let applied = live.workers.apply.at();
        let replaced = live.workers.env.disk.replaced;
        let fs = std::sync::Arc::new(live.workers.env.disk.fs.clone());
        let mut follower = Follower::new(fs, &wal_dir(), from);
        let is_damaged = self.slots[&member].damaged;
        let Some(backup) = &mut self.backup else { return Ok(Answer::Gone) };
        match follower.read(applied, to, bytes_max) {
            Ok(Followed::Entries(entries)) => Ok(Answer::Entries(entries)),
            Ok(Followed::Gone) => {
                let never_had = from.0 <= replaced;
                if never_had || is_damaged {
                    backup.may_have_gap = true;
                }
                // A comparison may ask for a purged entry if it ends another cluster's timeline, or a segment
                // that arrived late and that others cover.
                let is_comparison = from == to
                    && (!backup.promises.rivals.is_empty() || backup.continues_after(from));
                if backup.may_have_gap
                    || backup.bucket.has_lost
                    || backup.bucket.has_corrupted
                    || is_comparison
                {
                    return Ok(Answer::Gone);
                }
                Err(format!(
                    "the log of member {member} let go of entry {from}, which no backup has"
                ))
            }
            Err(error) if is_damaged => Ok(Answer::Failed(error.to_string())),
            Err(error) => Err(format!("the log of member {member} cannot be followed: {error}")),
        }
    }

    /// How the backup is in the eyes of the leader.
    pub(super) fn backup_status(&self) -> Option<Status> {
        let backup = self.backup.as_ref()?;
        Some(backup.shippers.get(&self.leader()?)?.status())
    }
}

impl Live {
    /// How the log is.
    fn log_state(&self, time_ms: u64) -> LogState {
        let status = self.consensus.node().status();
        let positions = status.positions;
        let env = &self.workers.env;
        let knows_all = env.shared.lessor().lock().primary_term() == Some(status.term);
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
            readable: applied.min(positions.persisted),
            first: RaftIndex(first.unwrap_or(0)),
            applied,
            revision: env.shared.store().revision(),
            log_bytes: segments.len() as u64 * env.identity.tuning.wal.segment_bytes,
            backend_bytes: 0,
        }
    }

    /// An image of the store as it is.
    fn make_base(&mut self, time_ms: u64, now_ms: u64) -> Result<(Base, Bytes), Died> {
        self.flush_store(now_ms)?;
        let backend = self.workers.env.backend.clone();
        let view = view(&*backend);
        let at = schema::read_consistent(&*view).expect("written by this member");
        let (index, term) = at.unwrap_or_default();
        let revision = self.workers.env.shared.store().revision();
        Ok((Base { index, term, revision, time_ms }, image_with_v2(&*view)?))
    }
}
