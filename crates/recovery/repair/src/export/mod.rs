//! Makes the data dir of a stopped member one that etcd starts from, in place (docs/start/rollback.md).
//!
//! The log is etcd's already and stays, so the member keeps its id, its vote and every entry that it has
//! acknowledged. Each step is durable before the next:
//!
//! ```text
//! 0  the committed tail of the log in the store   as a start would apply it
//! 1  the store as etcd's database, under a temporary name
//! 2  a `.snap` file, then its record in the log   etcd does not replay what is before it: entries that
//!                                                 it may not know, such as a higher cluster version
//! 3  the database renamed to `db`                 from here on etcd starts
//! 4  the store renamed to `oxetcd.exported`       from here on oxetcd adopts `db` at its start
//! ```
//!
//! In a reversible data dir, step 3 comes before step 2, because etcd can start at any time.
//!
//! **Architecture invariant:** the store receives nothing but committed entries. After a crash at any point
//! oxetcd starts with all its data, and the export can be repeated. Between 3 and 4 there are two databases;
//! each is a prefix of the one log, and neither program starts from one that the log has left behind.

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

use crate::{
    log::Log,
    tail::{self, Tail, Until},
};
use api::{
    ids::{RaftIndex, Term},
    raftpb::{Snapshot, SnapshotMetadata},
    walpb,
};
use backend::{
    Backend,
    engine::{DB_NAME, STORE_NAME},
};
use membership::Version;
use vfs::{Fs, OpenMode};
use wal::{Keep, Wal};

use error::failed;
use plan::Plan;

pub use backend::engine::EXPORTED_NAME;
pub use error::Error;
pub use plan::{NEWEST, OLDEST, Target, check_v2_keys, release_of};

/// The names of unfinished files. A start of either program removes what begins with `tmp`.
const UNFINISHED_DB: &str = "tmp-export-db";
const UNFINISHED_SNAP: &str = "tmp-export-snap";

/// The files of a member.
pub struct Files {
    fs: Arc<dyn Fs>,
    snap_dir: PathBuf,
    wal_dir: PathBuf,
    wal_options: wal::Options,
}

impl Files {
    /// Names `member/snap` of the data dir, and the folder of the log.
    pub fn new(fs: Arc<dyn Fs>, snap_dir: PathBuf, wal_dir: PathBuf) -> Files {
        let wal_options = wal::Options { zero_fill: false, ..wal::Options::default() };
        Files { fs, snap_dir, wal_dir, wal_options }
    }

    /// Returns `member/snap`.
    pub fn snap_dir(&self) -> &Path {
        &self.snap_dir
    }
}

/// The result of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exported {
    /// The release that the data dir is for.
    pub release: Version,
    /// The last entry in the database, and the writes that are only in the WAL.
    pub tail: Tail,
    /// The size of the database.
    pub bytes: u64,
}

/// Exports a backend that no member uses any more, together with the committed entries that it lacks.
/// `progress` receives the size of each piece of the database, and that of the whole.
pub fn export(
    files: &Files,
    backend: &Arc<dyn Backend>,
    target: Target,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Exported, Error> {
    let fs = &*files.fs;
    let records = Wal::newest_snapshots(fs, &files.wal_dir)?;
    let start = records.into_iter().max_by_key(|record| record.index).unwrap_or_default();
    // The locks of the log keep both programs away until the end.
    let options = files.wal_options.clone();
    let (mut wal, read) =
        Wal::open_keeping(files.fs.clone(), &files.wal_dir, &start, options, Keep::NONE)?;
    let log = Log::of(fs, &files.wal_dir, &read);
    let [store, aside] = [STORE_NAME, EXPORTED_NAME].map(|name| files.snap_dir.join(name));
    let has_store = fs.exists(&store).map_err(failed("stat", &store))?;
    let tail = match has_store {
        // The file is then a complete snapshot, and etcd does not apply these entries by its own rules.
        true => tail::commit(backend, &log, Until::FlagsMatter)?,
        // etcd's own database is only read, and etcd replays its tail.
        false => tail::inspect(&**backend, &log)?,
    };
    let view = &*backend.read()?;
    let plan = Plan::make(view, &log, &read, target)?;

    if has_store {
        fs.remove_dir_all(&aside).map_err(failed("remove", &aside))?;
    }
    let bytes = database::write(fs, &files.snap_dir, view, &plan.changes, &mut |bytes, total| {
        progress(bytes, total);
        Ok(())
    })?;
    // etcd can start from a reversible data dir at any time, so its file must not fall behind the record.
    let db = files.snap_dir.join(DB_NAME);
    let is_reversible = has_store && fs.exists(&db).map_err(failed("stat", &db))?;
    if is_reversible {
        rename(fs, &files.snap_dir, UNFINISHED_DB, DB_NAME)?;
    }
    write_snap(files, &plan.cut, plan.v2_store)?;
    wal.save(Some(&plan.hard_state), &[])?;
    wal.save_snapshot(&plan.cut)?;
    if !is_reversible {
        rename(fs, &files.snap_dir, UNFINISHED_DB, DB_NAME)?;
    }
    if has_store {
        rename(fs, &files.snap_dir, STORE_NAME, EXPORTED_NAME)?;
    }
    Ok(Exported { release: plan.release, tail, bytes })
}

/// Writes a `.snap` file. One of that name may be there and counted on: it is replaced in one step.
fn write_snap(files: &Files, cut: &walpb::Snapshot, v2_store: String) -> Result<(), Error> {
    let walpb::Snapshot { index, term, conf_state } = cut.clone();
    let metadata = Some(SnapshotMetadata { conf_state, index, term });
    let content = wal::snap::encode(&Snapshot { data: v2_store.into(), metadata });
    let path = files.snap_dir.join(UNFINISHED_SNAP);
    let file = files.fs.open(&path, OpenMode::Truncate).map_err(failed("open", &path))?;
    file.write_at(&content, 0).and_then(|()| file.sync_all()).map_err(failed("write", &path))?;
    let name = wal::snap::name(Term(term), RaftIndex(index));
    rename(&*files.fs, &files.snap_dir, UNFINISHED_SNAP, &name)
}

/// Renames a file in `dir` durably.
fn rename(fs: &dyn Fs, dir: &Path, from: &str, to: &str) -> Result<(), Error> {
    let from = dir.join(from);
    fs.rename(&from, &dir.join(to)).map_err(failed("rename", &from))?;
    fs.sync_dir(dir).map_err(failed("sync", dir))
}
