//! A data dir on which etcd and oxetcd can run alternately.
//!
//! Such a directory has etcd's database and oxetcd's backend, and each is the result of a prefix of
//! the same WAL. oxetcd writes the database only from data that the backend has committed, so a
//! database that is ahead of the backend shows that etcd has run. oxetcd ignores a database that is
//! behind, because the WAL still has all later entries.

use std::{
    fs,
    io::{ErrorKind, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::Result;
use backend::{
    Backend,
    bbolt::Mark,
    engine::{DB_NAME, EXPORTED_NAME, LmdbBackend, LmdbOptions, has_data, open_db},
    image::{self, Image},
    mem::MemBackend,
    placeholder,
    schema::read_consistent,
};
use serde::{Deserialize, Serialize};
use vfs::os::OsFs;

use crate::{
    Fence,
    examine::open_store,
    notes::Note,
    place::{At, DataDir, rename},
};

/// The marker of a reversible data dir.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reversible {
    /// The release of etcd for which the cluster version is held, until the cluster has one.
    pub release: String,
}

impl Note for Reversible {
    const PATH: &str = "member/snap/oxetcd.reversible";
}

/// Formats the time of a mark and its age, as in `2026-11-21T08:25:35Z (1h5m0s ago)`.
pub fn describe_mark(mark: Mark) -> String {
    let seconds = mark.unix_ms / 1000;
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let time = go_text::time::rfc3339(seconds as i64, None).unwrap_or_default();
    match now.checked_sub(seconds).map(Duration::from_secs) {
        Some(age) => format!("{time} ({} ago)", go_text::duration::format(age)),
        None => format!("{time} (which is ahead of this machine's clock)"),
    }
}

/// Gives a directory an empty database, so that both programs load the snapshot that a repair has
/// put there. Without the file, etcd 3.5 would delete that snapshot.
pub(crate) fn write_empty_database(snap: &Path) -> Result<()> {
    let empty = MemBackend::new();
    let path = snap.join("tmp-empty-db");
    // If a leftover cannot be removed, creating the file reports it.
    let _ = fs::remove_file(&path);
    let file = fs::File::options().write(true).create_new(true).mode(0o600).open(&path);
    let mut file = file.at("create", &path)?;
    Image::plan(&*empty.read()?)?.write(&mut |chunk| file.write_all(&chunk))?;
    file.sync_all().at("sync", &path)?;
    drop(file);
    rename(&path, &snap.join(DB_NAME))
}

impl DataDir {
    /// Sets etcd's database aside before a rebuild, if the data dir is reversible. It was written
    /// from the data that is being replaced.
    pub fn empty_database(&self) -> Result<()> {
        const ASIDE: &str = "db.damaged";
        let snap = self.snap();
        if !self.is_reversible() {
            return placeholder::ensure(&OsFs, &snap).at("create db in", &snap);
        }
        if self.has_database() && !snap.join(ASIDE).exists() {
            self.set_database_aside(ASIDE)?;
        }
        write_empty_database(&snap)
    }

    /// Renames etcd's database, and puts the placeholder in its place.
    pub fn set_database_aside(&self, name: &str) -> Result<()> {
        placeholder::set_aside(&OsFs, &self.snap(), name).at("rename", &self.snap().join(DB_NAME))
    }

    /// Returns whether `member/snap/db` is a database, as opposed to the placeholder or nothing.
    pub fn has_database(&self) -> bool {
        placeholder::has_database(&OsFs, &self.snap())
    }

    pub fn is_reversible(&self) -> bool {
        self.path_of::<Reversible>().exists()
    }

    /// Returns whether the member's data is in oxetcd's backend, as opposed to etcd's database.
    pub fn has_current_backend(&self) -> bool {
        self.store().is_dir()
            && !(self.is_reversible() && self.has_etcd_run(false).unwrap_or(false))
    }

    /// Compares the database with the backend. Fails if either is unreadable or the backend is in
    /// use, which the caller reports when it opens the backend. A file that etcd has written is
    /// preferred to a backend that is too corrupt to compare, because the WAL completes it.
    ///
    /// A repair must check the backend's pages before opening it, which is slow. It therefore skips
    /// the comparison for an unmodified file, although that may be a snapshot that etcd has just
    /// installed.
    fn has_etcd_run(&self, is_start: bool) -> Result<bool> {
        let db = open_db(&self.snap().join(DB_NAME))?;
        if db.is_unmodified() && !is_start {
            return Ok(false);
        }
        let Some((theirs, _)) = read_consistent(&*image::cluster_buckets(&db)?.read()?)? else {
            return Ok(false);
        };
        if !has_data(&self.store()) {
            return Ok(true);
        }
        let backend = match db.is_unmodified() {
            true => Ok(LmdbBackend::open(&self.store(), LmdbOptions::default())?),
            false => open_store(&self.store())?,
        };
        let Ok(backend) = backend else { return Ok(true) };
        let (ours, _) = match read_consistent(&*backend.read()?) {
            Err(error) if error.is_corruption() && !db.is_unmodified() => return Ok(true),
            ours => ours?.unwrap_or_default(),
        };
        Ok(theirs > ours || theirs == ours && !db.is_unmodified())
    }

    /// Sets the backend aside if etcd has run since it was written, which leaves the same files as
    /// an export. If the cluster was recovered without this member, renames etcd's older database
    /// instead, because etcd ignores the fence and would bring the old cluster back.
    pub fn drop_outdated_database(&self) -> Result<()> {
        self.drop_outdated(false)
    }

    /// Works like [`DataDir::drop_outdated_database`], for a member that opens its backend next.
    pub fn drop_outdated_database_at_start(&self) -> Result<()> {
        if !self.is_reversible() && self.has_unused_backend().unwrap_or(false) {
            return fs::remove_dir_all(self.store()).at("remove", &self.store());
        }
        self.drop_outdated(true)
    }

    /// Returns whether the empty backend of a refused start hides a database that was written
    /// later.
    fn has_unused_backend(&self) -> Result<bool> {
        let db = image::cluster_buckets(&open_db(&self.snap().join(DB_NAME))?)?;
        if !self.store().is_dir() || read_consistent(&*db.read()?)?.is_none() {
            return Ok(false);
        }
        let Ok(backend) = open_store(&self.store())? else { return Ok(false) };
        let view = backend.read()?;
        Ok(read_consistent(&*view)?.is_none())
    }

    fn drop_outdated(&self, is_start: bool) -> Result<()> {
        if !self.is_reversible() || !self.store().is_dir() {
            return Ok(());
        }
        let aside = self.snap().join(EXPORTED_NAME);
        match self.has_etcd_run(is_start) {
            Ok(true) => {
                match fs::remove_dir_all(&aside) {
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    removed => removed.at("remove", &aside)?,
                }
                rename(&self.store(), &aside)
            }
            Ok(false) if self.path_of::<Fence>().exists() => self.set_database_aside("db.fenced"),
            _ => Ok(()),
        }
    }
}
