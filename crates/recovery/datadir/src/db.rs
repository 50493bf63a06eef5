//! Changes what stands at `member/snap/db` of a stopped member.
//!
//! **Invariant:** a directory that holds a member has that file, because start scripts take one
//! without it for an empty volume.

use std::{
    io::Write,
    path::{Path, PathBuf},
};

use anyhow::Result;
use backend::{
    Backend,
    engine::{LmdbBackend, LmdbOptions},
    home::{self, Content, DB_NAME, OUTDATED_NAME, STORE_NAME},
    mem::MemBackend,
    schema::read_consistent,
    snapshot::DbSnapshot,
};
use vfs::{Fs, OpenMode, Replacement, os::OsFs};

use crate::{
    aside::set_aside,
    place::{At, DataDir, rename, sync},
};

/// Makes the backend `db`, or else an empty one, unless a database for etcd is there.
pub(crate) fn fill_db(snap: &Path) -> Result<()> {
    if home::has_database(&OsFs, snap) {
        return Ok(());
    }
    if !home::has_backend(&OsFs, snap) {
        LmdbBackend::open(&snap.join(STORE_NAME), LmdbOptions::default())?;
    }
    home::move_to_db(&OsFs, snap, None).at("move the backend in", snap)
}

/// Gives a directory an empty database, so that both programs load the snapshot that a repair has
/// put there. Without the file, etcd 3.5 would delete that snapshot.
pub(crate) fn write_empty_database(snap: &Path) -> Result<()> {
    let mut content = Vec::new();
    DbSnapshot::plan(&*MemBackend::new().read()?)?.write(&mut |chunk| content.write_all(&chunk))?;
    let path = snap.join(DB_NAME);
    Replacement::write(&OsFs, snap.join("tmp-empty-db"), OpenMode::CreateNew, &content)
        .and_then(|new| new.rename(&path))
        .at("write", &path)?;
    sync(snap)
}

impl DataDir {
    /// Returns whether the backend may have data. A refused start and a repair leave an empty one.
    pub fn has_applied(&self) -> bool {
        let applied = || {
            let backend = LmdbBackend::open(&self.store(), LmdbOptions::default())?;
            read_consistent(&*backend.read()?)
        };
        self.has_backend() && !matches!(applied(), Ok(None))
    }

    /// Sets the data aside before a rebuild, and returns where the backend is now. That includes
    /// the database of a reversible member, which was written from that backend.
    pub fn empty_db(&self) -> Result<Option<PathBuf>> {
        let snap = self.snap();
        let damaged = snap.join("db.damaged");
        if self.is_reversible() && self.has_database() && !damaged.exists() {
            rename(&snap.join(DB_NAME), &damaged)?;
        }

        let aside = self.set_backend_aside()?;
        if self.is_reversible() { write_empty_database(&snap) } else { fill_db(&snap) }?;
        Ok(aside)
    }

    /// Moves a corrupt backend, if there is one, to a directory whose path it returns.
    pub(crate) fn set_backend_aside(&self) -> Result<Option<PathBuf>> {
        let snap = self.snap();
        if !self.has_backend() {
            return Ok(None);
        }
        home::move_to_store(&OsFs, &snap, None).at("move the backend in", &snap)?;
        set_aside(&snap.join(STORE_NAME), "damaged").map(Some)
    }

    /// Renames a directory in `member/snap`, in place of an earlier one with the new name.
    pub(crate) fn supersede(&self, name: &str, new_name: &str) -> Result<()> {
        let aside = self.snap().join(new_name);
        OsFs.remove_dir_all(&aside).at("remove", &aside)?;
        rename(&self.snap().join(name), &aside)
    }

    /// Makes the backend of a member that has just opened it `db`, unless that is the place of
    /// etcd's database. Returns the new path of other data that was there or in `oxetcd`, because
    /// nothing may take that for current.
    pub fn settle(&self, backend: &dyn Backend) -> Result<Option<PathBuf>> {
        let snap = self.snap();
        let keeps_db = self.is_reversible() || self.manager().is_some();
        let outdated = match home::content(&OsFs, &snap) {
            Content::Database | Content::Placeholder if keeps_db => return Ok(None),
            Content::Database => {
                rename(&snap.join(DB_NAME), &snap.join(OUTDATED_NAME))?;
                Some(OUTDATED_NAME)
            }
            Content::Backend if home::has_stored(&OsFs, &snap) => {
                self.supersede(STORE_NAME, OUTDATED_STORE)?;
                Some(OUTDATED_STORE)
            }
            _ => None,
        };
        home::move_to_db(&OsFs, &snap, Some(backend)).at("move the backend in", &snap)?;
        Ok(outdated.map(|name| snap.join(name)))
    }
}

pub(crate) const OUTDATED_STORE: &str = "oxetcd.outdated";
