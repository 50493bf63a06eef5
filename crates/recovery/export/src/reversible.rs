//! Keeps a running member's data directory in a state from which etcd can start
//! (docs/start/rollback.md).
//!
//! etcd needs its database, `member/snap/db`, and the WAL from a snapshot record that is not ahead
//! of that file. [`Mirror`] therefore withholds the member's own snapshot records. When [`Status`]
//! says so, it rewrites ("renews") the file from the backend, and only then lets the member record
//! a snapshot at that index.
//!
//! Invariants:
//! - While `db` is a database, it contains the newest snapshot record, or a database from the
//!   leader does. etcd installs that database itself, so it is kept until `db` has been renewed.
//! - Before a record can get ahead of `db`, the backend replaces the file durably. etcd then
//!   refuses to start, instead of starting without some writes.
//! - While the backend is corrupt, `db` and the WAL stay, because they may be the only intact copy.
//! - A database that somebody else has put at `db` is never replaced, because it may be a restore.
//! - While the member is displaced, nothing is done, because the files at its paths are another's.

mod activity;
mod found;
mod segments;
mod status;
#[cfg(test)]
mod tests;
mod verification;

use std::{
    io::{self, ErrorKind},
    path::Path,
    sync::Arc,
};

use api::{
    ids::{ClusterId, RaftIndex},
    raftpb::{Snapshot, SnapshotMetadata},
    release::Capability,
    walpb,
};
use backend::{
    Backend, ReadTx,
    bbolt::Mark,
    home::{self, Content, DB_NAME},
    schema::meta,
    snapshot::DbSnapshot,
};
use member_core::{snapshots::Recording, transfer};
use membership::Membership;
use repair::readers::log::newest_snapshot;
use vfs::{File, Fs, OpenMode};
use wal::{Keep, LogOutline, Wal};

use crate::{
    Error, Files, OLDEST, UNFINISHED_DB, database, error::failed, install_database, plan,
    write_snap,
};
use segments::Segments;
use status::EtcdWrites;
use verification::Verification;

pub use activity::WalActivity;
pub use status::{Database, Facts, Limits, Status};

/// The free space that a renewal must leave for writes.
const FREE_BYTES_MIN: u64 = 48 << 20;
/// The same after the file was removed. It is higher so that a nearly full disk does not alternate
/// between removing the file and writing it.
const FREE_BYTES_TO_RESUME: u64 = 256 << 20;
/// The largest backend that is copied while a shutdown waits for that.
const QUICK_BYTES_MAX: u64 = 2 << 30;
/// The start of the file, with bbolt's meta pages and the mark.
const HEAD_BYTES: usize = 8 << 10;

const DISK_FULL: &str = "the disk has too little free space for etcd's database";
const HAS_V2: &str = "the v2 API has data, which etcd 3.6 and later do not support";
const NOT_WRITTEN: &str = "etcd's database has not been written yet";
const CHANGED: &str = "etcd's database is corrupt or unreadable, or another program has changed it";
const FOREIGN: &str =
    "another database has replaced it: move that away, unless you are restoring this member";
const CORRUPT: &str = "the backend is corrupt";
const TOO_LARGE: &str = "the backend is too large to be copied during a shutdown";

/// Connects a [`Mirror`] to the rest of its member.
pub trait Member {
    /// Tells consensus which snapshots it may record, after all backend commits that were reported
    /// so far.
    fn set_recording(&mut self, recording: Recording);
    fn flush(&mut self);
    /// Called after each chunk of a file of `total` bytes, and with zeros until that size is known.
    /// It may pause, or cancel with an error.
    fn pace(&mut self, view: &dyn ReadTx, bytes: u64, total: u64) -> io::Result<()>;
    /// Closes `db` before it is replaced, which SMB does not allow for an open file. An error
    /// cancels the replacement.
    fn release_database(&mut self) -> io::Result<()>;
    /// Removes the databases from the leader up to this index.
    fn remove_received(&mut self, index: RaftIndex);
}

#[derive(Debug)]
pub enum Step {
    Renewed,
    /// A renewal has failed. If there was a file, it is still there.
    Failed(Error),
    /// The file was removed, for the reason in [`Status::database`].
    Removed,
    /// This obsolete WAL segment was corrupt, and was removed with all earlier ones.
    SegmentRemoved(wal::CorruptSegment),
}

/// The length and the first bytes of `db`. Every commit of bbolt and every renewal changes them.
type Head = (u64, Vec<u8>);

fn read_head(file: &dyn File) -> io::Result<Head> {
    let mut bytes = vec![0; HEAD_BYTES];
    file.read_full_at(&mut bytes, 0)?;
    Ok((file.len()?, bytes))
}

pub struct Mirror {
    files: Files,
    pub status: Status,
    head: Option<Head>,
    /// The last entry in the file that has this head, if it belongs to the WAL.
    index: Option<RaftIndex>,
    verification: Verification,
    segments: Segments,
    /// Whether snapshot records are being withheld.
    is_holding: bool,
    /// Whether the last attempt to read the whole backend has failed.
    is_unreadable: bool,
    /// After a failed renewal, the time of the next attempt.
    retry_at_ms: u64,
}

impl Mirror {
    /// Examines the files of a starting member, whose WAL was read as `log` and whose backend is at
    /// `applied`. Snapshot records must be withheld from the start. `modified_ms` is the time of a
    /// `db` that has no mark.
    pub fn open(
        files: Files,
        log: &LogOutline,
        applied: RaftIndex,
        modified_ms: u64,
        limits: Limits,
    ) -> Result<Mirror, Error> {
        let activity = Arc::new(WalActivity::new(log));
        let recorded = RaftIndex(activity.recorded.get());
        let found = found::examine(&files, log, recorded).transpose()?;
        let written_ms = found.as_ref().and_then(|it| it.marked_ms).unwrap_or(modified_ms);
        let seen = match &found {
            Some(found) => found.replay(&files, log, applied, &activity)?,
            None => activity.totals(),
        };

        let index = found.as_ref().map(|it| it.database.index);
        let mut status = Status {
            limits,
            activity,
            database: found.map(|it| it.database).ok_or_else(|| NOT_WRITTEN.to_owned()),
            wal_error: None,
            failure: None,
            renewals: 0,
            seen,
            wal_start: (recorded, 0),
            written_ms,
            had_writes_ms: written_ms,
            had_logins_ms: written_ms,
            etcd_writes: EtcdWrites::default(),
        };
        let head = head_of(&files, DB_NAME).ok();
        let segments = Segments::open(&files, &mut status);

        Ok(Mirror {
            files,
            status,
            head,
            index,
            verification: Verification::default(),
            segments,
            is_holding: true,
            is_unreadable: false,
            retry_at_ms: 0,
        })
    }

    /// Gives a member that has applied nothing an empty database. Without one, etcd 3.5 would
    /// delete the first snapshot that the leader sends.
    pub fn create_empty(&mut self, backend: &dyn Backend, unix_ms: u64) -> Result<(), Error> {
        if self.status.database.is_err() {
            let Files { fs, snap_dir, .. } = &self.files;
            let mark = Mark { unix_ms };
            let view = backend.read()?;
            let bytes =
                database::write_marked(&**fs, snap_dir, &*view, &[], mark, &mut |_, _| Ok(()))?;
            drop(view);
            let database = Database { index: RaftIndex(0), bytes, release: OLDEST };
            self.install(database, backend, unix_ms)?;
        }
        Ok(())
    }

    /// Checks that the file is still the one that this member knows. It precedes each step.
    pub fn inspect(&mut self, facts: Facts) {
        if self.status.database.is_ok() && self.is_changed(facts) {
            self.status.database = Err(CHANGED.into());
        }
        self.status.follow(facts);
    }

    fn is_changed(&mut self, facts: Facts) -> bool {
        let Files { fs, snap_dir, .. } = &self.files;
        let read = fs.open(&snap_dir.join(DB_NAME), OpenMode::Read).map(|file| {
            self.verification.step(&*file, facts.now_ms)?;
            read_head(&*file)
        });
        match read {
            Ok(Ok(head)) => Some(head) != self.head,
            // On SMB, the member's own lock denies reads through other descriptors.
            Ok(Err(error)) => error.kind() != ErrorKind::PermissionDenied,
            // A lack of descriptors or memory says nothing about the file.
            Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied),
        }
    }

    /// Returns whether `db` has the data of another history, or is being overwritten with it. An
    /// etcd that is started by mistake commits to the file too, but applies no entry.
    fn is_foreign(&self) -> bool {
        let Files { fs, snap_dir, .. } = &self.files;
        let Ok((_, start)) = head_of(&self.files, DB_NAME) else { return false };
        match home::content(&**fs, snap_dir) {
            Content::Backend => home::has_stored(&**fs, snap_dir),
            _ if self.head.as_ref().is_some_and(|(_, known)| *known == start) => false,
            _ => found::is_other_than(&self.files, self.index),
        }
    }

    /// Renews or removes the file, if that is due. A renewal blocks until it has finished.
    pub fn step(
        &mut self,
        facts: Facts,
        backend: &dyn Backend,
        member: &mut dyn Member,
    ) -> Option<Step> {
        self.check_claim().ok()?;
        if self.status.database.is_err() && self.is_foreign() {
            let is_known = self.status.failure.replace(FOREIGN.to_owned()) == Some(FOREIGN.into());
            self.status.database = Err(FOREIGN.to_owned());
            let path = self.files.snap_dir.join(DB_NAME);
            return (!is_known)
                .then(|| Step::Failed(failed("renew", &path)(io::Error::other(FOREIGN))));
        }
        if let Some(segment) = self.segments.step(&self.files, &mut self.status, facts) {
            return Some(Step::SegmentRemoved(segment));
        }

        let is_waiting = facts.now_ms < self.retry_at_ms;
        if let Some(obstacle) = self.obstacle(facts, is_waiting)
            && !self.is_fallback(facts, backend)
        {
            let was_holding = self.is_holding;
            return match self.remove(obstacle, backend, member) {
                Ok(()) => was_holding.then_some(Step::Removed),
                Err(error) => Some(Step::Failed(error)),
            };
        }

        let is_troubled = self.status.failure.is_some() || self.is_unreadable;
        if is_waiting || !(is_troubled || self.status.is_due(facts)) {
            return None;
        }

        let renewed = self.renew(facts, backend, member, false);
        self.status.failure = renewed.as_ref().err().map(Error::to_string);
        match renewed {
            Ok(record) => {
                if let Some((snapshot, due)) = record {
                    member.set_recording(Recording::Only(Box::new(snapshot), due));
                }
                Some(Step::Renewed)
            }
            Err(error) => {
                // `Bbolt` is an error of the new file.
                self.is_unreadable |=
                    matches!(&error, Error::Store(it) if !matches!(it, backend::Error::Bbolt(_)));
                self.retry_at_ms = facts.now_ms + self.status.limits.retry_ms;
                Some(Step::Failed(error))
            }
        }
    }

    fn check_claim(&self) -> Result<(), Error> {
        let Files { fs, snap_dir, .. } = &self.files;
        fs.check_claim(snap_dir).map_err(failed("write to", snap_dir))
    }

    /// Returns why the member cannot keep the file. `is_waiting` is set between two attempts.
    fn obstacle(&self, facts: Facts, is_waiting: bool) -> Option<String> {
        let has_file = self.status.database.is_ok();
        match &self.status.failure {
            _ if self.status.limits.needs_file => None,
            _ if facts.has_v2_data && !facts.release.has(Capability::V2Api) => {
                Some(HAS_V2.to_owned())
            }
            _ if facts.is_disk_full => Some(DISK_FULL.to_owned()),
            Some(error) if is_waiting && (!has_file || self.status.wal_needs_space(facts)) => {
                Some(error.clone())
            }
            _ => None,
        }
    }

    /// Returns whether the file may have data that the backend has lost.
    pub fn is_fallback(&mut self, facts: Facts, backend: &dyn Backend) -> bool {
        if !self.is_holding || !home::has_database(&*self.files.fs, &self.files.snap_dir) {
            return false;
        }
        let is_known = facts.is_corrupt || self.is_unreadable && facts.now_ms < self.retry_at_ms;
        if !is_known {
            // Unlike a plain plan, this one decompresses every value.
            let plan = |view: &dyn ReadTx| {
                DbSnapshot::plan_observed(view, false, &mut |_, _, _| Ok(())).map(drop)
            };
            let read = backend.read().and_then(|view| plan(&*view));
            self.is_unreadable = read.is_err();
        }
        facts.is_corrupt || self.is_unreadable
    }

    /// Brings the file up to date after the member has stopped and closed its WAL.
    ///
    /// A snapshot is recorded only if etcd needs that. After a restart of all members, it would
    /// make the leader send its whole database to a follower that lacks a single entry.
    pub fn close(
        &mut self,
        facts: Facts,
        backend: &dyn Backend,
        member: &mut dyn Member,
    ) -> Option<Step> {
        if self.status.database.is_err() || self.status.is_current(facts) {
            return None;
        }
        let closed = self.renew(facts, backend, member, true).and_then(|record| match record {
            Some((snapshot, due)) if due <= facts.applied => self.record(&snapshot),
            _ => Ok(()),
        });
        Some(closed.map_or_else(Step::Failed, |()| Step::Renewed))
    }

    /// Records a snapshot in the closed WAL.
    fn record(&self, snapshot: &Snapshot) -> Result<(), Error> {
        let Files { fs, wal_dir, wal_options, .. } = &self.files;
        let start = newest_snapshot(&**fs, wal_dir)?.unwrap_or_default();
        let (mut wal, _) =
            Wal::open_keeping(fs.clone(), wal_dir, &start, wal_options.clone(), Keep::NONE)?;
        let SnapshotMetadata { conf_state, index, term } =
            snapshot.metadata.clone().unwrap_or_default();
        let cut = walpb::Snapshot { index, term, conf_state };
        write_snap(&self.files, &cut, String::from_utf8_lossy(&snapshot.data).into())?;
        wal.raise_commit(index)?;
        wal.save_snapshot(&cut)?;
        self.status.activity.add_record(RaftIndex(index));
        Ok(wal.close()?)
    }

    /// Returns the snapshot to record, if there is a new one, and the entry that it must wait for.
    fn renew(
        &mut self,
        facts: Facts,
        backend: &dyn Backend,
        member: &mut dyn Member,
        is_closing: bool,
    ) -> Result<Option<(Snapshot, RaftIndex)>, Error> {
        let fs = self.files.fs.clone();
        let snap_dir = self.files.snap_dir.clone();
        let refused = |error| Error::File("renew", snap_dir.join(DB_NAME), error);
        let reserve = if self.is_holding { FREE_BYTES_MIN } else { FREE_BYTES_TO_RESUME };
        let check_space =
            |bytes: u64| refuse_if(facts.free_bytes < bytes.saturating_add(reserve), DISK_FULL);
        refuse_if(facts.is_corrupt, CORRUPT).map_err(refused)?;
        refuse_if(is_closing && facts.size > QUICK_BYTES_MAX, TOO_LARGE).map_err(refused)?;
        check_space(facts.size).map_err(refused)?;

        if !std::mem::replace(&mut self.is_holding, true) {
            member.set_recording(Recording::None);
        }
        let activity = self.status.activity.clone();
        let seen = activity.totals();
        member.flush();
        let transaction = backend.read()?;
        let view = &*transaction;

        let members = Membership::load(view, ClusterId(0), usize::MAX)?;
        let release = plan::release_of(&members);
        if !release.has(Capability::V2Api) {
            plan::check_v2_keys(&v2store::Store::load(view)?, release)?;
        }

        let (index, _) = meta::read_consistent(view)?.unwrap_or_default();
        let snapshot =
            transfer::describe(view, ClusterId(0)).map_err(failed("describe", &snap_dir))?;
        let rows = if index.0 == 0 { Vec::new() } else { plan::required_rows(&members) };
        let mark = Mark { unix_ms: facts.unix_ms };
        let bytes =
            database::write_marked(&*fs, &snap_dir, view, &rows, mark, &mut |bytes, total| {
                check_space(total)?;
                member.pace(view, bytes, total)
            })?;
        drop(transaction);
        self.is_unreadable = false;

        // The older release exits when it replays a higher cluster version.
        let is_lowered = self.status.database.as_ref().ok().is_none_or(|old| old.release > release);
        // Nothing keeps etcd from running once the WAL is closed, and its file must then stay.
        let released = member
            .release_database()
            .and_then(|()| refuse_if(is_closing && self.is_changed(facts), CHANGED))
            .and_then(|()| refuse_if(self.is_foreign(), FOREIGN))
            .map_err(refused);
        released
            .and_then(|()| self.install(Database { index, bytes, release }, backend, facts.unix_ms))
            .inspect_err(|_| drop(fs.remove(&snap_dir.join(UNFINISHED_DB))))?;
        member.remove_received(index);
        self.status.seen = seen;
        self.status.wal_start = (index, seen.bytes);
        self.status.renewals += 1;

        // etcd drops entries that a later leader has overwritten only if it reads a newer entry
        // after the snapshot. The record waits for one, unless it is needed and there are none.
        let is_needed = activity.is_disputed(release) || self.status.wal_error.is_some();
        let is_urgent = is_needed && activity.overwritten.get() <= index.0;
        let due = if is_lowered || is_urgent { index } else { index.next() };
        Ok((index.0 > activity.recorded.get()).then_some((snapshot, due)))
    }

    /// Puts the finished file in place.
    fn install(
        &mut self,
        database: Database,
        backend: &dyn Backend,
        unix_ms: u64,
    ) -> Result<(), Error> {
        let head = head_of(&self.files, UNFINISHED_DB)?;
        install_database(&self.files, Some(backend))?;
        self.verification = Verification::default();
        let status = &mut self.status;
        self.head = Some(head);
        self.index = Some(database.index);
        status.etcd_writes.bytes = 0;
        status.database = Ok(database);
        [status.written_ms, status.had_writes_ms, status.had_logins_ms] = [unix_ms; 3];
        Ok(())
    }

    /// Replaces the file with the backend, and lets the member record its own snapshots.
    pub fn remove(
        &mut self,
        obstacle: String,
        backend: &dyn Backend,
        member: &mut dyn Member,
    ) -> Result<(), Error> {
        self.check_claim()?;
        self.status.database = Err(obstacle);
        if !self.is_holding {
            return Ok(());
        }
        let Files { fs, snap_dir, .. } = &self.files;
        let replaced = refuse_if(self.is_foreign(), FOREIGN)
            .and_then(|()| member.release_database())
            .and_then(|()| replace_with_backend(&**fs, snap_dir, backend));
        replaced.map_err(failed("remove", &snap_dir.join(DB_NAME)))?;
        self.is_holding = false;
        member.set_recording(Recording::All);
        member.remove_received(meta::read_consistent(&*backend.read()?)?.unwrap_or_default().0);
        Ok(())
    }
}

/// Durably replaces `db`. On a full disk the database is removed even if the backend cannot move.
fn replace_with_backend(fs: &dyn Fs, snap_dir: &Path, backend: &dyn Backend) -> io::Result<()> {
    // A disk can be too full even for the lock's empty file.
    match home::move_to_db(fs, snap_dir, Some(backend)) {
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
        }
        moved => return moved,
    }

    if home::has_database(fs, snap_dir) {
        fs.remove(&snap_dir.join(DB_NAME))?;
    }
    fs.sync_dir(snap_dir)?;
    let _repeated_at_the_next_start = home::move_to_db(fs, snap_dir, Some(backend));
    Ok(())
}

fn head_of(files: &Files, name: &str) -> Result<Head, Error> {
    let path = files.snap_dir.join(name);
    let head = files.fs.open(&path, OpenMode::Read).and_then(|file| read_head(&*file));
    head.map_err(failed("read", &path))
}

fn refuse_if(condition: bool, reason: &str) -> io::Result<()> {
    if condition { Err(io::Error::other(reason)) } else { Ok(()) }
}
