//! Replaces a member's directories with new ones.
//!
//! The new directories are staged alongside the old ones and synced. Writing a journal then commits
//! the swap: before that the old member is untouched, and after it the next process to hold the
//! data dir completes the renames.

use std::{
    fs,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, ensure};
use api::walpb::Metadata;
use repair::rules::plan::Order;
use serde::{Deserialize, Serialize};
use vfs::os::OsFs;
use wal::Wal;

use crate::{
    aside::next_suffix,
    db::{fill_db, write_empty_database},
    notes::{Note, write_note},
    place::{At, DataDir, Held, flock, rename, staged, sync, with_suffix},
    preflight::Repair,
    record::inode,
    reversible::Reversible,
};

/// A committed swap. It names no paths, because a container sees different ones than its host.
#[derive(Serialize, Deserialize)]
struct Journal {
    /// The suffix that the old directories get.
    aside: String,
    /// The number of directories: two if the WAL is outside `member`, and otherwise one.
    #[serde(rename = "folders")]
    directories: usize,
}

impl Note for Journal {
    const PATH: &str = "oxetcd.swap";
}

/// New directories that are being filled. They are removed if this is dropped before
/// [`Staged::swap`]. The data dir must stay held for as long as this lives.
pub struct Staged(pub(crate) DataDir);

/// The options for a new WAL. It gets one short segment, so zero-filling gains nothing.
pub(crate) fn wal_options() -> wal::Options {
    wal::Options { zero_fill: false, ..wal::Options::default() }
}

impl DataDir {
    /// Waits until no other process repairs the data dir, and completes an interrupted swap.
    pub fn hold(&self) -> Result<Held> {
        self.lock(true)?.context("the lock was not granted")
    }

    /// Like [`DataDir::hold`], but returns `None` instead of waiting.
    pub fn try_hold(&self) -> Result<Option<Held>> {
        self.lock(false)
    }

    /// Locks the directory itself, because a lock file would keep a restore from accepting it as
    /// empty.
    fn lock(&self, wait: bool) -> Result<Option<Held>> {
        let Some(lock) = flock(self.root(), wait).at("lock", self.root())? else { return Ok(None) };
        self.finish_swap()?;
        self.drop_outdated_database()?;
        Ok(Some(Held { dir: self.clone(), _lock: lock }))
    }

    /// Returns whether a repair is requested or half done. A member must deal with it before it
    /// starts.
    pub fn is_in_repair(&self) -> bool {
        self.path_of::<Journal>().exists() || self.path_of::<Order>().exists()
    }

    /// Returns the directories that a swap replaces, in order.
    pub(crate) fn directories(&self) -> Vec<PathBuf> {
        let separate = Some(self.wal().to_path_buf()).filter(|wal| !wal.starts_with(self.member()));
        separate.into_iter().chain([self.member()]).collect()
    }

    fn finish_swap(&self) -> Result<()> {
        let Some(journal) = self.read::<Journal>()? else { return Ok(()) };
        let root = self.root().display();
        ensure!(
            journal.directories == self.directories().len(),
            "a repair of {root} was interrupted: to complete it, specify the same --wal-dir as before"
        );
        ensure!(!journal.aside.contains('/'), "{root}/{} is invalid", Journal::PATH);
        let replace = |dir: &PathBuf| -> Result<()> {
            let _parent = self.act_in_parent_of(dir)?;
            if dir.exists() {
                rename(dir, &with_suffix(dir, &journal.aside))?;
            }
            rename(&staged(dir), dir)
        };
        let mut pending = self.directories().into_iter().filter(|dir| staged(dir).exists());
        pending.try_for_each(|dir| replace(&dir)).with_context(|| {
            format!(
                "failed to complete the repair that {root}/{} records (run the etcdutl command \
                 again as root)",
                Journal::PATH
            )
        })?;
        self.remove::<Journal>()
    }

    fn clear_staged(&self) -> Result<()> {
        let names = |dir: PathBuf| [with_suffix(&staged(&dir), "tmp"), staged(&dir)];
        let mut left = self.directories().into_iter().flat_map(names).filter(|dir| dir.exists());
        left.try_for_each(|dir| {
            let _parent = self.act_in_parent_of(&dir)?;
            fs::remove_dir_all(&dir).at("remove", &dir)
        })
    }
}

impl Held {
    /// Runs the preflight checks and creates the new directories, with an empty `snap`. For a
    /// repair that changes the membership, it also creates a trial WAL, which reserves the space of
    /// the real one.
    pub fn prepare(&self, repair: Repair) -> Result<Staged> {
        self.dir.preflight(repair)?;
        self.dir.clear_staged()?;
        let member = staged(&self.dir.member());
        let staged = Staged(self.dir.clone());
        for dir in [member, staged.snap()] {
            let _parent = self.dir.act_in_parent_of(&dir)?;
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir).at("mkdir", &dir)?;
        }
        if repair != Repair::Recover {
            staged.create_wal(&Metadata::default())?.close()?;
        }
        Ok(staged)
    }
}

impl Staged {
    fn place_of(&self, path: &Path) -> PathBuf {
        match path.strip_prefix(self.0.member()) {
            Ok(within) => staged(&self.0.member()).join(within),
            Err(_) => staged(path),
        }
    }

    pub fn snap(&self) -> PathBuf {
        self.place_of(&self.0.snap())
    }

    pub fn wal(&self) -> PathBuf {
        self.place_of(self.0.wal())
    }

    /// Creates the new member's WAL, in place of the trial one.
    pub fn create_wal(&self, ids: &Metadata) -> Result<Wal> {
        let dir = self.wal();
        let _parent = self.0.act_in_parent_of(&dir)?;
        if dir.exists() {
            fs::remove_dir_all(&dir).at("remove", &dir)?;
        }
        Ok(Wal::create(Arc::new(OsFs), &dir, ids, wal_options())?)
    }

    /// Writes a note that belongs in the new `member` directory.
    pub fn write<N: Note>(&self, note: &N) -> Result<()> {
        write_note(&self.place_of(&self.0.path_of::<N>()), note)
    }

    /// Deletes the directories that an earlier swap has set aside under `label`.
    pub fn delete_aside(&self, label: &str) -> Result<()> {
        let earlier = self.0.directories().into_iter().map(|dir| with_suffix(&dir, label));
        earlier.filter(|dir| dir.exists()).try_for_each(|dir| {
            let _parent = self.0.act_in_parent_of(&dir)?;
            fs::remove_dir_all(&dir).at("remove", &dir)
        })
    }

    /// Puts the new directories, whose files are synced, in place. Returns where the old ones are
    /// now: their names end in `label`, followed by a number if that name is taken.
    pub fn swap(self, label: &str) -> Result<String> {
        let aside = self.decide(label)?;
        let dirs = self.0.directories();
        let moved =
            || dirs.iter().rev().map(|dir| with_suffix(dir, &aside)).filter(|dir| dir.exists());
        if let Err(error) = self.0.finish_swap() {
            if moved().next().is_none() && dirs.iter().all(|dir| staged(dir).exists()) {
                // The first rename failed, so the member can still start as it was.
                self.0.remove::<Journal>()?;
                anyhow::bail!(
                    "failed to rename {}, and the member's files are unchanged: {}",
                    dirs[0].display(),
                    error.root_cause()
                );
            }
            return Err(error);
        }
        Ok(moved().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(" and "))
    }

    fn decide(&self, label: &str) -> Result<String> {
        if let Some(mut record) = self.0.record() {
            if record.wal_dir_inode == inode(self.0.wal()) {
                record.wal_dir_inode = inode(&self.wal());
            }
            self.write(&record)?;
        }
        if let Ok(Some(marker)) = self.0.read::<Reversible>() {
            self.write(&marker)?;
            let mut files = self.snap().read_dir()?.flatten();
            if files.any(|file| file.path().extension() == Some("db".as_ref())) {
                write_empty_database(&self.snap())?;
            }
        }
        fill_db(&self.snap())?;

        // The journal commits the swap, so everything staged must be durable before it.
        let dirs = self.0.directories();
        sync(&self.snap())?;
        for dir in dirs.iter().map(|dir| staged(dir)) {
            sync(&dir)?;
            let _parent = self.0.act_in_parent_of(&dir)?;
            dir.parent().map_or(Ok(()), sync)?;
        }

        let aside = next_suffix(&dirs, label);
        self.0.write(&Journal { aside: aside.clone(), directories: dirs.len() })?;
        Ok(aside)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if matches!(self.0.path_of::<Journal>().try_exists(), Ok(false)) {
            // The earlier failure matters more than one during cleanup.
            let _ = self.0.clear_staged();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(dirs: [&Path; 2], text: &str) {
        for dir in dirs {
            fs::create_dir_all(dir).unwrap();
            fs::write(dir.join("file"), text).unwrap();
        }
    }

    #[test]
    fn a_wal_behind_a_link_is_refused_before_anything_changes() {
        let top = tempfile::tempdir().unwrap();
        let root = top.path().join("data");
        let wal = top.path().join("log");
        fill([&root.join("member/snap"), &wal], "old");
        std::os::unix::fs::symlink(&wal, root.join("member/wal")).unwrap();
        let dir = DataDir::new(&root, None);
        let refusal = dir.hold().unwrap().prepare(Repair::Recover).err().unwrap();
        assert!(refusal.to_string().contains("is a link") && !dir.is_in_repair());
    }

    #[test]
    fn a_swap_that_stops_after_any_rename_is_finished_by_the_next_process() {
        for done in 0..=4 {
            let top = tempfile::tempdir().unwrap();
            let root = top.path().join("data");
            let wal = top.path().join("log/");
            fill([&root.join("member/snap"), &wal], "old");
            fs::create_dir(root.join("member.was")).unwrap();
            let dir = DataDir::new(&root, Some(&wal));
            let held = dir.hold().unwrap();
            let staged = held.prepare(Repair::Recover).unwrap();
            fill([&staged.snap(), &staged.wal()], "new");
            let aside = staged.decide("was").unwrap();
            let renames = dir.directories().into_iter().flat_map(|old| {
                [(old.clone(), with_suffix(&old, &aside)), (super::staged(&old), old)]
            });
            renames.take(done).for_each(|(from, to)| fs::rename(from, to).unwrap());
            drop(staged);
            drop(held);

            assert!(DataDir::new(&root, None).hold().is_err() && dir.is_in_repair());
            dir.hold().unwrap();
            let texts = ["data/member/snap", "log", "data/member.was.1/snap", "log.was.1"]
                .map(|dir| fs::read_to_string(top.path().join(dir).join("file")).unwrap());
            assert_eq!(texts, ["new", "new", "old", "old"]);
            assert!(!dir.is_in_repair());
        }
    }

    #[test]
    fn an_empty_data_dir_gets_a_wal_and_a_roster_in_one_step() {
        let top = tempfile::tempdir().unwrap();
        let dir = DataDir::new(top.path(), None);
        let held = dir.hold().unwrap();
        assert!(dir.try_hold().unwrap().is_none());
        drop(held.prepare(Repair::Heal).unwrap());
        assert_eq!(fs::read_dir(top.path()).unwrap().count(), 0);

        let ids = api::walpb::Metadata { node_id: 1, cluster_id: 2 };
        let roster = crate::Roster(vec![Default::default()]);
        let staged = held.prepare(Repair::Heal).unwrap();
        assert_eq!(staged.replace_with_empty(&ids, &roster, "damaged").unwrap(), "");
        assert_eq!(Wal::owner(&OsFs, dir.wal()).unwrap(), ids);
        assert_eq!(dir.roster(), roster.0);
    }

    #[test]
    fn a_swap_whose_first_rename_fails_leaves_the_member_as_it_was() {
        let top = tempfile::tempdir().unwrap();
        let root = top.path().join("data");
        let wal = top.path().join("log");
        fill([&root.join("member/snap"), &wal], "old");
        let dir = DataDir::new(&root, Some(&wal));
        let held = dir.hold().unwrap();
        let staged = held.prepare(Repair::Recover).unwrap();
        let new = [staged.snap(), staged.wal()];
        fill([&new[0], &new[1]], "new");
        // No file system accepts such a long name.
        let error = staged.swap(&"x".repeat(300)).unwrap_err().to_string();
        assert!(error.contains("the member's files are unchanged"), "{error}");
        drop(held);

        assert!(!dir.is_in_repair() && !new.iter().any(|dir| dir.exists()));
        dir.hold().unwrap();
        let texts = [dir.snap(), wal].map(|dir| fs::read_to_string(dir.join("file")).unwrap());
        assert_eq!(texts, ["old", "old"]);
    }
}
