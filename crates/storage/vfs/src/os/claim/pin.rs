//! Remembers which file or directory a path led to.

use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use rustix::fs::{Mode, OFlags};

use super::is_gone;

const FUSE: u32 = 0x6573_5546;
const CIFS: u32 = 0xff53_4d42;
const SMB2: u32 = 0xfe53_4d42;
const V9FS: u32 = 0x0102_1997;
/// These file systems may give a file another inode number when they look up its name again.
const RENUMBERING: [u32; 4] = [FUSE, CIFS, SMB2, V9FS];

/// A reference to an inode, which keeps the kernel from forgetting its number or giving that to
/// another file. `O_PATH` does not open the file, so it affects no lock, lease or rename on SMB.
pub(super) struct Pin {
    pub(super) path: PathBuf,
    file: File,
}

impl Pin {
    pub(super) fn new(path: &Path) -> io::Result<Pin> {
        let file = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        Ok(Pin { path: path.to_owned(), file: file.into() })
    }

    pub(super) fn is_in_place(&self) -> bool {
        is_at(&self.file, &self.path)
    }
}

/// Returns false only on evidence that `path` leads to another file than `file`, or to none.
pub fn is_at(file: &File, path: &Path) -> bool {
    compare(file, path).unwrap_or_else(|error| !is_gone(&error))
}

fn compare(file: &File, path: &Path) -> io::Result<bool> {
    let held = file.metadata()?;
    let found = fs::metadata(path)?;
    if (held.dev(), held.ino()) == (found.dev(), found.ino()) {
        return Ok(true);
    }
    if !RENUMBERING.contains(&(rustix::fs::fstatfs(file)?.f_type as u32)) {
        return Ok(false);
    }

    // No copy has the change time of its original. A write may raise it between two looks.
    let changed = |file: &Metadata| (file.ctime(), file.ctime_nsec());
    let since = changed(&held)..=changed(&file.metadata()?);
    Ok(held.nlink() > 0 && held.dev() == found.dev() && since.contains(&changed(&found)))
}
