//! Reads the standing of a stopped member from its files.

use std::{fs::File, path::Path, sync::Arc};

use anyhow::{Context, Result};
use backend::{
    engine::{self, Adoption, DATA_NAME, LmdbBackend, LmdbOptions, STORE_NAME},
    mem::MemBackend,
};
use repair::standing::{Fault, Standing};
use vfs::os::OsFs;

use crate::place::Held;

impl Held {
    /// Keeps a member from opening the store while the answer lives. Fails if one runs on it.
    pub fn lock_store(&self) -> Result<Option<File>, backend::Error> {
        let store = self.dir.store();
        store.is_dir().then(|| engine::hold(&store)).transpose()
    }

    /// Reads the log and every page and row of the store. Returns `None` if a member runs on them.
    pub fn examine(&self) -> Result<Option<Standing>> {
        match self.lock_store() {
            Err(backend::Error::Locked(_)) => return Ok(None),
            lock => drop(lock?),
        }
        examine(&self.dir.wal, &self.dir.member().join("snap")).map(Some)
    }
}

pub(crate) fn examine(wal: &Path, snap: &Path) -> Result<Standing> {
    let (mut standing, first) = Standing::of_log(&OsFs, wal)
        .with_context(|| format!("{} does not contain a valid WAL", wal.display()))?;
    let store = snap.join(STORE_NAME);
    let is_log_sound = standing.fault.is_none();
    if store.join(DATA_NAME).exists() {
        read_store(&mut standing, &store, first)?;
    } else if Adoption::is_due(snap) || snap.join(engine::DB_NAME).exists() {
        standing.note(Fault::Unopened);
    } else {
        // A log that still has its first entry makes the store anew.
        standing.read_store(Arc::new(MemBackend::new()), first)?;
    }
    let is_behind = standing.revision > 0 && standing.applied < first;
    if is_log_sound && is_behind && snap.join(format!("{first:016x}.snap.db")).exists() {
        standing.fault = Some(Fault::Unopened);
    }
    Ok(standing)
}

fn read_store(standing: &mut Standing, store: &Path, first: u64) -> Result<()> {
    // The engine follows what stands on a damaged page, wherever that leads.
    let (lock, mut page) = (engine::hold(store)?, None);
    engine::check_pages(store, &mut |what| page = Some(what))?;
    drop(lock);
    if let Some(what) = page {
        standing.note(Fault::Files(format!("its backend is corrupt: {what}")));
        return Ok(());
    }
    match LmdbBackend::open(store, LmdbOptions::default()) {
        Err(error) if error.is_damage() => standing.note(Fault::Files(error.to_string())),
        backend => standing.read_store(Arc::new(backend?), first)?,
    }
    Ok(())
}
