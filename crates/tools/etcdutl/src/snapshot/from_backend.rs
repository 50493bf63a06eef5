//! Restores from a member's backend instead of a snapshot file. This is the last resort when the WAL is lost.
//!
//! The backend is only read: all work is done on a copy in the working directory of the restore.

use std::{
    fs::{self, File, TryLockError},
    path::{Path, PathBuf},
    sync::Arc,
};

use backend::{
    Backend,
    engine::{self, DATA_NAME, LmdbBackend, LmdbOptions},
    schema,
};
use datadir::DataDir;
use go_flags::exit::Failure;
use repair::{log::Log, tail};
use vfs::os::OsFs;

use super::{Restore, Scratch, restore_with_v2};
use crate::{backup::write_image, exit::io, open, progress::Step};

/// Returns the backend's file if `path` is that file, a copy of it, or its directory.
pub(super) fn file_of(path: &Path) -> Option<PathBuf> {
    let file = if path.is_dir() { path.join(DATA_NAME) } else { path.to_owned() };
    open::is_backend(&file).then_some(file)
}

/// Creates the data dir from the backend in `file`, and reports which writes it may lack.
pub(super) fn restore(config: &Restore, file: &Path, scratch: &Scratch) -> Result<(), Failure> {
    if !config.skip_hash_check {
        return Err(Failure::error(format!(
            "{} is a member's backend, which has no snapshot hash and may lack the newest writes: \
             to restore it anyway, add --skip-hash-check",
            file.display()
        )));
    }
    let _stopped = exclude_member(file)?;
    let step = Step::begin(format!("Reading {}", file.display()));
    let (dir, snapshot) = (scratch.path.join("backend"), scratch.path.join("db"));
    let copy = open_copy(file, &dir)?;
    let tail = apply_tail(file, &copy)?;

    let view = copy.read()?;
    let (index, _) = schema::read_consistent(&*view)?.unwrap_or_default();
    if index.0 == 0 {
        let why = tail.err().map_or(String::new(), |why| format!(", and {why}"));
        return Err(Failure::error(format!("{} has no data{why}", file.display())));
    }
    let v2 = v2store::Store::load(&*view)?;
    drop(view);
    write_image(&*copy, &snapshot)?;
    drop((copy, step));
    fs::remove_dir_all(&dir).map_err(|error| io("remove", &dir, &error))?;

    let revision = restore_with_v2(&Restore { snapshot, ..config.clone() }, Some(&v2), scratch)?;
    let reached = format!("all writes up to revision {revision} (Raft index {index})");
    match tail {
        Ok(tail) => {
            eprintln!("Restored {reached}, including the committed entries in the member's WAL.");
            tail.warning().inspect(|warning| eprintln!("Warning: {warning}"));
        }
        Err(why) => eprintln!(
            "Warning: only the backend was restored, because {why}. It has {reached}. Any later \
             write is missing, even if it was acknowledged. A member that shut down gracefully has \
             none, but one that crashed may lack the writes of its last 10 seconds (or of \
             --backend-batch-interval). If clients may have seen later revisions, restore with \
             --bump-revision and --mark-compacted."
        ),
    }
    Ok(())
}

/// Keeps the member from running while the result lives, because a copy of a changing file is corrupt.
fn exclude_member(file: &Path) -> Result<Option<File>, Failure> {
    let path = file.with_file_name("LOCK");
    let lock = match File::open(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        lock => lock.map_err(|error| io("open", &path, &error))?,
    };
    match lock.try_lock_shared() {
        Ok(()) => Ok(Some(lock)),
        Err(TryLockError::Error(error)) => Err(io("lock", &path, &error)),
        Err(TryLockError::WouldBlock) => Err(Failure::error(format!(
            "{} is in use: stop the member first, or use `etcdctl snapshot save`",
            file.display()
        ))),
    }
}

/// Copies the backend into `dir` and opens it there.
fn open_copy(file: &Path, dir: &Path) -> Result<Arc<dyn Backend>, Failure> {
    fs::create_dir(dir).map_err(|error| io("mkdir", dir, &error))?;
    // `fs::copy` would also copy the mode of a read-only file.
    let copy =
        || std::io::copy(&mut File::open(file)?, &mut File::create_new(dir.join(DATA_NAME))?);
    copy().map_err(|error| io("copy", file, &error))?;
    // The engine follows a corrupt page wherever it leads.
    let mut fault = None;
    engine::check_pages(dir, &mut |what| fault = Some(what))?;
    match fault {
        Some(what) => Err(Failure::error(format!("{} is corrupt: {what}", file.display()))),
        None => Ok(Arc::new(LmdbBackend::open(dir, LmdbOptions::default())?)),
    }
}

/// Adds the committed entries of the member's WAL to `copy`, or returns why that WAL cannot be used.
fn apply_tail(file: &Path, copy: &Arc<dyn Backend>) -> Result<Result<tail::Tail, String>, Failure> {
    let Some(root) = open::data_dir_of(file) else {
        return Ok(Err("the file is not in a data directory".to_owned()));
    };
    let Ok(dir) = DataDir::locate(&root, None) else {
        return Ok(Err("the member's separate WAL directory was not found".to_owned()));
    };
    let log = Log::read(&OsFs, dir.wal()).map_err(tail::Error::from);
    match log.and_then(|log| tail::commit(copy, &log)) {
        Err(error @ (tail::Error::Open(_) | tail::Error::Backend(_))) => Err(error.into()),
        tail => Ok(tail
            .map_err(|why| format!("the WAL in {} cannot be used ({why})", dir.wal().display()))),
    }
}
