//! Finds and opens database files, with bbolt's file lock and with helpful errors for the wrong
//! kind of file.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use backend::{
    Backend,
    bbolt::{self, Db},
    engine::{DB_NAME, DbFile, Share, read_cluster_buckets},
    home,
    schema::read_consistent,
};
use datadir::{DataDir, describe_mark};
use go_flags::{exit::Failure, progress::Step};
use repair::readers::{log::Log, tail};
use restore::place::{data_dir_of, locate};
use vfs::os::OsFs;

use crate::exit::io;

/// The pause between two attempts to take a lock.
const RETRY: Duration = Duration::from_millis(50);

/// How long to wait for a lock. `None` waits indefinitely.
pub(crate) type Timeout = Option<Duration>;

/// The database of a data dir.
pub(crate) enum Database {
    /// etcd's bbolt file.
    File(PathBuf),
    /// The directory of oxetcd's backend.
    Store(PathBuf),
}

/// Finds the database of a data dir. Fails with etcd's error if there is none.
pub(crate) fn find(data_dir: &Path) -> Result<Database, Failure> {
    let snap = data_dir.join("member/snap");
    if DataDir::new(data_dir, None).has_current_backend() {
        return Ok(Database::Store(home::dir(&OsFs, &snap)));
    }
    let file = snap.join(DB_NAME);
    exists(&file)?;
    Ok(Database::File(file))
}

/// Fails if the file does not exist.
pub(crate) fn exists(path: &Path) -> Result<(), Failure> {
    fs::metadata(path).map(drop).map_err(|error| with_advice(path, io("stat", path, &error)))
}

/// Returns the backend's home if `path` is the older database that a reversible member keeps for
/// etcd, the placeholder, or the empty database that a failed start of etcd has left.
pub(crate) fn newer_backend(path: &Path) -> Option<PathBuf> {
    let dir = DataDir::new(&data_dir_of(path)?, None);
    let is_db = path.canonicalize().ok()? == dir.snap().join(DB_NAME).canonicalize().ok()?;
    let is_empty = || {
        let applied = read_cluster_buckets(path).and_then(|db| read_consistent(&*db.read()?));
        matches!(applied, Ok(None) | Err(backend::Error::Bbolt(bbolt::Error::Placeholder)))
    };
    let is_beside = dir.store() != dir.snap() && dir.has_current_backend();
    (is_db && is_beside && (dir.is_reversible() || is_empty())).then(|| dir.store())
}

/// Returns whether `path` is a database in a data dir, and has applied the last entry of its WAL.
fn has_all_writes(path: &Path) -> bool {
    let Some(root) = data_dir_of(path) else { return false };
    let dir = locate(&root);
    let applied = read_cluster_buckets(path).and_then(|db| read_consistent(&*db.read()?));
    let Ok(Some((index, _))) = applied else { return false };
    Log::read(&OsFs, dir.wal()).is_ok_and(|log| log.last.index == index)
}

/// Warns if the WAL has an unreadable end, which the command leaves out. The command reports any
/// other error when it reads the WAL.
pub(crate) fn warn_of_torn_tail(wal_dir: &Path) {
    if let Ok(Some(torn)) = wal::Wal::torn_tail(&OsFs, wal_dir) {
        eprintln!("Warning: {torn}.");
    }
}

/// Returns advice on how to supply a WAL that was not found, or an empty string for any other
/// error.
pub(crate) fn missing_wal_advice(dir: &DataDir, error: &tail::Error) -> String {
    match error {
        tail::Error::Wal(wal::Error::FileNotFound) => format!(
            ". If the member's WAL directory still exists elsewhere, move or link it to {} and run \
             this command again to include its writes",
            dir.wal().display()
        ),
        _ => String::new(),
    }
}

/// Adds the next step if `path` is an oxetcd backend, or the place where etcd would have its
/// database.
fn with_advice(path: &Path, failure: Failure) -> Failure {
    let dir = data_dir_of(path).map(|root| DataDir::new(&root, None));
    let dir = dir.filter(|dir| dir.has_backend());
    let Some((restore, dir)) = dir.and_then(|dir| Some((dir.restore_advice()?, dir))) else {
        return failure;
    };
    Failure::error(format!(
        "{failure}; this member's data is in oxetcd's own format: to start a new cluster from \
         it, run `{}` or, even without a WAL, {restore}; or, to create {}, stop the member and \
         run `{}`",
        dir.command("recover"),
        dir.snap().join(DB_NAME).display(),
        dir.command("export")
    ))
}

/// Opens a file that should be a database, without validating it. Warns about the age of one that
/// a reversible member has written, wherever it is now.
pub(crate) fn file(path: &Path) -> Result<DbFile, Failure> {
    let file = restore::snapshot::open(path).map_err(Failure::error).and_then(|file| {
        let name = path.display();
        match Db::open(&file).map(|db| db.mark()) {
            Ok(Some(_)) if has_all_writes(path) => return Ok(file),
            Err(error @ bbolt::Error::Placeholder) => {
                return Err(Failure::error(format!("{name}: {error}")));
            }
            Ok(Some(mark)) => eprintln!(
                "Warning: {name} is the copy that an oxetcd member kept for a rollback to etcd. It \
                 has the member's data as of {}, and lacks any later writes.",
                describe_mark(mark)
            ),
            _ => {}
        }
        match newer_backend(path) {
            Some(_) => Err(Failure::error(format!(
                "{name} lacks the writes in the WAL since its last renewal, if any"
            ))),
            None => Ok(file),
        }
    });
    file.map_err(|failure| with_advice(path, failure))
}

/// Opens the database in a snapshot file, and verifies its hash unless `skip` is set.
pub(crate) fn verified(path: &Path, skip: bool) -> Result<DbFile, Failure> {
    Ok(restore::snapshot::verified(file(path)?, path, skip, restore_cli::REPORTER)?)
}

/// Opens a bbolt file, and waits up to `timeout` for its lock.
pub(crate) fn open_db(path: &Path, share: Share, timeout: Timeout) -> Result<Db<DbFile>, Failure> {
    let file = file(path)?;
    let until = timeout.map(|timeout| Instant::now() + timeout);
    let mut waiting = None;
    while !file.try_lock(share).map_err(|error| io("lock", path, &error))? {
        if until.is_some_and(|until| until <= Instant::now()) {
            return Err(Failure::error("timeout"));
        }
        waiting.get_or_insert_with(|| {
            Step::begin(format!("Waiting for the lock on {}", path.display()))
        });
        std::thread::sleep(RETRY);
    }
    Db::open(file).map_err(Failure::error)
}
