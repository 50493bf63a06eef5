//! The real file system.
//!
//! Locks are open file description locks, as in etcd on Linux. They exclude etcd and also other
//! handles in this process. A lock belongs to its handle and survives a rename.
//!
//! Every change by path is subject to the [`Claim`] of a running member.

mod bulk;
mod claim;
mod freeing;
pub mod in_flight;
mod lock;
mod optional;
mod rate;
mod rename;

use std::{
    fs::{self, DirBuilder, OpenOptions},
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt},
    path::Path,
};

use rustix::{fs::FallocateFlags, io::Errno};

use crate::{File, Fs, OpenMode};

pub use bulk::{SMALL_FILE_BYTES, WriteBehind, drop_behind, fadvise};
pub use claim::{Claim, Displaced, check_claim, is_at, under_claim};
pub use freeing::{free_gradually, free_part};
pub use lock::Lockable;
pub use optional::OptionalCall;
pub use rename::renames_open_files;
pub use rustix::fs::FlockOperation;

const EXT4: u32 = 0xef53;
const BTRFS: u32 = 0x9123_683e;
/// btrfs frees an extent only when no part of it is in use, so truncating a file that was reserved
/// in one piece would free nothing.
const BTRFS_EXTENT_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, Default)]
pub struct OsFs;

struct OsFile(Lockable);

impl Fs for OsFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        let mut options = OpenOptions::new();
        options.read(true).mode(0o600);
        match mode {
            OpenMode::Read => &mut options,
            OpenMode::Write => options.write(true),
            OpenMode::Create => options.write(true).create(true).truncate(false),
            OpenMode::Truncate => options.write(true).create(true).truncate(true),
            OpenMode::CreateNew => options.write(true).create_new(true),
            OpenMode::CreateReadable => options.write(true).create_new(true).mode(0o644),
        };
        let open = || options.open(path);
        let file = if mode == OpenMode::Read { open() } else { under_claim(&[path], open) };
        Ok(Box::new(OsFile(Lockable::new(file?))))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // The parent of a bare file name is the empty path, which means the working directory.
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        fs::File::open(dir).map_err(|error| claim::explain(dir, error))?.sync_all()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        under_claim(&[from, to], || rename::patiently(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        under_claim(&[path], || fs::remove_file(path))
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        match under_claim(&[dir], || fs::remove_dir_all(dir)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        under_claim(&[dir], || DirBuilder::new().recursive(true).mode(0o700).create(dir))
    }

    fn check_claim(&self, path: &Path) -> io::Result<()> {
        check_claim(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            names.extend(entry?.file_name().into_string().ok());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.len())
    }
}

impl File for OsFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        loop {
            match self.0.read_at(buf, offset) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                other => return other.inspect(|read| drop_behind(&self.0, offset, *read)),
            }
        }
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        if len == 0 {
            return Ok(());
        }
        let is_btrfs = rustix::fs::fstatfs(&*self.0).is_ok_and(|it| it.f_type as u32 == BTRFS);
        let piece = if is_btrfs { BTRFS_EXTENT_BYTES } else { len };
        let reserved = (0..len.div_ceil(piece)).map(|number| number * piece).try_for_each(|at| {
            rustix::fs::fallocate(&*self.0, FallocateFlags::empty(), at, piece.min(len - at))
        });
        match reserved {
            // Only the length is set. Where a signal undoes the call, a retry might never finish.
            Err(Errno::OPNOTSUPP | Errno::INTR) if self.len()? < len => self.0.set_len(len),
            Err(Errno::OPNOTSUPP | Errno::INTR) => Ok(()),
            result => Ok(result?),
        }
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn write_back(&self, from: u64, bytes: u64) {
        let _reported_by_the_sync =
            bulk::sync_range(&*self.0, from, bytes, libc::SYNC_FILE_RANGE_WRITE);
    }

    fn write_behind(&self, behind: &mut WriteBehind, end: u64) -> io::Result<()> {
        behind.wrote(&self.0, end)
    }

    fn free_gradually(&self, may_wait: &dyn Fn() -> bool) {
        free_gradually(&self.0, may_wait);
    }

    fn has_cheaper_overwrites(&self) -> bool {
        const ZFS: u32 = 0x2fc1_2fc1;
        match rustix::fs::fstatfs(&*self.0).map(|it| it.f_type as u32) {
            // These copy a block instead of overwriting it.
            Ok(BTRFS | ZFS) => false,
            // Without a journal, a sync writes the inode in either case.
            Ok(EXT4) => self.has_ext4_journal().unwrap_or(true),
            _ => true,
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn try_lock(&self) -> io::Result<bool> {
        self.0.try_lock_range()
    }
}

impl OsFile {
    fn has_ext4_journal(&self) -> Option<bool> {
        let device = self.0.metadata().ok()?.dev();
        let major = rustix::fs::major(device);
        let minor = rustix::fs::minor(device);
        let device = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
        let task = Path::new("/sys/fs/ext4").join(device.file_name()?).join("journal_task");
        Some(fs::read_to_string(task).ok()?.trim() != "<none>")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_on_the_real_disk() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        OsFs.create_dir_all(&at("d/e")).unwrap();
        let file = OsFs.open(&at("d/e/a"), OpenMode::CreateNew).unwrap();
        let error = OsFs.open(&at("d/e/a"), OpenMode::CreateNew).map(drop).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AlreadyExists);
        file.preallocate(10_000).unwrap();
        file.preallocate(5).unwrap();
        file.write_at(b"hello", 3).unwrap();
        file.append(b"end").unwrap();
        file.zero(4, 6).unwrap();
        file.write_back(0, 4096);
        file.sync_data().unwrap();
        file.sync_all().unwrap();
        OsFs.rename(&at("d/e/a"), &at("d/b")).unwrap();
        OsFs.sync_dir(&at("d")).unwrap();
        let data = OsFs.read(&at("d/b")).unwrap();
        assert_eq!(data.len(), 10_003);
        assert_eq!((&data[..9], &data[10_000..]), (&b"\0\0\0h\0\0lo\0"[..], &b"end"[..]));
        file.truncate(4).unwrap();
        assert_eq!(OsFs.len(&at("d/b")).unwrap(), 4);
        assert_eq!(OsFs.list(&at("d")).unwrap(), ["b", "e"]);
        OsFs.remove(&at("d/b")).unwrap();
        OsFs.remove_dir_all(&at("d")).unwrap();
        OsFs.remove_dir_all(&at("d")).unwrap();
        assert!(!OsFs.exists(&at("d")).unwrap());
    }
}
