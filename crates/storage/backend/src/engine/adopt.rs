//! Converts the `db` that etcd or `etcdutl snapshot restore` wrote into an LMDB backend.
//!
//! ```text
//! 1  lock `db`, and remove any `oxetcd.adopting` that an earlier attempt left
//! 2  import `db` into `oxetcd.adopting`; the caller checks and corrects the result
//! 3  rename `db` to `db.adopted`          the commit point: until here, etcd can still start
//! 4  rename `oxetcd.adopting` to `oxetcd`
//! 5  move the backend to `db`             a start does that too
//! ```
//!
//! **Invariant:** `oxetcd.adopting` is never reused, and `oxetcd` never appears next to a database.
//! So a backend cannot go stale because etcd ran after an interrupted attempt. After a crash
//! between steps 3 and 4, the next attempt renames `db.adopted` back and starts over.
//!
//! A reversible migration omits steps 3 and 5. The caller must then find out at every start whether
//! etcd has run.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::bbolt::Source;
use api::ids::{RaftIndex, Term};
use vfs::{Fs, os::OsFs};

use crate::{
    Backend, Error, Op,
    home::{self, DB_NAME, STORE_NAME},
    schema, snapshot,
};

use super::{DbFile, LmdbBackend, LmdbOptions, Share, error::io, open_db};

/// The name of etcd's backend after a takeover.
pub const ADOPTED_NAME: &str = "db.adopted";
/// The backend's home once etcd's database is newer, after an export or after etcd has run.
pub const EXPORTED_NAME: &str = "oxetcd.exported";
/// Its home until the takeover is committed.
const UNFINISHED_NAME: &str = "oxetcd.adopting";

/// The bytes between two progress reports.
const PROGRESS_BYTES: u64 = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Adopted {
    /// The last entry that the database had applied, if it records one.
    pub consistent: Option<(RaftIndex, Term)>,
    /// The size of the bbolt file.
    pub bytes: u64,
}

/// A takeover in progress. Dropping it before [`Adoption::commit`] removes what it has written.
pub struct Adoption {
    snap_dir: PathBuf,
    /// The file to import: `db`, or a snapshot from the leader that was about to replace it.
    pub source: PathBuf,
    /// bbolt's locks on `db` and the source. A running etcd holds the one on `db`.
    locks: Vec<DbFile>,
}

impl Adoption {
    /// Whether the next start will take over a database in `snap_dir`.
    pub fn is_due(snap_dir: &Path) -> bool {
        let has = |name| snap_dir.join(name).exists();
        !home::has_backend(&OsFs, snap_dir)
            && (has_database(snap_dir) || has(UNFINISHED_NAME) && has(ADOPTED_NAME))
    }

    /// Locks `db`. Returns `None` if there is nothing to take over.
    pub fn begin(snap_dir: &Path) -> Result<Option<Adoption>, Error> {
        if !Adoption::is_due(snap_dir) {
            return Ok(None);
        }
        let db = snap_dir.join(DB_NAME);
        let path = if has_database(snap_dir) { db.clone() } else { snap_dir.join(ADOPTED_NAME) };
        let mut locks = vec![lock(&path)?];
        // Another process may have finished the takeover before the lock was granted.
        if !Adoption::is_due(snap_dir) {
            return Ok(None);
        }
        if path != db {
            unlock_for_rename(snap_dir, &mut locks);
            rename(snap_dir, ADOPTED_NAME, DB_NAME)?;
            if locks.is_empty() {
                return Adoption::begin(snap_dir);
            }
        }
        Ok(Some(Adoption { snap_dir: snap_dir.to_owned(), source: db, locks }))
    }

    /// Imports `received` instead of `db`. The commit renames it over `db`, as etcd's start would.
    pub fn replace_source(&mut self, received: PathBuf) -> Result<(), Error> {
        self.locks.push(lock(&received)?);
        self.source = received;
        Ok(())
    }

    /// Imports the database and returns the new backend, which must be dropped before the commit.
    /// `progress` receives the bytes imported so far and the size of the file.
    pub fn import(
        &self,
        options: LmdbOptions,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<(LmdbBackend, Adopted), Error> {
        remove_unfinished(&self.snap_dir)?;
        let bytes = DbFile::open(&self.source)?.len();
        let db = open_db(&self.source)?;
        let backend = LmdbBackend::open(&self.snap_dir.join(UNFINISHED_NAME), options)?;
        let mut ops = WithProgress { ops: snapshot::import(&db), done: 0, total: bytes, progress };
        backend.replace(&mut ops)?;
        let view = backend.read()?;
        schema::meta::check_storage_version(&*view)?;
        let consistent = schema::read_consistent(&*view)?;
        drop(view);
        Ok((backend, Adopted { consistent, bytes }))
    }

    /// Makes the imported backend the member's own. `db` is renamed unless `keeps_db` is set, and
    /// is back in place after an error.
    pub fn commit(mut self, keeps_db: bool) -> Result<(), Error> {
        let dir = &self.snap_dir;
        unlock_for_rename(dir, &mut self.locks);
        fs::rename(&self.source, dir.join(DB_NAME)).map_err(io("rename", &self.source))?;
        sync(dir)?;
        // If the revert fails too, the next attempt does it. The first error is the one to report.
        install(dir, keeps_db).inspect_err(|_| drop(Adoption::revert(dir)))
    }

    /// Undoes a commit. Valid only as long as the member has not run on the new backend.
    pub fn revert(snap_dir: &Path) -> Result<(), Error> {
        home::move_to_store(&OsFs, snap_dir, None).map_err(io("move the backend in", snap_dir))?;
        if home::has_stored(&OsFs, snap_dir) {
            rename(snap_dir, STORE_NAME, UNFINISHED_NAME)?;
        }
        if !has_database(snap_dir) {
            rename(snap_dir, ADOPTED_NAME, DB_NAME)?;
        }
        remove_unfinished(snap_dir)
    }
}

impl Drop for Adoption {
    fn drop(&mut self) {
        // Without a database, the next attempt needs this directory to know that it must rename
        // `db.adopted` back.
        if has_database(&self.snap_dir) {
            // Frees the disk space for etcd. The next attempt removes whatever remains.
            let _ = remove_unfinished(&self.snap_dir);
        }
    }
}

/// Runs an [`Adoption`] that takes the rows of `db` as they are. A member must also correct its
/// membership from the WAL, so the server runs the steps itself.
pub fn adopt(
    snap_dir: &Path,
    options: LmdbOptions,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Option<Adopted>, Error> {
    let Some(adoption) = Adoption::begin(snap_dir)? else { return Ok(None) };
    let (backend, adopted) = adoption.import(options, progress)?;
    drop(backend);
    adoption.commit(false)?;
    Ok(Some(adopted))
}

/// Takes the steps from the commit point on.
fn install(dir: &Path, keeps_db: bool) -> Result<(), Error> {
    // A home without a backend has only its locks.
    let store = dir.join(STORE_NAME);
    if !home::has_stored(&OsFs, dir) {
        OsFs.remove_dir_all(&store).map_err(io("remove", &store))?;
    }
    // The old file of an interrupted swap would return as soon as `db` is missing.
    let replaced = home::replaced(&dir.join(DB_NAME));
    if replaced.exists() {
        let outdated = dir.join(home::OUTDATED_NAME);
        fs::rename(&replaced, outdated).map_err(io("rename", &replaced))?;
    }
    if keeps_db {
        return rename(dir, UNFINISHED_NAME, STORE_NAME);
    }

    rename(dir, DB_NAME, ADOPTED_NAME)?;
    rename(dir, UNFINISHED_NAME, STORE_NAME)?;
    home::move_to_db(&OsFs, dir, None).map_err(io("move the backend in", dir))
}

fn has_database(snap_dir: &Path) -> bool {
    home::has_database(&OsFs, snap_dir)
}

fn lock(path: &Path) -> Result<DbFile, Error> {
    let file = DbFile::open(path)?;
    if !file.try_lock(Share::Nobody).map_err(io("lock", path))? {
        return Err(Error::Locked(path.to_owned()));
    }
    Ok(file)
}

/// Closes the locked files if this file system could not rename or replace them otherwise.
fn unlock_for_rename(snap_dir: &Path, locks: &mut Vec<DbFile>) {
    if !vfs::os::renames_open_files(snap_dir) {
        locks.clear();
    }
}

fn remove_unfinished(snap_dir: &Path) -> Result<(), Error> {
    let unfinished = snap_dir.join(UNFINISHED_NAME);
    if unfinished.exists() {
        fs::remove_dir_all(&unfinished).map_err(io("remove", &unfinished))?;
    }
    Ok(())
}

/// Renames durably.
fn rename(dir: &Path, from: &str, to: &str) -> Result<(), Error> {
    let from = dir.join(from);
    fs::rename(&from, dir.join(to)).map_err(io("rename", &from))?;
    sync(dir)
}

fn sync(dir: &Path) -> Result<(), Error> {
    fs::File::open(dir).and_then(|opened| opened.sync_all()).map_err(io("sync", dir))
}

struct WithProgress<'d, 'p> {
    ops: snapshot::Import<'d>,
    done: u64,
    total: u64,
    progress: &'p mut dyn FnMut(u64, u64),
}

impl Iterator for WithProgress<'_, '_> {
    type Item = Result<Op, Error>;

    fn next(&mut self) -> Option<Result<Op, Error>> {
        let op = self.ops.next();
        if let Some(Ok(op)) = &op {
            let before = self.done;
            self.done += op.bytes() as u64;
            if self.done / PROGRESS_BYTES != before / PROGRESS_BYTES {
                (self.progress)(self.done.min(self.total), self.total);
            }
        }
        op
    }
}
