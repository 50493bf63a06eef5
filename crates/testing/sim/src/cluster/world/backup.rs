//! Continuous backup in a simulated cluster: every member runs a shipper, and all share a bucket that fails.
//! `restore.rs` looks at the end what can be had back.
//!
//! What is drawn for it comes from a generator of its own: runs without a backup are what they would be if
//! there was none.

use std::collections::BTreeMap;

use ::backup::{
    names::{Base, History, Object},
    segment::{Joint, Writer},
    shipper::{Answer, Event as Told, LogState, Settings, Shipper, Status, Work},
};
use api::{
    etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader},
    ids::{RaftIndex, Term},
    raftpb::Entry,
};
use backend::{mem::MemBackend, schema};
use bytes::Bytes;
use prost::Message;
use rand::{Rng, SeedableRng, rngs::StdRng};
use vfs::Fs;
use wal::{Followed, Follower};

use super::{Event, World};
use crate::cluster::{
    CLUSTER,
    bucket::{Bucket, LATE_US, Troubles},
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
            request_ms: 4_000,
            base_ms: 8_000,
            pause_ms: (100, 2_000),
            base_every_ms: [5_000, 3_600_000][rng.random_range(0..2)],
            base_after_bytes: [5_000, 1 << 20][rng.random_range(0..2)],
            log_bytes_max: if rng.random_bool(0.1) { 10 << 10 } else { u64::MAX },
            merge: ::backup::merge::Policy {
                count: rng.random_range(1..8),
                full_bytes: [3_000, 1 << 20][rng.random_range(0..2)],
            },
            verify_every_ms: [0, 7_000][rng.random_range(0..2)],
            keep: ::backup::retention::Keep {
                moments_ms: [10_000, 3_600_000][rng.random_range(0..2)],
                days: 1,
            },
            ..defaults
        };
        let troubles = Troubles::draw(&mut rng);
        let mut bucket = Bucket::default();
        if rng.random_bool(0.5) {
            former_life(&mut bucket, &mut rng);
        }
        Some(Backup {
            rng,
            troubles,
            bucket,
            settings,
            shippers: BTreeMap::new(),
            may_have_gap: false,
        })
    }
}

/// The backup of a cluster that had the same id: its log is another one, with the same indexes.
fn former_life(bucket: &mut Bucket, rng: &mut StdRng) {
    let history = History { start_ms: EPOCH_MS - 1_000_000, cluster: CLUSTER };
    let backend = MemBackend::new();
    let base = Base { index: RaftIndex(0), term: Term(0), revision: 1, time_ms: history.start_ms };
    bucket.put(Object::Image(history, base).to_string(), image_with_v2(&*view(&backend)));
    bucket.put(Object::Info(history, base).to_string(), Bytes::new());
    let mut writer = Writer::new(CLUSTER, Joint::default());
    for index in 1..=rng.random_range(1..40) {
        let put = PutRequest { key: "former".into(), value: "life".into(), ..Default::default() };
        let header = Some(RequestHeader { id: u64::MAX - index, ..Default::default() });
        let request = InternalRaftRequest { header, put: Some(put), ..Default::default() };
        let data = request.encode_to_vec().into();
        writer.entry(&Entry { index, term: 1 + index / 5, r#type: 0, data });
    }
    let end = writer.last();
    let segment = ::backup::names::Segment {
        first: RaftIndex(1),
        last: end.index,
        term: end.term,
        crc: end.crc.unwrap_or_default(),
        revision: 1,
        time_ms: 0,
    };
    let name = Object::Segment(history, segment).to_string();
    bucket.put(name.clone(), ::backup::pack::stored(&name, writer.finish()));
}

impl World {
    /// A member has started: its shipper knows nothing.
    pub(super) fn begin_shipping(&mut self, member: u64) {
        let life = self.slots[&member].life;
        let Some(backup) = &mut self.backup else { return };
        let shipper = Shipper::new(backup.settings.clone(), CLUSTER);
        let hold = shipper.hold();
        backup.shippers.insert(member, shipper);
        if let Some(live) = &mut self.slot(member).live {
            live.workers.wal.hold_from(hold);
        }
        self.after(SHIP_US, Event::Ship { member, life });
        if let Some(mean) = self.backup.as_ref().and_then(|backup| backup.troubles.loses_ms)
            && life == 1
        {
            self.after(mean * 1000, Event::BucketLoses);
        }
    }

    /// Ten times a second.
    pub(super) fn ship(&mut self, member: u64, life: u64) -> Result<(), String> {
        self.after(SHIP_US, Event::Ship { member, life });
        let time_ms = EPOCH_MS + self.now_us / 1000;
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
        self.tell_shipper(member, Told::Log(state))
    }

    /// Tells a shipper something, and sees to what it asks for.
    pub(super) fn tell_shipper(&mut self, member: u64, told: Told) -> Result<(), String> {
        let (now_ms, life) = (self.clock(member), self.slots[&member].life);
        let Some(backup) = &mut self.backup else { return Ok(()) };
        let Some(shipper) = backup.shippers.get_mut(&member) else { return Ok(()) };
        let mut requests = Vec::new();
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
                    self.after(1_000, Event::Shipped { member, life, number, answer });
                }
                Work::Base { history } => {
                    let time_ms = EPOCH_MS + self.now_us / 1000;
                    let mut made = None;
                    let now_ms = self.clock(member);
                    self.attempt(member, |live| {
                        made = Some(live.make_base(time_ms, now_ms)?);
                        Ok(())
                    })?;
                    let Some((base, image)) = made else { return Ok(()) };
                    self.errand(member, life, number, Errand::Base(history, base, image));
                }
                work => self.errand(member, life, number, Errand::Plain(work)),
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
        let mut ask = |work| bucket.answer(work, troubles, now_us, faulty, rng);
        let answer = match errand {
            Errand::Plain(work) => ask(work),
            Errand::Base(history, base, bytes) => {
                let name = Object::Image(history, base).to_string();
                match ask(Work::Put { name, bytes }) {
                    Some(Answer::Done) => {
                        let name = Object::Info(history, base).to_string();
                        let info = ask(Work::Put { name, bytes: Bytes::new() });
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
            let answer = Box::new(answer);
            self.after(delay, Event::Shipped { member, life, number, answer });
        }
    }

    /// An object is gone.
    pub(super) fn bucket_loses(&mut self) {
        let faulty = self.faulty;
        let Some(Backup { rng, troubles, bucket, .. }) = &mut self.backup else { return };
        let Some(mean) = troubles.loses_ms.filter(|_| faulty) else { return };
        let delay = rng.random_range(mean * 100..mean * 2000);
        if bucket.lose(rng).is_some() {
            self.count("objects lost by the bucket");
        }
        self.after(delay, Event::BucketLoses);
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
                if backup.may_have_gap || backup.bucket.has_lost {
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
            log_bytes: segments.len() as u64 * crate::cluster::member::SEGMENT_BYTES,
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
        Ok((Base { index, term, revision, time_ms }, image_with_v2(&*view)))
    }
}
