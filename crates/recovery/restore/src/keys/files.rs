//! Opens the keys in a snapshot, in a copy of a database, or in a stopped member's data directory.
//!
//! Nothing is written, and the whole source is verified before its first key is returned. No lock
//! is held, so a member can start meanwhile. The read fails once that member writes.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use api::range::KeyRange;
use backend::{
    Backend, Bucket,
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
        let (path, wal) = files_of(path)?;
        // Opening a pipe would wait for a writer.
        snapshot::check_regular(&path)?;
        let file = fs::File::open(&path).map_err(|error| file_error("open", &path, &error))?;
        let before = file.metadata().map_err(|error| file_error("stat", &path, &error))?;
        let load = |backend: Arc<dyn Backend>, has_lost_meta| match &wal {
            Some(wal) => with_wal(backend, wal, &path, range, reporter),
            None if has_lost_meta => {
                Err(snapshot::corrupt(&path, "a meta page is invalid, so a commit may be missing"))
            }
            None => Keys::of(backend, range),
        };

        let keys = if snapshot::is_backend(&path) {
            let backend = snapshot::open_backend(&path, reporter)?;
            let has_lost_meta = backend.has_lost_meta;
            load(Arc::new(backend), has_lost_meta)?
        } else {
            of_bbolt(&path, wal.is_none(), reporter, &load)?
        };
        Ok(Keys { file: Some((file, before)), ..keys })
    }
}

/// Returns the database that `path` means, and its WAL if it is among a member's files.
fn files_of(path: &Path) -> Result<(PathBuf, Option<PathBuf>), Error> {
    let whole = path.canonicalize().map_err(|error| file_error("open", path, &error))?;
    // Any part of a data directory may be a link, so either spelling may show its layout.
    let mut names = Vec::from_iter(std::path::absolute(path).into_iter().chain([whole.clone()]));
    let is_dir = whole.is_dir() && data_dir_of(path).is_none();
    if is_dir {
        let snaps =
            names.into_iter().flat_map(|dir| [dir.join("member/snap"), dir.join("snap"), dir]);
        let snaps = snaps.filter(|dir| dir.ends_with("snap") && dir.try_exists().unwrap_or(true));
        names = snaps.map(|snap| snap.join(DB_NAME)).collect();
    }
    let Some(db) = names.first() else {
        return Err(Error::other(format!(
            "{} is not a data directory, because it has no member/snap: name a snapshot or a `db` \
             file, or give a continuous backup as file://{}",
            path.display(),
            whole.display()
        )));
    };

    let Some(dir) = names.iter().find_map(|db| data_dir_of(db)).map(|root| locate(&root)) else {
        // A copy of `member` may have another name.
        let beside = names.iter().filter(|db| db.ends_with("snap/db"));
        let mut wals = beside.filter_map(|db| Some(db.parent()?.with_file_name("wal")));
        let wal = wals.clone().find(|wal| wal.symlink_metadata().is_ok());
        return Ok(if is_dir { (db.clone(), wal.or(wals.next())) } else { (path.to_owned(), wal) });
    };
    if dir.has_backend() && matches!(Place::of(&dir.backend_file())?, Place::Running) {
        return Err(in_use(path));
    }
    Ok((current_database(&dir), Some(dir.wal().to_owned())))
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
    load: &(dyn Fn(Arc<dyn Backend>, bool) -> Result<Keys, Error> + Sync),
) -> Result<Keys, Error> {
    let name = path.display();
    let is_unlocked = snapshot::open(path)?.try_lock(Share::Readers);
    if !is_unlocked.map_err(|error| file_error("lock", path, &error))? {
        return Err(in_use(path));
    }
    let db = open_db(path)
        .map_err(|error| Error::other(format!("{name} is truncated or not a snapshot: {error}")))?;
    let mark = db.mark();
    let has_lost_meta = db.has_lost_meta();
    let load = move || {
        for bucket in [Bucket::Key, Bucket::Meta].map(Bucket::name) {
            if db.bucket(bucket.as_bytes())?.is_none() {
                let why = format!("it has no bucket {bucket}, unlike a database of etcd");
                return Err(snapshot::corrupt(path, why));
            }
        }
        load(Arc::new(FileStore::new(db)?), has_lost_meta)
    };

    let (has_checksum, keys) = std::thread::scope(|scope| {
        let loading =
            std::thread::Builder::new().spawn_scoped(scope, load).map_err(Error::other)?;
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
    wal: &Path,
    database: &Path,
    range: &KeyRange,
    reporter: Reporter,
) -> Result<Keys, Error> {
    let unusable = |error| match error {
        tail::Error::Open(_) | tail::Error::Backend(_) => Error::other(error),
        error => Error::other(format!(
            "the WAL in {} cannot be used: {error}. If it is elsewhere, link it to that path. To \
             read the data without the writes that only the WAL has, copy {} to another directory \
             and read the copy",
            wal.display(),
            database.display()
        )),
    };
    if let Ok(Some(torn)) = wal::Wal::torn_tail(&OsFs, wal) {
        (reporter.warn)(&torn.to_string());
    }
    let log = Log::read(&OsFs, wal).map_err(|error| unusable(error.into()))?;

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
