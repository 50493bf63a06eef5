//! The second copy of a member's data that its own files may hold: a database in etcd's format and
//! the WAL that follows it, or a WAL that still has its first entry.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Result, bail, ensure};
use api::ids::RaftIndex;
use backend::{
    Backend,
    engine::{ADOPTED_NAME, DB_NAME, LmdbBackend, LmdbOptions, open_db, read_cluster_buckets},
    snapshot,
};
use repair::readers::{
    log::Log,
    salvage,
    tail::{self, Until},
};
use vfs::os::OsFs;

use crate::{
    db::fill_db,
    examine::open_checked,
    place::{DataDir, Held, rename},
    preflight::Repair,
};

/// The files from which a start without a backend builds a new one.
pub struct OwnCopy {
    database: Option<PathBuf>,
    /// Whether a takeover may have lowered the index of `db.adopted`. The WAL has then reused some
    /// indexes for other writes, which a replay would skip.
    is_doubtful: bool,
}

impl fmt::Display for OwnCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.database {
            Some(path) => write!(f, "{} and the WAL", path.display()),
            None => f.write_str("the WAL"),
        }
    }
}

impl DataDir {
    /// Sets the backend aside, so that the next start builds one from `copy`. Returns its new path.
    pub fn fall_back_to(&self, copy: &OwnCopy) -> Result<Option<PathBuf>> {
        let aside = self.set_backend_aside()?;
        if let Some(adopted) = copy.database.as_ref().filter(|path| !path.ends_with(DB_NAME)) {
            rename(adopted, &adopted.with_file_name(DB_NAME))?;
        }
        fill_db(&self.snap())?;
        Ok(aside)
    }

    /// Returns the copy if the WAL is intact and continues it. The database's keys are not read.
    pub fn own_copy(&self) -> Option<OwnCopy> {
        let log = Log::read(&OsFs, self.wal()).ok()?;
        let has_database = self.has_database();
        let path = self.snap().join(if has_database { DB_NAME } else { ADOPTED_NAME });
        if let Ok(Ok(applied)) = read_cluster_buckets(&path).map(|rows| tail::check(&rows, &log)) {
            let is_doubtful = !has_database && applied > log.first;
            return Some(OwnCopy { database: Some(path), is_doubtful });
        }
        (log.first == RaftIndex(0) && !has_database)
            .then(|| OwnCopy { database: None, is_doubtful: path.exists() })
    }
}

impl Held {
    /// Builds a temporary backend from the copy, and compares it with what is intact in the
    /// member's backend, because etcd's format has no checksums. Returns the number of equal
    /// key-values.
    pub fn verify(&self, copy: &OwnCopy) -> Result<u64> {
        let equal = self.with_trial(|trial| self.replay_and_compare(copy, trial))?;
        ensure!(
            equal > 0 || !copy.is_doubtful,
            "that copy may lack writes, and the backend has no readable key to compare it with"
        );
        Ok(equal)
    }

    fn replay_and_compare(&self, copy: &OwnCopy, trial: &Path) -> Result<u64> {
        let database = copy.database.as_deref().map(open_db).transpose()?;
        // A peer's snapshot needs twice its size, but this database is on the disk already.
        let snapshot_bytes = database.as_ref().map_or(0, |database| database.size() / 2);
        self.dir.preflight(Repair::Rebuild { snapshot_bytes })?;
        let new: Arc<dyn Backend> = Arc::new(LmdbBackend::open(trial, LmdbOptions::default())?);
        if let Some(database) = &database {
            new.replace(&mut snapshot::import(database))?;
        }
        let log = Log::read(&OsFs, self.dir.wal())?;
        tail::commit(&new, &log, Until::Index(log.last.index))?;
        let old = match open_checked(&self.dir.store()) {
            Ok(old) => old,
            Err(error) if matches!(error.downcast_ref(), Some(backend::Error::Locked(_))) => {
                return Err(error);
            }
            Err(_) => return Ok(0),
        };
        match salvage::compare(&old, &*new)? {
            Ok(equal) => Ok(equal),
            Err(row) => bail!("that copy differs from an intact row of the backend ({row})"),
        }
    }
}
