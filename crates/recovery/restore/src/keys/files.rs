//! Opens the keys in a snapshot, in a copy of a database, or in a stopped member's data directory.
//!
//! Nothing is written, and the whole source is verified before its first key is returned. Its locks
//! are then released, so that a long read does not keep a member from starting.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use api::range::KeyRange;
use backend::{
    Backend,
    engine::{DB_NAME, Share, open_db},
    snapshot::FileStore,
};
use datadir::{DataDir, describe_mark};
use repair::readers::{log::Log, tail};
use vfs::os::OsFs;

use super::Keys;
use crate::{
    Error, Reporter,
    fetch::file_error,
    place::{Place, data_dir_of, in_use, locate},
    snapshot,
};

impl Keys {
    /// Opens a file or a data directory, of which only the keys of `range` will be read.
    pub fn open(path: &Path, range: &KeyRange, reporter: Reporter) -> Result<Keys, Error> {
        let dir = data_dir(path)?;
        let place = match dir.as_ref().filter(|dir| dir.has_backend()) {
            Some(dir) => Place::of(&dir.backend_file())?,
            None => Place::Copied,
        };
        if matches!(place, Place::Running) {
            return Err(in_use(path));
        }

        // A database that is copied with its path has no WAL.
        let dir = dir.filter(|dir| path.is_dir() || dir.wal().exists());
        let path = dir.as_ref().map_or(path.to_owned(), current_database);
        let file = fs::File::open(&path).map_err(|error| file_error("open", &path, &error))?;
        let before = file.metadata().map_err(|error| file_error("stat", &path, &error))?;
        let load = |backend| match &dir {
            Some(dir) => with_wal(backend, dir, &path, range, reporter),
            None => Keys::of(backend, range),
        };

        let keys = match snapshot::is_backend(&path) {
            true => load(Arc::new(snapshot::open_backend(&path, reporter)?))?,
            false => of_bbolt(&path, dir.is_none(), reporter, &load)?,
        };
        Ok(Keys { file: Some((file, before)), ..keys })
    }
}

/// Returns the data directory that `path` is, or is a part of.
fn data_dir(path: &Path) -> Result<Option<DataDir>, Error> {
    if !path.is_dir() {
        return Ok(data_dir_of(path).map(|root| locate(&root)));
    }

    let whole = path.canonicalize().map_err(|error| file_error("stat", path, &error))?;
    let roots = whole.ancestors().zip(["", "member", "member/snap"]);
    let mut roots = roots.filter(|(_, part)| whole.ends_with(part));
    match roots.find(|(root, _)| root.join("member/snap").is_dir()) {
        Some((root, _)) => Ok(Some(locate(root))),
        None => Err(Error::other(format!(
            "{} is not a data directory, because it has no member/snap: name a snapshot or a `db` \
             file, or give a continuous backup as file://{}",
            path.display(),
            whole.display()
        ))),
    }
}

/// Returns the database that the member's WAL completes.
fn current_database(dir: &DataDir) -> PathBuf {
    let db = dir.snap().join(DB_NAME);
    // To compare the two after a rollback, `has_current_backend` opens the backend for writing.
    let has_etcd_run = dir.is_reversible() && open_db(&db).is_ok_and(|db| !db.is_unmodified());
    if !has_etcd_run && dir.has_current_backend() { dir.backend_file() } else { db }
}

/// Verifies a file in etcd's format while another thread loads it.
fn of_bbolt(
    path: &Path,
    is_copy: bool,
    reporter: Reporter,
    load: &(dyn Fn(Arc<dyn Backend>) -> Result<Keys, Error> + Sync),
) -> Result<Keys, Error> {
    let name = path.display();
    let lock = snapshot::open(path)?;
    if !lock.try_lock(Share::Readers).map_err(|error| file_error("lock", path, &error))? {
        return Err(in_use(path));
    }
    let db = open_db(path)
        .map_err(|error| Error::other(format!("{name} is truncated or not a snapshot: {error}")))?;
    let mark = db.mark();

    let (has_checksum, keys) = std::thread::scope(|scope| {
        let loading = std::thread::Builder::new()
            .spawn_scoped(scope, || load(Arc::new(FileStore::new(db)?)))
            .map_err(Error::other)?;
        let has_checksum = snapshot::verify(path, reporter)?;
        let keys = loading.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok::<_, Error>((has_checksum, keys))
    })?;

    if !has_checksum {
        (reporter.warn)(&format!(
            "{name} has no checksum, so its structure was verified, but not its values"
        ));
    }
    if let Some(mark) = mark.filter(|_| is_copy) {
        (reporter.warn)(&format!(
            "{name} is the copy that an oxetcd member kept for a rollback to etcd, and lacks the \
             writes after {}",
            describe_mark(mark)
        ));
    }
    Ok(keys)
}

/// Adds the committed writes that only the WAL has, in memory.
fn with_wal(
    backend: Arc<dyn Backend>,
    dir: &DataDir,
    database: &Path,
    range: &KeyRange,
    reporter: Reporter,
) -> Result<Keys, Error> {
    let unusable = |error| match error {
        tail::Error::Open(_) | tail::Error::Backend(_) => Error::other(error),
        error => Error::other(format!(
            "the WAL in {} cannot be used: {error}. To read the data without the writes that only \
             the WAL has, copy {} to another directory and read the copy",
            dir.wal().display(),
            database.display()
        )),
    };
    if let Ok(Some(torn)) = wal::Wal::torn_tail(&OsFs, dir.wal()) {
        (reporter.warn)(&torn.to_string());
    }
    let log = Log::read(&OsFs, dir.wal()).map_err(|error| unusable(error.into()))?;

    let (keys, tail) = match tail::inspect(&*backend, &log).map_err(unusable)? {
        tail if !tail.has_committed => (Keys::of(backend, range)?, tail),
        _ => {
            let (state, tail) = tail::load(backend, &log).map_err(unusable)?;
            let keys = Keys::new(state.store.clone(), &state.auth());
            (keys, tail)
        }
    };
    if let Some(warning) = tail.warning() {
        (reporter.warn)(&warning);
    }
    Ok(keys)
}
