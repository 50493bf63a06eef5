//! The working directory of a restore, which also marks the data dir as unfinished. See
//! [`DataDir::check_restore_finished`].

use std::{
    fs::{self, File},
    io::Write,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use datadir::{DataDir, RESTORE_DIR, RESTORE_MARKER};
use go_flags::exit::Failure;
use vfs::os::{FlockOperation, Lockable};

use crate::{
    defrag::sync_dir,
    exit::{io, make_dir, remove_if_present},
};

/// The file that names a WAL directory outside `member`, into which the restore has begun to write.
pub(super) const WAL_MARKER: &str = "separate-wal";
const MARKERS: [&str; 2] = [WAL_MARKER, RESTORE_MARKER];

/// The working directory. Dropping it removes it, unless the data dir must stay marked as
/// unfinished.
pub(crate) struct Scratch {
    pub(crate) path: PathBuf,
    data_dir: PathBuf,
    is_data_dir_new: bool,
    /// Whether an interrupted restore left the directory. Only a successful one then removes it.
    was_left: bool,
    _lock: Lockable,
}

impl Scratch {
    pub(crate) fn create(data_dir: &Path) -> Result<Scratch, Failure> {
        let path = data_dir.join(RESTORE_DIR);
        if path.is_symlink() {
            return Err(Failure::error(format!("{} is a link: remove it", path.display())));
        }
        let is_data_dir_new = !data_dir.exists();
        let was_left = path.exists();
        // The directory holds decrypted data.
        make_dir(&path)?;
        let lock = Lockable::new(File::open(&path).map_err(|error| io("open", &path, &error))?);
        if matches!(lock.flock(FlockOperation::NonBlockingLockExclusive), Ok(false)) {
            let dir = data_dir.display();
            return Err(Failure::error(format!("another restore is running in {dir}")));
        }
        let scratch =
            Scratch { path, data_dir: data_dir.to_owned(), is_data_dir_new, was_left, _lock: lock };
        scratch.clear(None)?;
        sync_dir(data_dir)?;
        Ok(scratch)
    }

    /// Returns whether an unfinished restore has left this marker for this WAL directory.
    pub(super) fn is_marked(data_dir: &Path, marker: &str, wal_dir: &Path) -> bool {
        let marker = fs::read(data_dir.join(RESTORE_DIR).join(marker));
        marker.is_ok_and(|marker| marker == marker_for(data_dir, wal_dir))
    }

    /// Records that the files in this WAL directory will be those of this restore.
    pub(super) fn mark(&self, wal_dir: &Path) -> Result<(), Failure> {
        let path = self.path.join(WAL_MARKER);
        let written = File::create_new(&path).and_then(|mut file| {
            file.write_all(&marker_for(&self.data_dir, wal_dir))?;
            file.sync_all()
        });
        written.map_err(|error| io("write", &path, &error))?;
        sync_dir(&self.path)
    }

    pub(super) fn unmark(&self) -> Result<(), Failure> {
        MARKERS.iter().try_for_each(|marker| remove_if_present(&self.path.join(marker)))?;
        sync_dir(&self.path)
    }

    /// Removes the directory, which has nothing but markers.
    pub(super) fn finish(&self) -> Result<(), Failure> {
        self.unmark()?;
        fs::remove_dir(&self.path).map_err(|error| io("remove", &self.path, &error))?;
        sync_dir(&self.data_dir)
    }

    /// Removes everything but the markers and `kept`.
    pub(super) fn clear(&self, kept: Option<&Path>) -> Result<(), Failure> {
        let remove = |entry: fs::DirEntry| match entry.file_type()?.is_dir() {
            _ if kept == Some(&entry.path()) => Ok(()),
            true => fs::remove_dir_all(entry.path()),
            false if MARKERS.iter().any(|marker| entry.file_name() == *marker) => Ok(()),
            false => fs::remove_file(entry.path()),
        };
        let cleared =
            fs::read_dir(&self.path).and_then(|mut all| all.try_for_each(|it| remove(it?)));
        cleared.map_err(|error| io("clear", &self.path, &error))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = self.clear(None);
        // Neither call removes a directory that still has a marker or a member.
        if !self.was_left {
            let _ = fs::remove_dir(&self.path);
        }
        if self.is_data_dir_new {
            let _ = fs::remove_dir(&self.data_dir);
        }
    }
}

/// Returns the marker's content: the WAL directory, relative to the data dir if it is inside. It is
/// only ever compared, so that it cannot lead a restore to a path that the caller has not
/// specified.
fn marker_for(data_dir: &Path, wal_dir: &Path) -> Vec<u8> {
    let dir = DataDir::new(data_dir, Some(wal_dir));
    dir.wal().strip_prefix(dir.root()).unwrap_or(dir.wal()).as_os_str().as_bytes().to_vec()
}
