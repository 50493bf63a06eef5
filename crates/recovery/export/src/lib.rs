//! Converts a stopped member's data dir in place so that etcd can start from it
//! (docs/start/rollback.md).
//!
//! The WAL is already in etcd's format and is kept, so the member keeps its ID, its vote and every
//! entry that it has acknowledged. Each step is durable before the next begins:
//!
//! 0. Apply the committed tail of the WAL to the backend, as a start would, and remove obsolete
//!    segments that are corrupt.
//! 1. Write the backend as etcd's database, under a temporary name.
//! 2. Write a `.snap` file and record it in the WAL. etcd then skips the earlier entries, some of
//!    which it may not support, such as a higher cluster version.
//! 3. Move the backend to `oxetcd`, and rename the database to `db`. etcd can start from here on.
//! 4. Rename the backend to `oxetcd.exported`. oxetcd then imports `db` at its next start.
//!
//! In a reversible data dir, step 3 comes before step 2, because etcd can start at any time.
//!
//! **Invariant:** the backend receives only committed entries. After a crash at any point, oxetcd
//! starts with all its data and the export can be repeated. Between steps 3 and 4 there are two
//! databases. Each is a prefix of the same WAL, and neither program starts from a database that is
//! older than the WAL's snapshot record.

#![forbid(unsafe_code)]

mod database;
mod error;
mod plan;
pub mod reversible;
#[cfg(test)]
mod tests;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use api::{
    ids::{RaftIndex, Term},
    raftpb::{Snapshot, SnapshotMetadata},
    walpb,
};
use backend::{
    Backend,
    home::{self, DB_NAME, STORE_NAME},
};
use membership::Version;
use repair::readers::{
    log::{Log, newest_snapshot},
    tail::{self, Tail, Until},
};
use vfs::{Fs, OpenMode, Replacement};
use wal::{CorruptSegment, Keep, Wal};

use error::failed;
use plan::Plan;

pub use backend::engine::EXPORTED_NAME;
pub use error::Error;
pub use plan::{NEWEST, OLDEST, Target, check_v2_keys, release_of};

/// The names of unfinished files. Both programs remove files whose names begin with `tmp` when they
/// start.
const UNFINISHED_DB: &str = "tmp-export-db";
const UNFINISHED_SNAP: &str = "tmp-export-snap";

pub struct Files {
    fs: Arc<dyn Fs>,
    snap_dir: PathBuf,
    wal_dir: PathBuf,
    wal_options: wal::Options,
}

impl Files {
    pub fn new(fs: Arc<dyn Fs>, snap_dir: PathBuf, wal_dir: PathBuf) -> Files {
        let wal_options = wal::Options { zero_fill: false, ..wal::Options::default() };
        Files { fs, snap_dir, wal_dir, wal_options }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exported {
    /// The release that the data dir is for.
    pub release: Version,
    /// The last entry in the database, and the writes that are only in the WAL.
    pub tail: Tail,
    pub bytes: u64,
    /// An obsolete segment that would have kept etcd from starting. Earlier ones were removed too.
    pub removed_segment: Option<CorruptSegment>,
}

/// Exports a stopped member's backend, together with the committed entries that it lacks.
/// `progress` receives the size of each chunk of the database, and the total size.
pub fn export(
    files: &Files,
    backend: Arc<dyn Backend>,
    target: Target,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Exported, Error> {
    let fs = &*files.fs;
    let start = newest_snapshot(fs, &files.wal_dir)?.unwrap_or_default();
    // The WAL's locks keep both programs from starting until the export has finished.
    let options = files.wal_options.clone();
    let (locked, read) = Wal::lock(files.fs.clone(), &files.wal_dir, &start, options, Keep::NONE)?;
    let log = Log::of(fs, &files.wal_dir, &read);
    // The WAL is repaired only if it continues the backend, and is durable before it is applied.
    tail::check(&*backend, &log)?;
    let (mut wal, _) = locked.open()?;

    let [store, aside] = [STORE_NAME, EXPORTED_NAME].map(|name| files.snap_dir.join(name));
    let has_backend = home::has_backend(fs, &files.snap_dir);
    let tail = match has_backend {
        // The file is then a complete snapshot, and etcd does not apply these entries by its own
        // rules.
        true => tail::commit(&backend, &log, Until::FlagsMatter)?,
        // etcd's own database is only read, and etcd replays its tail.
        false => tail::inspect(&*backend, &log)?,
    };

    let view = backend.read()?;
    let plan = Plan::make(&*view, &log, &read, target)?;
    let removed_segment = Wal::last_corrupt_segment(fs, &files.wal_dir)?;
    if let Some(segment) = removed_segment
        && !segment.remove(fs, &files.wal_dir, None)?
    {
        return Err(Error::Segment(segment));
    }

    if has_backend {
        fs.remove_dir_all(&aside).map_err(failed("remove", &aside))?;
    }
    let bytes =
        database::write(fs, &files.snap_dir, &*view, &plan.changes, &mut |bytes, total| {
            progress(bytes, total);
            Ok(())
        })?;
    drop(view);
    // etcd's own database must be closed before it is replaced.
    let backend = has_backend.then_some(backend);

    // etcd can start from a reversible data dir at any time, so its file must not fall behind the
    // record.
    let is_reversible = has_backend && home::has_database(fs, &files.snap_dir);
    if is_reversible {
        rename(fs, &files.snap_dir, UNFINISHED_DB, DB_NAME)?;
    }
    write_snap(files, &plan.cut, plan.v2_store)?;
    wal.save(Some(&plan.hard_state), &[])?;
    wal.save_snapshot(&plan.cut)?;
    if !is_reversible {
        install_database(files, backend.as_deref())?;
    }

    if let Some(backend) = backend {
        // The backend stays locked, unless the file system does not move open files.
        if fs.rename(&store, &aside).is_err() {
            backend.close();
            fs.rename(&store, &aside).map_err(failed("rename", &store))?;
        }
        fs.sync_dir(&files.snap_dir).map_err(failed("sync", &files.snap_dir))?;
    }
    Ok(Exported { release: plan.release, tail, bytes, removed_segment })
}

/// Renames the finished database to `db`. If the backend is there, it makes way.
fn install_database(files: &Files, backend: Option<&dyn Backend>) -> Result<(), Error> {
    let Files { fs, snap_dir, .. } = files;
    let moved = home::move_to_store(&**fs, snap_dir, backend);
    let installed = moved
        .map_err(failed("move the backend in", snap_dir))
        .and_then(|()| rename(&**fs, snap_dir, UNFINISHED_DB, DB_NAME));

    // Start scripts would take a directory without `db` for empty.
    if installed.is_err() && home::content(&**fs, snap_dir) == home::Content::Missing {
        let _repeated_at_the_next_start = home::move_to_db(&**fs, snap_dir, backend);
    }
    installed
}

/// Writes a `.snap` file atomically, because the WAL may refer to an existing file of that name.
fn write_snap(files: &Files, cut: &walpb::Snapshot, v2_store: String) -> Result<(), Error> {
    let walpb::Snapshot { index, term, conf_state } = cut.clone();
    let metadata = Some(SnapshotMetadata { conf_state, index, term });
    let content = wal::snap::encode(&Snapshot { data: v2_store.into(), metadata });
    let dir = &files.snap_dir;
    let path = dir.join(wal::snap::name(Term(term), RaftIndex(index)));
    Replacement::write(&*files.fs, dir.join(UNFINISHED_SNAP), OpenMode::CreateNew, &content)
        .and_then(|new| new.rename(&path))
        .and_then(|()| files.fs.sync_dir(dir))
        .map_err(failed("write", &path))
}

/// Renames a file in `dir` durably.
fn rename(fs: &dyn Fs, dir: &Path, from: &str, to: &str) -> Result<(), Error> {
    let from = dir.join(from);
    fs.rename(&from, &dir.join(to)).map_err(failed("rename", &from))?;
    fs.sync_dir(dir).map_err(failed("sync", dir))
}
