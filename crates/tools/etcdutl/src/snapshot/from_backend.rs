//! Restores from a member's backend, or from a copy of it, instead of a snapshot file.
//!
//! The backend is only read. Its WAL is applied to a copy in the working directory of the restore.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    sync::Arc,
};

use api::ids::RaftIndex;
use backend::{
    Backend,
    engine::{self, BackendFile, DATA_NAME, LmdbBackend, LmdbOptions},
    schema,
};
use datadir::DataDir;
use go_flags::{exit::Failure, progress::Step};
use repair::readers::{
    log::Log,
    tail::{self, Tail, Until},
};
use restore::{
    copy::Rows,
    place::{Place, data_dir_of, in_use},
    snapshot::{explain_torn, is_backend, open_backend},
};
use restore_cli::REPORTER;
use vfs::os::OsFs;
use wal::Wal;

use super::create::Restore;
use crate::{exit::io, open};

/// The writes that a backend lacks if nothing is known about its WAL.
const USUAL_LOSS: &str = "A member that shut down gracefully has none, but one that crashed may lack \
                          the writes of its last 10 seconds (or of --backend-batch-interval)";

/// The writes that a copy of a backend lacks.
const COPY_LOSS: &str = "The backend of a member that is running or has crashed may lack the writes \
                         of its last 10 seconds (or of --backend-batch-interval)";

/// The reason why a WAL was not applied in full.
struct Gap {
    /// What was restored, and why no more.
    why: String,
    /// What is known about the missing writes, and how to get them.
    loss: String,
}

impl Gap {
    fn only_backend(why: &str, loss: String) -> Gap {
        Gap { why: format!("only the backend was restored, because {why}"), loss }
    }
}

/// Returns the backend's file if `path` is that file, a copy of it, its directory, or etcd's older
/// database next to it.
pub(crate) fn file_of(path: &Path) -> Option<PathBuf> {
    let newer = open::newer_backend(path);
    let path = newer.as_deref().unwrap_or(path);
    let file = if path.is_dir() { path.join(DATA_NAME) } else { path.to_owned() };
    is_backend(&file).then_some(file)
}

/// Passes the data of the backend in `file` to `write`, which returns its revision, and reports
/// which writes it may lack. `is_alone` is whether the new cluster has only this member.
pub(super) fn restore(
    config: &Restore,
    file: &Path,
    is_alone: bool,
    scratch: &Path,
    write: impl FnOnce(&dyn Rows, Option<&v2store::Store>) -> Result<i64, Failure>,
) -> Result<(), Failure> {
    if !config.skip_hash_check {
        return Err(Failure::error(format!(
            "{} is a member's backend, which has no snapshot hash and may lack the newest writes: \
             to restore it anyway, add --skip-hash-check",
            file.display()
        )));
    }
    if let Some(dir) = data_dir_of(file).map(|root| DataDir::new(&root, None))
        && !dir.has_current_backend()
    {
        let db = dir.snap().join(engine::DB_NAME);
        eprintln!(
            "Warning: etcd has run since this backend was written, so {} has newer data.",
            db.display()
        );
    }
    let place = Place::of(file)?;
    let step = Step::begin(format!("Reading {}", file.display()));
    let Data { copy, tail } = read(file, &place, is_alone, &scratch.join("backend"))?;

    let view = copy.read()?;
    let (index, term) = schema::read_consistent(&*view)?.unwrap_or_default();
    if index.0 == 0 {
        let why = tail.err().map_or(String::new(), |gap| format!(": {}. {}", gap.why, gap.loss));
        return Err(Failure::error(format!("{} has no data{why}", file.display())));
    }
    let v2 = v2store::Store::load(&*view)?;
    drop(view);
    drop(step);

    let revision = write(&&*copy, Some(&v2))?;
    let reached = format!("all writes up to revision {revision} (Raft term {term}, index {index})");
    match tail {
        Ok(tail) => {
            eprintln!(
                "Restored {reached}, including those in the member's WAL. To get only the state of \
                 the file, restore a copy of it from another directory."
            );
            if let Some(warning) = tail.warning() {
                eprintln!(
                    "Warning: {warning} To keep them, restore again with an --initial-cluster that \
                     lists only this member, and add the others as new members."
                );
            }
        }
        Err(Gap { why, loss }) => eprintln!(
            "Warning: {why}. It has {reached}. Any later write is missing, even if it was \
             acknowledged. {loss}."
        ),
    }
    Ok(())
}

/// What a restore writes.
struct Data {
    copy: Arc<dyn Backend>,
    tail: Result<Tail, Gap>,
}

/// Reads the backend in `file`, and may create the directory `work` for a copy.
fn read(file: &Path, place: &Place, is_alone: bool, work: &Path) -> Result<Data, Failure> {
    let without_wal = |backend: BackendFile, why: &str, loss: &str| {
        let tail = Err(Gap::only_backend(why, loss.to_owned()));
        Ok(Data { copy: Arc::new(backend), tail })
    };

    match place {
        Place::Copied => {
            let backend = open_backend(file, REPORTER)?;
            without_wal(backend, "the file is not in a data directory", COPY_LOSS)
        }
        Place::Running => {
            // Fewer commits pass during one copy than during the several scans of a restore.
            let backend = BackendFile::open(&copy_into(file, work)?);
            let backend = backend.map_err(|error| explain_torn(file, error))?;
            if !backend.is_proven {
                return Err(in_use(file).into());
            }
            without_wal(backend, "the member is running", COPY_LOSS)
        }
        Place::Stopped { dir, .. } => {
            // The whole directory may be a copy. Other defects are left to the salvage.
            if let Err(error @ backend::Error::MixedCommits) = BackendFile::open(file) {
                return Err(explain_torn(file, error).into());
            }
            let copy = open_copy(file, work)?;
            Ok(Data { tail: apply_tail(dir, &copy, is_alone)?, copy })
        }
    }
}

/// Copies the backend into the new directory `dir`, and returns the path of the copy.
fn copy_into(file: &Path, dir: &Path) -> Result<PathBuf, Failure> {
    fs::create_dir(dir).map_err(|error| io("mkdir", dir, &error))?;
    let path = dir.join(DATA_NAME);
    // `fs::copy` would also copy the mode of a read-only file.
    let copy = || std::io::copy(&mut File::open(file)?, &mut File::create_new(&path)?);
    copy().map_err(|error| io("copy", file, &error))?;
    Ok(path)
}

/// Copies the backend into `dir` and opens it there.
fn open_copy(file: &Path, dir: &Path) -> Result<Arc<dyn Backend>, Failure> {
    for defect in engine::salvage(&copy_into(file, dir)?)? {
        eprintln!("Warning: {}: {defect}", file.display());
    }

    // LMDB does not validate pages and could crash on a corrupt one, so they are checked first.
    let mut fault = None;
    engine::check_pages(dir, &mut |what| fault = Some(what))?;
    match fault {
        Some(what) => Err(Failure::error(format!("{} is corrupt: {what}", file.display()))),
        None => Ok(Arc::new(LmdbBackend::open(dir, LmdbOptions::default())?)),
    }
}

/// Adds the entries of the member's WAL to `copy`, as far as they can be read.
fn apply_tail(
    dir: &DataDir,
    copy: &Arc<dyn Backend>,
    is_alone: bool,
) -> Result<Result<Tail, Gap>, Failure> {
    let only_backend = |why: &str, loss| Ok(Err(Gap::only_backend(why, loss)));
    let wal = dir.wal().display();
    let (applied, _) = schema::read_consistent(&*copy.read()?)?.unwrap_or_default();
    open::warn_of_torn_tail(dir.wal());
    let (log, corruption) = read_log(dir, applied);
    let (first, last) = log.as_ref().map_or((0, 0), |log| (log.first.0, log.last.index.0));
    let log = log.map_err(tail::Error::from);

    match (log.and_then(|log| apply_log(copy, &log, is_alone)), corruption) {
        (Ok(tail), None) => Ok(tail),
        (Ok(_), Some(error)) => Ok(Err(Gap {
            why: format!(
                "the WAL in {wal} is readable only up to Raft index {last} ({error}), so the \
                 restored data ends in that part"
            ),
            loss: "The number of such writes is unknown".to_owned(),
        })),
        (Err(error @ (tail::Error::Open(_) | tail::Error::Backend(_))), _) => Err(error.into()),
        (Err(tail::Error::BackendBehind(applied)), _) => {
            let mut loss = format!("The gap is from Raft index {} to {last}", applied.next());
            let pending = dir.snap().join(format!("{first:016x}.snap.db"));
            if pending.exists() {
                loss += &format!(
                    ". The member has not loaded the snapshot {}, which ends at Raft index {first}: \
                     restore that file instead or, to include the WAL too, start the member once \
                     and restore again",
                    pending.display()
                );
            }
            only_backend(&format!("the WAL in {wal} begins after Raft index {first}"), loss)
        }
        (Err(error), _) => only_backend(
            &format!("the WAL in {wal} cannot be used ({error})"),
            format!("{USUAL_LOSS}{}", open::missing_wal_advice(dir, &error)),
        ),
    }
}

/// Applies the committed entries of `log`, and then the others if the member `is_alone`.
///
/// The commit index is written lazily, so clients may have seen later entries succeed. A member
/// that is alone keeps them, as in a recovery. Several members must not, because their WALs differ
/// in those entries.
fn apply_log(
    copy: &Arc<dyn Backend>,
    log: &Log,
    is_alone: bool,
) -> Result<Result<Tail, Gap>, tail::Error> {
    let committed = tail::commit(copy, log, Until::Committed)?;
    if !is_alone || committed.uncertain == 0 {
        return Ok(Ok(committed));
    }

    match tail::commit(copy, log, Until::Index(log.last.index)) {
        Ok(tail) => Ok(Ok(tail)),
        Err(error @ tail::Error::Backend(_)) => Err(error),
        Err(error) => Ok(Err(Gap {
            why: format!("the restored data lacks the end of the WAL ({error})"),
            loss: format!("The number of such writes is at most {}", committed.uncertain),
        })),
    }
}

/// Reads the WAL, or else its intact part if that has entries after `applied`. In that case it also
/// returns the error in the rest.
fn read_log(
    dir: &DataDir,
    applied: RaftIndex,
) -> (Result<Log<'static>, wal::Error>, Option<wal::Error>) {
    match Log::read(&OsFs, dir.wal()) {
        Ok(log) => (Ok(log), None),
        Err(error) => match Wal::read_prefix(&OsFs, dir.wal(), applied) {
            Ok(prefix) if prefix.outline.last().0 > applied => {
                (Ok(Log::of(&OsFs, dir.wal(), &prefix)), Some(error))
            }
            _ => (Err(error), None),
        },
    }
}
