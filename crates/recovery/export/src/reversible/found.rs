//! Examines the database of etcd that a starting member finds, and the entries that follow it.

use api::ids::{ClusterId, RaftIndex, Term};
use apply::Payload;
use backend::{
    Backend,
    bbolt::{self, Db},
    home::DB_NAME,
    schema::meta,
    snapshot,
};
use member_core::transfer::received;
use membership::Membership;
use vfs::OpenMode;
use wal::LogOutline;

use super::{Database, WalActivity, activity::Totals};
use crate::{Error, Files, plan};

/// The `db` of a starting member.
pub(super) struct Found {
    pub(super) database: Database,
    pub(super) marked_ms: Option<u64>,
    /// Whether it is as oxetcd wrote it.
    is_unmodified: bool,
}

/// Describes the file if it belongs to the WAL, whose newest snapshot is at `recorded`. A
/// member never leaves a file that is behind that snapshot, so such a file is an error.
pub(super) fn examine(
    files: &Files,
    log: &LogOutline,
    recorded: RaftIndex,
) -> Option<Result<Found, Error>> {
    let Files { fs, snap_dir, .. } = files;
    let path = snap_dir.join(DB_NAME);
    let file = received::open_unverified(&**fs, &path).ok()?;
    let buckets = snapshot::cluster_buckets(&file).ok()?;
    let view = buckets.read().ok()?;
    let (index, term) = meta::read_consistent(&*view).ok()?.unwrap_or_default();

    let is_usable = match log.term(index) {
        // etcd 3.4 records no term.
        Some(logged) => term == logged || term == Term(0),
        None => index < recorded && fs.exists(&received::received_path(snap_dir, recorded)).ok()?,
    };
    // An empty file has nothing that an operator could want.
    if !is_usable && RaftIndex(0) < index && index < recorded {
        return Some(Err(Error::OlderDatabase { path, index, recorded }));
    }

    let release = plan::release_of(&Membership::load(&*view, ClusterId(0), 0).ok()?);
    let found = Found {
        database: Database { index, bytes: file.size(), release },
        marked_ms: file.mark().map(|mark| mark.unix_ms),
        is_unmodified: file.is_unmodified(),
    };
    is_usable.then_some(Ok(found))
}

/// Returns whether `db` is an incomplete database, or one whose last entry is not `index`.
pub(super) fn is_other_than(files: &Files, index: Option<RaftIndex>) -> bool {
    let path = files.snap_dir.join(DB_NAME);
    let is_incomplete = || {
        let file = files.fs.open(&path, OpenMode::Read).ok()?;
        let (bytes, start) = super::read_head(&*file).ok()?;
        Some(
            matches!(Db::open(start), Err(bbolt::Error::Truncated { expected, .. }) if expected > bytes),
        )
    };
    let applied = || {
        let file = received::open_unverified(&*files.fs, &path).ok()?;
        let buckets = snapshot::cluster_buckets(&file).ok()?;
        Some(meta::read_consistent(&*buckets.read().ok()?).ok()?.unwrap_or_default().0)
    };
    applied().map_or_else(|| is_incomplete() == Some(true), |applied| Some(applied) != index)
}

impl Found {
    /// Reports the applied entries to `activity` again. Returns the work that the file contains.
    pub(super) fn replay(
        &self,
        files: &Files,
        log: &LogOutline,
        applied: RaftIndex,
        activity: &WalActivity,
    ) -> Result<Totals, Error> {
        let Found { database, marked_ms, is_unmodified } = self;
        let recorded = RaftIndex(activity.recorded.get());

        let mut seen = activity.totals();
        let entries = log.entries(&*files.fs, &files.wal_dir, recorded);
        for entry in entries.take(applied.0.saturating_sub(recorded.0) as usize) {
            let entry = entry?;
            let is_contained = entry.index <= database.index.0;
            // etcd has already judged the entries in a file that it wrote.
            if is_contained && !is_unmodified {
                activity.add_size(&entry);
            } else {
                let kind = Payload::decode(&entry).ok().and_then(|it| it.request_kind());
                activity.add_entry(&entry, kind, !entry.data.is_empty());
            }
            if is_contained {
                seen = activity.totals();
            }
        }

        let is_disputed = activity.is_disputed(database.release);
        // A file without the mark is not verified, and its copies would not tell their age.
        if marked_ms.is_none() || database.index < recorded || is_disputed {
            activity.add_change();
        }
        Ok(seen)
    }
}
