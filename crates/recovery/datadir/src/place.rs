//! The folders of a member, and the lock that keeps two repairs apart.

use std::{
    fs::{self, File},
    io,
    os::{fd::AsRawFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use backend::engine::STORE_NAME;

/// The folders of a member.
#[derive(Clone, Debug)]
pub struct DataDir {
    pub(crate) root: PathBuf,
    pub(crate) wal: PathBuf,
}

/// A data dir that no other process repairs or begins to start on while this lives.
pub struct Held {
    pub(crate) dir: DataDir,
    _lock: File,
}

impl DataDir {
    /// Names the folders as `--data-dir` and `--wal-dir` do.
    pub fn new(root: &Path, wal: Option<&Path>) -> DataDir {
        let plain = |path: &Path| -> PathBuf {
            std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).components().collect()
        };
        let root = plain(root);
        DataDir { wal: wal.map_or_else(|| root.join("member/wal"), plain), root }
    }

    /// Returns the data dir itself.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the folder of the log.
    pub fn wal(&self) -> &Path {
        &self.wal
    }

    pub(crate) fn member(&self) -> PathBuf {
        self.root.join("member")
    }

    pub(crate) fn store(&self) -> PathBuf {
        self.root.join("member/snap").join(STORE_NAME)
    }

    /// Waits for the lock. It is on the folder: a file would keep a restore from taking it for empty.
    pub(crate) fn lock(&self) -> Result<Held> {
        let lock = File::open(&self.root).at("open", &self.root)?;
        // SAFETY: the descriptor is open for the whole call.
        if unsafe { libc::flock(lock.as_raw_fd(), libc::LOCK_EX) } != 0 {
            return Err(io::Error::last_os_error()).at("lock", &self.root);
        }
        Ok(Held { dir: self.clone(), _lock: lock })
    }

    /// Gives what root has made to the user that the member runs as.
    pub(crate) fn give_to_owner(&self, path: &Path) -> Result<()> {
        let made = fs::symlink_metadata(path).at("stat", path)?;
        let Ok(owner) = fs::metadata(self.member()) else { return Ok(()) };
        if made.uid() != 0 || owner.uid() == 0 {
            return Ok(());
        }
        if made.is_dir() {
            for entry in fs::read_dir(path).at("list", path)? {
                self.give_to_owner(&entry.at("list", path)?.path())?;
            }
        }
        std::os::unix::fs::lchown(path, Some(owner.uid()), Some(owner.gid())).at("chown", path)
    }
}

/// Adds the action and the path to an error of the system.
pub(crate) trait At<T> {
    fn at(self, action: &str, path: &Path) -> Result<T>;
}

impl<T> At<T> for io::Result<T> {
    fn at(self, action: &str, path: &Path) -> Result<T> {
        self.with_context(|| format!("{action} {}", path.display()))
    }
}

pub(crate) fn sync(path: &Path) -> Result<()> {
    File::open(path).and_then(|file| file.sync_all()).at("sync", path)
}

/// Renames within one folder, durably.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).at("rename", from)?;
    to.parent().map_or(Ok(()), sync)
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{suffix}"));
    name.into()
}
