//! Reads the Raft state of a stopped member from its files.

use std::{fs, path::Path, sync::Arc};

use anyhow::{Context, Result};
use api::ids::RaftIndex;
use backend::{
    engine::{self, Adoption, LmdbBackend, LmdbOptions, STORE_NAME},
    home,
    mem::MemBackend,
};
use repair::{
    readers::tail,
    reports::{Fault, MemberReport},
};
use vfs::os::{Lockable, OsFs};

use crate::place::{At, Held, flock, rename, with_suffix};

impl Held {
    /// Keeps oxetcd and etcd from opening the backend until the result is dropped. Fails if either
    /// is running.
    pub fn lock_backend(&self) -> Result<Option<Lockable>, backend::Error> {
        let db = self.dir.snap().join(engine::DB_NAME);
        let store = self.dir.has_backend().then(|| engine::hold(&self.dir.store())).transpose()?;
        // etcd cannot be running on a file that is missing or cannot be opened.
        match flock(&db, false) {
            Ok(None) => Err(backend::Error::Locked(db)),
            lock => Ok(store.or(lock.ok().flatten())),
        }
    }

    /// Reads the WAL and every page and row of the backend. Returns `None` if a member is running
    /// on them.
    pub fn examine(&self) -> Result<Option<MemberReport>> {
        match self.lock_backend() {
            Err(backend::Error::Locked(_)) => return Ok(None),
            lock => drop(lock?),
        }
        examine(self.dir.wal(), &self.dir.snap()).map(Some)
    }

    /// Describes what a recovery would do with each corrupt row of a stopped member. Fails if the
    /// corruption is of a kind that dropping rows does not repair.
    pub fn corrupt_rows(&self) -> Result<Vec<String>> {
        let store = self.dir.store();
        let survey = |store: &Path| -> Result<_> {
            Ok(repair::readers::salvage::survey(&open_checked(store)?)?.rows)
        };
        let Some(page) = corrupt_page(&store)? else { return survey(&store) };
        self.with_trial(|trial| {
            engine::copy_readable(&store, trial)?;
            Ok([vec![left_out(&page)], survey(trial)?].concat())
        })
    }

    /// Runs `work` with the path for a temporary backend.
    pub(crate) fn with_trial<T>(&self, work: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
        let trial = with_suffix(&self.dir.snap().join(STORE_NAME), "trial");
        let clear = || match trial.exists() {
            true => fs::remove_dir_all(&trial).at("remove", &trial),
            false => Ok(()),
        };
        clear()?;
        let done = work(&trial);
        clear().and(done)
    }
}

/// Opens a backend after checking its pages, because LMDB follows the pointers of a corrupt page
/// unchecked.
pub fn open_checked(store: &Path) -> Result<LmdbBackend> {
    if let Some(what) = corrupt_page(store)? {
        anyhow::bail!("the backend is corrupt: {what}");
    }
    Ok(LmdbBackend::open(store, LmdbOptions::default())?)
}

/// Replaces a temporary backend that has corrupt pages with a copy of the others. Returns a
/// sentence about that.
pub(crate) fn drop_corrupt_pages(store: &Path) -> Result<Option<String>> {
    let Some(page) = corrupt_page(store)? else { return Ok(None) };
    let corrupt = with_suffix(store, "corrupt");
    rename(store, &corrupt)?;
    engine::copy_readable(&corrupt, store)?;
    fs::remove_dir_all(&corrupt).at("remove", &corrupt)?;
    Ok(Some(left_out(&page)))
}

fn left_out(page: &str) -> String {
    format!("{page}; corrupt pages are left out")
}

fn corrupt_page(store: &Path) -> Result<Option<String>> {
    let _lock = engine::hold(store)?;
    let mut page = None;
    engine::check_pages(store, &mut |what| page = Some(what))?;
    Ok(page)
}

pub(crate) fn examine(wal: &Path, snap: &Path) -> Result<MemberReport> {
    let (mut report, log) = MemberReport::of_log(&OsFs, wal)
        .with_context(|| format!("{} does not contain a valid WAL", wal.display()))?;
    let first = log.as_ref().map_or(0, |log| log.first.0);
    let is_wal_intact = report.fault.is_none();

    if home::has_backend(&OsFs, snap) {
        match open_store(&home::dir(&OsFs, snap))? {
            Ok(backend) => report.read_backend(Arc::new(backend), log.as_ref()).map_err(explain)?,
            Err(fault) => report.note(fault),
        }
    } else if Adoption::is_due(snap) {
        report.note(Fault::Unopened);
    } else {
        // A WAL that still has its first entry rebuilds the backend.
        report.read_backend(Arc::new(MemBackend::new()), log.as_ref().filter(|_| first > 0))?;
        if report.last.is_some_and(|last| last.index > RaftIndex(0)) {
            report.note(Fault::NoBackend);
        }
    }

    // A backend that is behind the WAL is not corrupt if the next start loads a peer's snapshot.
    let is_behind = report.revision > 0 && report.applied.0 < first;
    if is_wal_intact && is_behind && snap.join(format!("{first:016x}.snap.db")).exists() {
        report.fault = Some(Fault::Unopened);
    }
    Ok(report)
}

fn explain(error: tail::Error) -> anyhow::Error {
    match error {
        tail::Error::OtherHistory(_) => {
            anyhow::anyhow!("{error}; specify the WAL of this data directory with --wal-dir")
        }
        error => error.into(),
    }
}

/// Opens a backend, or returns the corruption that prevents that.
pub(crate) fn open_store(store: &Path) -> Result<Result<LmdbBackend, Fault>> {
    if let Some(what) = corrupt_page(store)? {
        return Ok(Err(Fault::Files(format!("its backend is corrupt: {what}"))));
    }
    match LmdbBackend::open(store, LmdbOptions::default()) {
        Err(error) if error.is_corruption() => Ok(Err(Fault::Files(error.to_string()))),
        backend => Ok(Ok(backend?)),
    }
}
