//! Keeps a running member's data directory in a state from which etcd can start
//! (docs/start/rollback.md).
//!
//! etcd needs its database, `member/snap/db`, and the WAL from a snapshot record that is not ahead
//! of that file. [`Mirror`] therefore withholds the member's own snapshot records. When enough WAL
//! has accumulated, it rewrites ("renews") the file from the backend, and only then lets the member
//! record a snapshot at that index.
//!
//! Invariants:
//! - While `db` exists, it contains the newest snapshot record, or a database from the leader does.
//!   etcd installs that database itself, so it is kept until `db` has been renewed.
//! - Before a record can get ahead of `db`, the file is removed durably. etcd then refuses to
//!   start, instead of starting without some writes.

#[cfg(test)]
mod tests;

use std::{
    io::{self, ErrorKind},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use api::ids::{ClusterId, RaftIndex, Term};
use backend::{Backend, ReadTx, engine::DB_NAME, image, schema::meta};
use member_core::{
    snapshots::Recording,
    transfer::{self, received},
};
use membership::{Membership, Version};
use vfs::Fs;
use wal::Outline;

use crate::export::{Error, OLDEST, UNFINISHED_DB, database, error::failed, plan, rename};

/// The memory that etcd needs for an entry in addition to its data.
const ENTRY_BYTES: u64 = 128;
/// On a disk that is low on space, the WAL may grow to this size, which is that of one small segment.
const LOW_DISK_WAL_BYTES: u64 = 8 << 20;
/// The free space that a renewal must leave for writes.
const FREE_BYTES_MIN: u64 = 48 << 20;
/// The same after the file was removed. It is higher so that a nearly full disk does not alternate
/// between removing the file and writing it.
const FREE_BYTES_TO_RESUME: u64 = 256 << 20;

const DISK_FULL: &str = "the disk has too little free space for etcd's database";
const USES_V2: &str = "the v2 API is enabled or has data, which etcd 3.6 and later do not support";
const NOT_WRITTEN: &str = "etcd's database has not been written yet";

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A small database is not renewed before an ordinary Raft snapshot would be due, which is after this
    /// many entries or after [`Limits::bytes_min`].
    pub entries_min: u64,
    pub bytes_min: u64,
    /// `--quota-backend-bytes`, which etcd also enforces while it replays the WAL.
    pub quota: Option<u64>,
    pub retry_ms: u64,
}

impl Limits {
    /// Returns the size of the WAL at which a database of `size` bytes is renewed. Twice its size bounds
    /// the extra writes. Near the quota it is less, because etcd replays faster than it compacts, so its
    /// file can grow by the whole WAL and the overhead of its pages.
    fn wal_bytes_max(&self, size: u64) -> u64 {
        let within_quota = self.quota.map_or(u64::MAX, |quota| quota.saturating_sub(size) / 2);
        within_quota.clamp(size / 4, size.saturating_mul(2))
    }
}

/// Counters of the state machine's work since the member started.
#[derive(Debug, Default)]
pub struct Activity {
    bytes: AtomicU64,
    changes: AtomicU64,
}

impl Activity {
    pub fn add_entry(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64 + ENTRY_BYTES, Relaxed);
    }

    /// Reports a new cluster version or a snapshot from the leader, after which the file is renewed.
    pub fn add_change(&self) {
        self.changes.fetch_add(1, Relaxed);
    }
}

/// The state of the member at one [`Mirror::step`].
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    pub applied: RaftIndex,
    /// The release of etcd that the cluster version allows.
    pub release: Version,
    pub uses_v2: bool,
    /// The logical size of the backend.
    pub size: u64,
    pub free_bytes: u64,
    /// Whether the WAL must be kept small.
    pub is_disk_low: bool,
    /// Whether writes are rejected for lack of space.
    pub is_disk_full: bool,
    pub now_ms: u64,
}

/// Connects a [`Mirror`] to the rest of its member.
pub trait Member {
    /// Tells consensus which snapshots it may record, after all backend commits that were reported
    /// so far.
    fn set_recording(&mut self, recording: Recording);
    fn flush(&mut self);
    /// Called after each chunk of a file of `total` bytes. It may pause, or cancel with an error.
    fn pace(&mut self, view: &dyn ReadTx, bytes: u64, total: u64) -> io::Result<()>;
    /// Removes the databases from the leader up to this index.
    fn remove_received(&mut self, index: RaftIndex);
}

#[derive(Debug)]
pub enum Step {
    Renewed,
    /// A renewal has failed. If there was a file, etcd can still start from it.
    Failed(Error),
    /// The file was removed, for the reason in [`Mirror::obstacle`].
    Removed,
}

/// A database from which etcd can start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Database {
    /// The last entry in it.
    pub index: RaftIndex,
    pub bytes: u64,
    /// The oldest release that can read both the file and the WAL after it.
    pub release: Version,
}

pub struct Mirror {
    fs: Arc<dyn Fs>,
    snap_dir: PathBuf,
    limits: Limits,
    /// Returns the counters that the state machine must update.
    pub activity: Arc<Activity>,
    /// The file, or the reason why there is none.
    database: Result<Database, String>,
    /// Whether snapshot records are being withheld.
    is_holding: bool,
    /// The newest snapshot record when the member started.
    recorded: RaftIndex,
    /// The counters of `activity` when the file was written.
    seen_bytes: u64,
    seen_changes: u64,
    /// After a failed renewal, the time of the next attempt and the error.
    failure: Option<(u64, String)>,
}

impl Mirror {
    /// Examines the files of a starting member, whose WAL was read as `log`. Snapshot records must be
    /// withheld from the start.
    pub fn open(fs: Arc<dyn Fs>, snap_dir: PathBuf, log: &Outline, limits: Limits) -> Mirror {
        let recorded = RaftIndex(log.last().0.0 - log.count());
        let activity = Arc::<Activity>::default();
        activity.bytes.store(log.bytes() + log.count() * ENTRY_BYTES, Relaxed);
        let mut mirror = Mirror {
            fs,
            snap_dir,
            limits,
            activity,
            database: Err(NOT_WRITTEN.into()),
            is_holding: true,
            recorded,
            seen_bytes: 0,
            seen_changes: 0,
            failure: None,
        };
        if let Some((database, is_unmodified)) = mirror.examine(log) {
            // A file that etcd has written is not verified, and one that is ahead of the record keeps
            // more WAL than it needs.
            if !is_unmodified || database.index != recorded {
                mirror.activity.add_change();
            }
            mirror.database = Ok(database);
        }
        mirror
    }

    /// Describes the file if it belongs to the WAL, and returns whether it is as oxetcd wrote it.
    fn examine(&self, log: &Outline) -> Option<(Database, bool)> {
        let file = received::open_unverified(&*self.fs, &self.snap_dir.join(DB_NAME)).ok()?;
        let buckets = image::cluster_buckets(&file).ok()?;
        let view = buckets.read().ok()?;
        let (index, term) = meta::read_consistent(&*view).ok()?.unwrap_or_default();
        let pending = received::received_path(&self.snap_dir, self.recorded);
        let is_usable = match log.term(index) {
            // etcd 3.4 records no term.
            Some(logged) => term == logged || term == Term(0),
            None => index < self.recorded && self.fs.exists(&pending).ok()?,
        };
        let release = plan::release_of(&Membership::load(&*view, ClusterId(0), 0).ok()?);
        is_usable.then(|| (Database { index, bytes: file.size(), release }, file.is_unmodified()))
    }

    /// Gives a member that has applied nothing an empty database. Without one, etcd 3.5 would delete
    /// the first snapshot that the leader sends.
    pub fn create_empty(&mut self, view: &dyn ReadTx) -> Result<(), Error> {
        if self.database.is_err() {
            let bytes = database::write(&*self.fs, &self.snap_dir, view, &[], &mut |_, _| Ok(()))?;
            rename(&*self.fs, &self.snap_dir, UNFINISHED_DB, DB_NAME)?;
            self.database = Ok(Database { index: RaftIndex(0), bytes, release: OLDEST });
        }
        Ok(())
    }

    /// Returns the file from which etcd can start now.
    pub fn database(&self) -> Option<Database> {
        self.database.as_ref().ok().copied()
    }

    /// Returns the reason why etcd cannot start without an export.
    pub fn obstacle(&self) -> Option<&str> {
        self.database.as_ref().err().map(String::as_str)
    }

    /// Estimates the memory of the entries that etcd would load and replay.
    pub fn wal_bytes(&self) -> u64 {
        self.activity.bytes.load(Relaxed) - self.seen_bytes
    }

    /// Renews or removes the file, if that is due. A renewal blocks until it has finished.
    pub fn step(
        &mut self,
        facts: Facts,
        backend: &dyn Backend,
        member: &mut dyn Member,
    ) -> Option<Step> {
        if let Ok(database) = &mut self.database {
            database.release = database.release.max(facts.release);
            if !self.fs.exists(&self.snap_dir.join(DB_NAME)).unwrap_or(true) {
                self.database = Err(NOT_WRITTEN.into());
            }
        }
        let is_waiting =
            self.failure.as_ref().is_some_and(|(retry_ms, _)| facts.now_ms < *retry_ms);
        let obstacle = match &self.failure {
            _ if facts.uses_v2 && facts.release > OLDEST => Some(USES_V2.to_owned()),
            _ if facts.is_disk_full => Some(DISK_FULL.to_owned()),
            Some((_, error)) if is_waiting && self.is_due(facts, 2) => Some(error.clone()),
            _ => None,
        };
        if let Some(obstacle) = obstacle {
            let was_holding = self.is_holding;
            return match self.remove(obstacle, backend, member) {
                Ok(()) => was_holding.then_some(Step::Removed),
                Err(error) => Some(Step::Failed(error)),
            };
        }
        let has_changed = self.activity.changes.load(Relaxed) != self.seen_changes;
        if is_waiting || !(has_changed || self.is_due(facts, 1)) {
            return None;
        }
        let renewed = self.renew(facts, backend, member);
        let retry_ms = facts.now_ms + self.limits.retry_ms;
        self.failure = renewed.as_ref().err().map(|error| (retry_ms, error.to_string()));
        Some(renewed.map_or_else(Step::Failed, |()| Step::Renewed))
    }

    /// Returns whether the file is missing, or the WAL after it has reached `factor` times its limit.
    fn is_due(&self, facts: Facts, factor: u64) -> bool {
        let Ok(database) = self.database else { return true };
        let entries = facts.applied.0.saturating_sub(database.index.0) / factor;
        let bytes = self.wal_bytes() / factor;
        let is_snapshot_due = entries > self.limits.entries_min || bytes > self.limits.bytes_min;
        is_snapshot_due && bytes >= self.limits.wal_bytes_max(facts.size)
            || facts.is_disk_low && self.wal_bytes() >= LOW_DISK_WAL_BYTES
    }

    fn renew(
        &mut self,
        facts: Facts,
        backend: &dyn Backend,
        member: &mut dyn Member,
    ) -> Result<(), Error> {
        let reserve = if self.is_holding { FREE_BYTES_MIN } else { FREE_BYTES_TO_RESUME };
        let check_space = |bytes: u64| match facts.free_bytes >= bytes.saturating_add(reserve) {
            true => Ok(()),
            false => Err(io::Error::new(ErrorKind::StorageFull, DISK_FULL)),
        };
        check_space(facts.size).map_err(failed("write", &self.snap_dir.join(UNFINISHED_DB)))?;
        if !std::mem::replace(&mut self.is_holding, true) {
            member.set_recording(Recording::None);
        }
        let seen = (self.activity.bytes.load(Relaxed), self.activity.changes.load(Relaxed));
        member.flush();
        let view = &*backend.read()?;
        let members = Membership::load(view, ClusterId(0), usize::MAX)?;
        let (index, _) = meta::read_consistent(view)?.unwrap_or_default();
        let snapshot =
            transfer::describe(view, ClusterId(0)).map_err(failed("describe", &self.snap_dir))?;
        let rows = if index.0 == 0 { Vec::new() } else { plan::required_rows(&members) };
        let bytes =
            database::write(&*self.fs, &self.snap_dir, view, &rows, &mut |bytes, total| {
                check_space(total)?;
                member.pace(view, bytes, total)
            })?;
        rename(&*self.fs, &self.snap_dir, UNFINISHED_DB, DB_NAME)?;

        let release = plan::release_of(&members);
        if index > self.recorded {
            // etcd drops entries that a later leader has overwritten only if it reads a newer entry after
            // the snapshot, so the record waits for one. After a downgrade it must not, because the older
            // release exits when it replays a higher cluster version.
            let is_lowered = self.database().is_none_or(|old| old.release > release);
            let due = if is_lowered { index } else { index.next() };
            member.set_recording(Recording::Only(Box::new(snapshot), due));
        }
        member.remove_received(index);
        (self.seen_bytes, self.seen_changes) = seen;
        self.database = Ok(Database { index, bytes, release });
        Ok(())
    }

    /// Removes the file, and lets the member record its own snapshots.
    pub fn remove(
        &mut self,
        obstacle: String,
        backend: &dyn Backend,
        member: &mut dyn Member,
    ) -> Result<(), Error> {
        self.database = Err(obstacle);
        if !self.is_holding {
            return Ok(());
        }
        let path = self.snap_dir.join(DB_NAME);
        match self.fs.remove(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(failed("remove", &path)(error))
            }
            _ => self.fs.sync_dir(&self.snap_dir).map_err(failed("sync", &self.snap_dir)),
        }?;
        self.is_holding = false;
        member.set_recording(Recording::All);
        member.remove_received(meta::read_consistent(&*backend.read()?)?.unwrap_or_default().0);
        Ok(())
    }
}
