//! A data dir on which etcd and oxetcd can run alternately.
//!
//! Such a directory has etcd's database and oxetcd's backend, and each is the result of a prefix of
//! the same WAL. oxetcd writes the database only from data that the backend has committed, so a
//! database that is ahead of the backend shows that etcd has run. oxetcd ignores a database that is
//! behind, because the WAL still has all later entries.

use std::{
    fs,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::Result;
use backend::{
    Backend,
    bbolt::Mark,
    engine::{self, DB_NAME, EXPORTED_NAME, LmdbBackend, LmdbOptions, STORE_NAME, open_db},
    schema::read_consistent,
    snapshot,
};
use serde::{Deserialize, Serialize};

use crate::{
    Fence,
    db::fill_db,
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

impl DataDir {
    /// Returns the program that opens `db` with etcd's code before each start, if there are signs
    /// of one. Such a member must stay reversible: Gardener's sidecar deletes a data dir whose `db`
    /// it cannot read, and RKE2 does not start.
    pub fn manager(&self) -> Option<&'static str> {
        let root = self.root();
        // The sidecar writes its file only in some releases and charts, but all use this path.
        if root.ends_with("var/etcd/data/new.etcd") || root.with_file_name("safe_guard").is_file() {
            return Some("Gardener's etcd-backup-restore");
        }
        let has_files = || ["config", "name"].iter().all(|name| root.join(name).is_file());
        (root.ends_with("db/etcd") && has_files()).then_some("RKE2")
    }

    pub fn is_reversible(&self) -> bool {
        self.path_of::<Reversible>().exists()
    }

    /// Returns whether the member's data is in oxetcd's backend, as opposed to etcd's database.
    pub fn has_current_backend(&self) -> bool {
        let has_etcd_run = || self.is_reversible() && self.has_etcd_run(false).unwrap_or(false);
        self.has_backend() && !self.has_restored_database() && !has_etcd_run()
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
        let Some((theirs, _)) = read_consistent(&*snapshot::cluster_buckets(&db)?.read()?)? else {
            return Ok(false);
        };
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
    /// instead, because etcd ignores the fence and would bring the old cluster back. A manager
    /// would delete the directory then, so under one the file stays.
    pub fn drop_outdated_database(&self) -> Result<()> {
        self.drop_outdated(false)
    }

    /// Works like [`DataDir::drop_outdated_database`], for a member that opens its backend next.
    pub fn drop_outdated_database_at_start(&self) -> Result<()> {
        if !self.is_reversible() && self.has_unused_backend().unwrap_or(false) {
            let store = self.snap().join(STORE_NAME);
            return fs::remove_dir_all(&store).at("remove", &store);
        }
        self.drop_outdated(true)
    }

    /// Returns whether the empty backend of a refused start hides a database that was written
    /// later.
    fn has_unused_backend(&self) -> Result<bool> {
        let db = snapshot::cluster_buckets(&open_db(&self.snap().join(DB_NAME))?)?;
        if !self.has_backend() || read_consistent(&*db.read()?)?.is_none() {
            return Ok(false);
        }
        let Ok(backend) = open_store(&self.store())? else { return Ok(false) };
        let view = backend.read()?;
        Ok(read_consistent(&*view)?.is_none())
    }

    fn drop_outdated(&self, is_start: bool) -> Result<()> {
        if !(self.is_reversible() && self.has_backend() && self.has_database()) {
            return Ok(());
        }
        match self.has_etcd_run(is_start) {
            Ok(true) => self.supersede(STORE_NAME, EXPORTED_NAME),
            // A member that still runs does this at its next start.
            Ok(false)
                if self.path_of::<Fence>().exists()
                    && self.manager().is_none()
                    && engine::hold(&self.store()).is_ok() =>
            {
                let snap = self.snap();
                rename(&snap.join(DB_NAME), &snap.join("db.fenced"))?;
                fill_db(&snap)
            }
            _ => Ok(()),
        }
    }
}
