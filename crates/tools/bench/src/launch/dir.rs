//! The temporary directories of a server's data, WAL and log.

use crate::args::compare::HostArgs;
use anyhow::{Context as _, Result, ensure};
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};
use tempfile::TempDir;

/// The number of lines of a server's log that an error shows.
const LOG_TAIL_LINES: usize = 20;

/// Dropping this removes the directories.
#[derive(Debug)]
pub(crate) struct ServerDir {
    dir: TempDir,
    /// The parent of the WAL directory, with `--wal-dir`.
    pub(super) wal: Option<TempDir>,
}

impl ServerDir {
    pub(crate) fn create(host: &HostArgs) -> Result<Self> {
        let within = |dir: &Path| {
            ensure!(
                host.allow_tmpfs || !is_in_memory(dir)?,
                "{} is on an in-memory file system, where fsync costs nothing; choose another \
                 --dir, or use --allow-tmpfs",
                dir.display()
            );
            let made = tempfile::Builder::new().prefix("oxetcd-bench-").tempdir_in(dir);
            made.with_context(|| format!("failed to create a directory in {}", dir.display()))
        };
        Ok(Self { dir: within(&host.dir)?, wal: host.wal_dir.as_deref().map(within).transpose()? })
    }

    fn data_dirs(&self) -> impl Iterator<Item = PathBuf> {
        self.wal.iter().map(|wal| wal.path().to_owned()).chain([self.data()])
    }

    pub(super) fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    pub(super) fn log(&self) -> PathBuf {
        self.dir.path().join("log")
    }

    /// Drops the data files from the page cache.
    pub(crate) fn drop_cached(&self) -> Result<()> {
        let evict = |file: File| {
            // Dirty pages cannot be dropped.
            file.sync_all()?;
            Ok(rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?)
        };
        self.data_dirs()
            .try_for_each(|dir| each_file(&dir, evict))
            .context("failed to drop the page cache")
    }

    /// Reads the data files into the page cache. Some virtual machines evict pages even though
    /// memory is free.
    pub(crate) fn warm(&self) -> Result<()> {
        let read = |mut file: File| std::io::copy(&mut file, &mut std::io::sink()).map(drop);
        self.data_dirs()
            .try_for_each(|dir| each_file(&dir, read))
            .context("failed to read the data directory")
    }

    /// Returns the disk usage of all data files, including the WAL.
    pub(crate) fn data_bytes(&self) -> Result<u64> {
        self.data_dirs()
            .map(|dir| {
                bytes_below(&dir).context("failed to measure the size of the data directory")
            })
            .sum()
    }

    /// Returns the disk usage of the backend and the snapshots.
    pub(crate) fn backend_bytes(&self) -> Result<u64> {
        bytes_below(&self.data().join("member/snap"))
            .context("failed to measure the size of the backend")
    }

    pub(super) fn log_tail(&self) -> String {
        let log = fs::read(self.log()).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<_> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
    }
}

/// Calls `work` for each file below `dir`. A running server may remove some meanwhile.
fn each_file(dir: &Path, work: fn(File) -> std::io::Result<()>) -> std::io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let done =
            if path.is_dir() { each_file(&path, work) } else { File::open(path).and_then(work) };
        if done.as_ref().is_err_and(|error| error.kind() != std::io::ErrorKind::NotFound) {
            return done;
        }
    }
    Ok(())
}

/// Returns the disk usage of the files below `dir`. A running server may remove some meanwhile.
fn bytes_below(dir: &Path) -> std::io::Result<u64> {
    use std::os::unix::fs::MetadataExt as _;
    let mut bytes = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        bytes += match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path())?,
            Ok(metadata) => metadata.blocks() * 512,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
    }
    Ok(bytes)
}

fn is_in_memory(dir: &Path) -> Result<bool> {
    const TMPFS_MAGIC: i64 = 0x0102_1994;
    const RAMFS_MAGIC: i64 = 0x8584_58f6;
    let fs = rustix::fs::statfs(dir).with_context(|| format!("stat {}", dir.display()))?;
    Ok([TMPFS_MAGIC, RAMFS_MAGIC].contains(&(fs.f_type as i64)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proc_file_system_is_not_in_memory_and_missing_directories_are_errors() {
        assert!(!is_in_memory(Path::new("/proc")).expect("stat"));
        assert!(is_in_memory(Path::new("/nowhere/at/all")).is_err());
    }
}
