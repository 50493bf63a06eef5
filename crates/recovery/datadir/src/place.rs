//! The directories of a member, and file system helpers.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use backend::home;
use go_text::quote::shell_word;
use rustix::fs::{Access, AtFlags, CWD, FlockOperation};
use vfs::os::{Lockable, OsFs};

pub(crate) const DEFAULT_WAL: &str = "member/wal";

#[derive(Clone, Debug)]
pub struct DataDir {
    root: PathBuf,
    wal: PathBuf,
    /// Whether the caller specified the WAL directory, as opposed to the default or the member's
    /// record.
    is_wal_named: bool,
}

/// A locked data dir. No other process can repair it or begin to start a member on it until this is
/// dropped.
pub struct Held {
    pub(crate) dir: DataDir,
    pub(crate) _lock: Lockable,
}

/// Makes a path absolute without following links.
pub(crate) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).components().collect()
}

impl DataDir {
    /// Takes the values of the server's `--data-dir` and `--wal-dir`.
    pub fn new(root: &Path, wal: Option<&Path>) -> DataDir {
        let root = absolute(root);
        let is_wal_named = wal.is_some();
        DataDir { wal: wal.map_or_else(|| root.join(DEFAULT_WAL), absolute), root, is_wal_named }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn wal(&self) -> &Path {
        &self.wal
    }

    pub(crate) fn named_wal(&self) -> Option<&Path> {
        self.is_wal_named.then_some(self.wal.as_path())
    }

    /// Uses the WAL directory from the member's record, which does not count as specified by the
    /// caller.
    pub(crate) fn with_recorded_wal(self, wal: PathBuf) -> DataDir {
        DataDir { wal, is_wal_named: false, ..self }
    }

    pub fn snap(&self) -> PathBuf {
        self.root.join("member/snap")
    }

    pub(crate) fn member(&self) -> PathBuf {
        self.root.join("member")
    }

    /// Returns the [home] of the backend, or that of a new one.
    pub fn store(&self) -> PathBuf {
        home::dir(&OsFs, &self.snap())
    }

    pub fn backend_file(&self) -> PathBuf {
        home::file(&OsFs, &self.store())
    }

    pub fn has_backend(&self) -> bool {
        home::has_backend(&OsFs, &self.snap())
    }

    /// Returns whether `member/snap/db` is a database in etcd's format.
    pub fn has_database(&self) -> bool {
        home::has_database(&OsFs, &self.snap())
    }

    /// Returns the complete `etcdutl` command line that runs `words` on this member.
    pub fn command(&self, words: &str) -> String {
        let mut command = format!("etcdutl {words} --data-dir {}", quoted(&self.root));
        if self.is_wal_named && self.wal != self.root.join(DEFAULT_WAL) {
            command += &format!(" --wal-dir {}", quoted(&self.wal));
        }
        command
    }
}

/// Takes an exclusive `flock` on a file. Returns `None` if it is locked and `wait` is false.
pub(crate) fn flock(path: &Path, wait: bool) -> io::Result<Option<Lockable>> {
    let file = Lockable::new(File::open(path)?);
    let operation =
        if wait { FlockOperation::LockExclusive } else { FlockOperation::NonBlockingLockExclusive };
    Ok(file.flock(operation)?.then_some(file))
}

pub(crate) fn quoted(path: &Path) -> String {
    shell_word(&path.to_string_lossy())
}

/// Returns whether this thread has the permissions in `mode` for a path.
pub(crate) fn is_accessible(path: &Path, mode: Access) -> bool {
    let checked = match vfs::os::OptionalCall::Faccessat2.is_safe() {
        true => rustix::fs::accessat(CWD, path, mode, AtFlags::EACCESS),
        false => Err(rustix::io::Errno::NOSYS),
    };
    match checked {
        // Old kernels and container runtimes reject `faccessat2`. The older call checks the real
        // user, and also answers EPERM for an immutable file.
        Err(rustix::io::Errno::NOSYS | rustix::io::Errno::PERM) => {
            rustix::fs::access(path, mode).is_ok()
        }
        checked => checked.is_ok(),
    }
}

/// Lists a path and everything below it that can be read. Links are not followed.
pub(crate) fn files_below(top: PathBuf) -> impl Iterator<Item = (PathBuf, fs::Metadata)> {
    let mut pending = vec![top];
    std::iter::from_fn(move || {
        loop {
            let path = pending.pop()?;
            let Ok(file) = path.symlink_metadata() else { continue };
            if file.is_dir() {
                let entries = fs::read_dir(&path).into_iter().flatten().flatten();
                pending.extend(entries.map(|entry| entry.path()));
            }
            return Some((path, file));
        }
    })
}

/// Adds the action and the path to a system error.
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

/// Renames within one directory, durably.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<()> {
    vfs::Fs::rename(&OsFs, from, to).at("rename", from)?;
    to.parent().map_or(Ok(()), sync)
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{suffix}"));
    name.into()
}

/// Returns the name under which the replacement of a directory is prepared.
pub(crate) fn staged(dir: &Path) -> PathBuf {
    with_suffix(dir, "staged")
}
