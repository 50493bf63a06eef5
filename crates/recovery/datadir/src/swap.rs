//! Exchanges a member's folders for new ones.
//!
//! The new folders are made beside the old ones and synced. A journal then decides the exchange: before it
//! the old member is untouched, and after it the next process to hold the data dir finishes the renames.

use std::{
    fs,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use repair::plan::Order;
use serde::{Deserialize, Serialize};

use crate::{
    notes::Note,
    place::{At, DataDir, Held, rename, sync, with_suffix},
};

/// The suffix of folders that are being made.
const STAGED: &str = "staged";

/// A decided exchange. It names no paths: a container sees others than its host.
#[derive(Serialize, Deserialize)]
struct Journal {
    /// The suffix that the old folders get.
    aside: String,
    /// Two with a log outside of the data dir, else one.
    folders: usize,
}

impl Note for Journal {
    const PATH: &str = "oxetcd.swap";
}

/// New folders that are being filled. Dropped before [`Staged::swap`], they are removed.
pub struct Staged<'a>(&'a DataDir);

impl DataDir {
    /// Waits until no other process repairs the data dir, and finishes an interrupted exchange.
    pub fn hold(&self) -> Result<Held> {
        let held = self.lock()?;
        self.finish_swap()?;
        Ok(held)
    }

    /// Tells whether a repair is ordered or half done: a member must not start before it has seen to that.
    pub fn is_in_repair(&self) -> bool {
        self.path_of::<Journal>().exists() || self.path_of::<Order>().exists()
    }

    fn folders(&self) -> Vec<PathBuf> {
        let apart = Some(self.wal.clone()).filter(|wal| !wal.starts_with(self.member()));
        apart.into_iter().chain([self.member()]).collect()
    }

    fn finish_swap(&self) -> Result<()> {
        let Some(journal) = self.read::<Journal>()? else { return Ok(()) };
        ensure!(
            journal.folders == self.folders().len(),
            "a repair of {} was interrupted: to finish it, pass the same --wal-dir as before",
            self.root.display()
        );
        for folder in self.folders() {
            let staged = with_suffix(&folder, STAGED);
            if staged.exists() {
                if folder.exists() {
                    rename(&folder, &with_suffix(&folder, &journal.aside))?;
                }
                rename(&staged, &folder)?;
            }
        }
        self.remove::<Journal>()
    }

    fn clear_staged(&self) -> Result<()> {
        let staged = self.folders().into_iter().map(|folder| with_suffix(&folder, STAGED));
        let mut left = staged.filter(|staged| staged.exists());
        left.try_for_each(|staged| fs::remove_dir_all(&staged).at("remove", &staged))
    }
}

impl Held {
    /// Refuses folders that a rename would fail on, or would move to another disk.
    pub fn check_exchangeable(&self) -> Result<()> {
        for folder in [self.dir.member(), self.dir.wal.clone()] {
            let folder: PathBuf = folder.components().collect();
            let Ok(own) = folder.symlink_metadata() else { continue };
            ensure!(
                !own.is_symlink()
                    && own.dev() == folder.join("..").metadata().at("stat", &folder)?.dev(),
                "cannot replace {} because it is a link or a mount point: move its files to a regular directory",
                folder.display()
            );
        }
        Ok(())
    }

    /// Begins new folders, with an empty `snap`.
    pub fn stage(&self) -> Result<Staged<'_>> {
        self.check_exchangeable()?;
        self.dir.clear_staged()?;
        let staged = Staged(&self.dir);
        let snap = staged.snap();
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&snap).at("mkdir", &snap)?;
        Ok(staged)
    }
}

impl Staged<'_> {
    fn place_of(&self, path: &Path) -> PathBuf {
        match path.strip_prefix(self.0.member()) {
            Ok(within) => with_suffix(&self.0.member(), STAGED).join(within),
            Err(_) => with_suffix(path, STAGED),
        }
    }

    /// Returns the new `member/snap`.
    pub fn snap(&self) -> PathBuf {
        self.place_of(&self.0.member().join("snap"))
    }

    /// Returns the place of the new log.
    pub fn wal(&self) -> PathBuf {
        self.place_of(&self.0.wal)
    }

    /// Puts the new folders, whose files are synced, in place. Returns where the old ones are now: their
    /// names end in `label`, and in a number if that is taken.
    pub fn swap(self, label: &str) -> Result<String> {
        let aside = self.decide(label)?;
        self.0.finish_swap()?;
        let name = |folder: &PathBuf| with_suffix(folder, &aside).display().to_string();
        Ok(self.0.folders().iter().rev().map(name).collect::<Vec<_>>().join(" and "))
    }

    fn decide(&self, label: &str) -> Result<String> {
        let folders = self.0.folders();
        sync(&self.snap())?;
        for staged in folders.iter().map(|folder| with_suffix(folder, STAGED)) {
            self.0.give_to_owner(&staged)?;
            sync(&staged)?;
            staged.parent().map_or(Ok(()), sync)?;
        }
        let mut suffixes =
            [label.to_owned()].into_iter().chain((1..).map(|n| format!("{label}.{n}")));
        let is_free = |aside: &String| folders.iter().all(|old| !with_suffix(old, aside).exists());
        let aside = suffixes.find(is_free).expect("some number is free");
        self.0.write(&Journal { aside: aside.clone(), folders: folders.len() })?;
        Ok(aside)
    }
}

impl Drop for Staged<'_> {
    fn drop(&mut self) {
        if matches!(self.0.path_of::<Journal>().try_exists(), Ok(false)) {
            // The failure before matters more than one of tidying up.
            let _ = self.0.clear_staged();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(folders: [&Path; 2], text: &str) {
        for folder in folders {
            fs::create_dir_all(folder).unwrap();
            fs::write(folder.join("file"), text).unwrap();
        }
    }

    #[test]
    fn a_log_behind_a_link_is_refused_before_anything_changes() {
        let top = tempfile::tempdir().unwrap();
        let (root, wal) = (top.path().join("data"), top.path().join("log"));
        fill([&root.join("member/snap"), &wal], "old");
        std::os::unix::fs::symlink(&wal, root.join("member/wal")).unwrap();
        let dir = DataDir::new(&root, None);
        let refusal = dir.hold().unwrap().stage().err().unwrap();
        assert!(refusal.to_string().contains("is a link") && !dir.is_in_repair());
    }

    #[test]
    fn an_exchange_that_stops_after_any_rename_is_finished_by_the_next_process() {
        for done in 0..=4 {
            let top = tempfile::tempdir().unwrap();
            let (root, wal) = (top.path().join("data"), top.path().join("log/"));
            fill([&root.join("member/snap"), &wal], "old");
            fs::create_dir(root.join("member.was")).unwrap();
            let dir = DataDir::new(&root, Some(&wal));
            let held = dir.hold().unwrap();
            let staged = held.stage().unwrap();
            fill([&staged.snap(), &staged.wal()], "new");
            let aside = staged.decide("was").unwrap();
            let renames = dir.folders().into_iter().flat_map(|old| {
                [(old.clone(), with_suffix(&old, &aside)), (with_suffix(&old, STAGED), old)]
            });
            renames.take(done).for_each(|(from, to)| fs::rename(from, to).unwrap());
            drop(staged);
            drop(held);

            assert!(DataDir::new(&root, None).hold().is_err() && dir.is_in_repair());
            dir.hold().unwrap();
            let texts = ["data/member/snap", "log", "data/member.was.1/snap", "log.was.1"]
                .map(|folder| fs::read_to_string(top.path().join(folder).join("file")).unwrap());
            assert_eq!(texts, ["new", "new", "old", "old"]);
            assert!(!dir.is_in_repair());
        }
    }
}
