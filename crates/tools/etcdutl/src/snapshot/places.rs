//! Checks the directories that a restore writes to, and determines their owner.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use datadir::{DataDir, RESTORE_DIR, RESTORE_MARKER};
use go_flags::{exit::Failure, progress::warn};
use go_text::quote::shell_word;
use vfs::os::OsFs;

use super::scratch::{Scratch, WAL_MARKER};
use crate::{defrag::sync_dir, exit::io};

/// The only segment of a restored WAL.
const SEGMENT: &str = "0000000000000000-0000000000000000.wal";
/// The suffix for a `member` that may be incomplete, as [`datadir::RESTORE_MARKER`] shows.
const ASIDE: &str = "interrupted";

pub(super) fn nearest_existing(path: &Path) -> &Path {
    path.ancestors().find(|dir| dir.exists()).unwrap_or(path)
}

pub(super) fn owner(path: &Path) -> u32 {
    fs::metadata(path).map_or(0, |file| file.uid())
}

/// Returns an entry that a directory already has. A new file system has `lost+found`, which does
/// not count.
fn first_of(entries: fs::ReadDir, is_own: impl Fn(&str) -> bool) -> Option<String> {
    let mut names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.find(|name| name != "lost+found" && name != RESTORE_DIR && !is_own(name.as_str()))
}

/// Returns whether a restore creates a file of this name in the WAL directory.
fn is_restored_wal_file(name: &str) -> bool {
    [SEGMENT, "0.tmp", "1.tmp"].contains(&name)
}

fn has_no_writes(wal_dir: &Path) -> bool {
    !wal_dir.is_dir() || repair::readers::unused::has_no_writes(&OsFs, wal_dir)
}

/// The directories of a restored member.
pub(super) struct Places {
    pub(super) data_dir: PathBuf,
    pub(super) snap_dir: PathBuf,
    pub(super) wal_dir: PathBuf,
    /// The WAL directory's path within `member`, unless it is outside.
    pub(super) wal_in_member: Option<PathBuf>,
    /// Whether a separate WAL directory has the files of an interrupted restore.
    has_left_wal: bool,
    /// Whether a restore that wrote `member` in place has left [`datadir::RESTORE_MARKER`].
    has_left_member: bool,
    /// The outermost directories that the restore creates or, if they exist, the data dir and the
    /// WAL's.
    outermost: [PathBuf; 2],
    /// The owner of the WAL directory or of its nearest parent, before the restore.
    wal_user: u32,
}

impl Places {
    /// Fails if the directories contain anything that an interrupted restore has not left there.
    pub(super) fn of(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Places, Failure> {
        let data_dir = data_dir.to_owned();
        let wal_dir = wal_dir.map_or_else(|| data_dir.join("member/wal"), Path::to_owned);
        let dir = DataDir::new(&data_dir, Some(wal_dir.as_path()));
        let wal_in_member =
            dir.wal().strip_prefix(dir.root().join("member")).ok().map(Path::to_owned);
        let is_unfinished = data_dir.join(RESTORE_DIR).exists();
        let is_left =
            |marker| Scratch::is_marked(&data_dir, marker, &wal_dir) && has_no_writes(&wal_dir);
        let has_left_member = is_left(RESTORE_MARKER);
        let has_left_wal = has_left_member || is_left(WAL_MARKER);
        // The WAL may be inside the data dir, and is created under a temporary name.
        let leads_to_wal =
            |name: &str| dir.wal().starts_with(dir.root().join(name.trim_end_matches(".tmp")));
        let is_own = |name: &str| match name {
            "member" => has_left_member,
            _ => {
                is_unfinished
                    && (leads_to_wal(name) || name.starts_with(&format!("member.{ASIDE}")))
            }
        };
        let remedy = match is_unfinished {
            true => format!(
                "; an earlier restore was interrupted here. To repeat it, move that aside, and use \
                 the same --wal-dir. To keep what is there instead, run `rm -r {}`",
                shell_word(&dir.root().join(RESTORE_DIR).to_string_lossy())
            ),
            false => "; restore into a new one, or stop its member and move that directory aside"
                .to_owned(),
        };

        let invalid = |why: String| {
            let dir = data_dir.display().to_string();
            Failure::error(format!("data-dir {dir:?} {why}"))
        };
        match fs::read_dir(&data_dir) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(invalid(format!(
                    "could not be read: {}",
                    go_text::error::system(&error)
                )));
            }
            Ok(entries) => {
                if let Some(name) = first_of(entries, is_own) {
                    return Err(invalid(format!("not empty: it contains {name:?}{remedy}")));
                }
            }
        }
        if wal_dir.exists() {
            let dir = wal_dir.display().to_string();
            let entries = fs::read_dir(&wal_dir).map_err(|error| io("read", &wal_dir, &error))?;
            if let Some(name) = first_of(entries, |name| has_left_wal && is_restored_wal_file(name))
            {
                let message = format!(
                    "wal-dir {dir:?} exists and is not empty: it contains {name:?}{remedy}"
                );
                return Err(Failure::error(message));
            }
        }
        let snap_dir = data_dir.join("member/snap");
        let outermost = [dir.root(), dir.wal()].map(|dir| {
            dir.ancestors().take_while(|dir| !dir.exists()).last().unwrap_or(dir).to_owned()
        });
        let wal_user = owner(nearest_existing(dir.wal()));
        Ok(Places {
            data_dir,
            snap_dir,
            wal_dir,
            wal_in_member,
            has_left_wal,
            has_left_member,
            outermost,
            wal_user,
        })
    }

    /// Prints the command that gives the restored files to the member's user, if they belong to
    /// root. `user` is that user, or 0 if it is unknown.
    pub(super) fn advise_chown(&self, user: u32) {
        if owner(&self.wal_dir.join(SEGMENT)) != 0 {
            return;
        }
        let [data, wal] = &self.outermost;
        let dirs = std::iter::once(data).chain((!wal.starts_with(data)).then_some(wal));
        let dirs = dirs.map(|dir| shell_word(&dir.to_string_lossy())).collect::<Vec<_>>().join(" ");
        match [user, self.wal_user].into_iter().find(|user| *user != 0) {
            Some(user) => eprintln!(
                "Warning: the restored files belong to root. If the member runs as user {user}, run: \
                 chown -R {user} {dirs}"
            ),
            None => eprintln!(
                "The restored files belong to root. If the member runs as another user, run: \
                 chown -R USER {dirs}"
            ),
        }
    }

    /// Makes room where a restore was interrupted. Nothing proves that it wrote `member`, so that
    /// is kept.
    pub(super) fn clear_leftovers(&self) -> Result<(), Failure> {
        let member = self.data_dir.join("member");
        if self.has_left_member && member.exists() {
            let aside = datadir::set_aside(&member, ASIDE)
                .map_err(|error| Failure::error(format!("{error:#}")))?;
            warn(&format!(
                "moved the member directory of the interrupted restore to {}, which you can delete \
                 unless you had put it there",
                aside.display()
            ));
        }
        if self.has_left_wal { self.remove_wal() } else { Ok(()) }
    }

    /// Removes the files that a restore writes into a separate WAL directory.
    pub(super) fn remove_wal(&self) -> Result<(), Failure> {
        if !has_no_writes(&self.wal_dir) {
            return Err(Failure::error(format!("{} is in use", self.wal_dir.display())));
        }
        for entry in fs::read_dir(&self.wal_dir).into_iter().flatten().flatten() {
            if is_restored_wal_file(&entry.file_name().to_string_lossy()) {
                let path = entry.path();
                fs::remove_file(&path).map_err(|error| io("remove", &path, &error))?;
                sync_dir(&self.wal_dir)?;
            }
        }
        Ok(())
    }
}
