//! Measures the free space of a file system. Every check of disk space uses [`free_disk_space`].

use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt, path::Path};

use parking_lot::Mutex;
use rustix::fs::StatVfs;
use vfs::mounts::{self, MountInfo};

/// The most blocks that ext4 keeps for its own metadata. It reports them as free, but not even root
/// can use them.
const EXT4_OWN_BLOCKS_MAX: u64 = 4096;
/// A file system that reports a smaller size has made up its figures.
const SIZE_BYTES_MIN: u64 = 64 << 10;

/// Returns the bytes that the calling thread can still write to the file system of `path`. Returns
/// `None` if that is unknown, which must never be treated as a full disk.
pub fn free_disk_space(path: &Path) -> Option<u64> {
    free_bytes(&rustix::fs::statvfs(path).ok()?, || may_use_reserve(path) == Some(true))
}

/// Interprets the figures of a file system. A signal handler calls this, so it must not allocate.
pub(super) fn free_bytes(stat: &StatVfs, may_use_reserve: impl Fn() -> bool) -> Option<u64> {
    // ramfs, a tmpfs without a limit, and some FUSE file systems report no size.
    if stat.f_blocks.checked_mul(stat.f_frsize)? < SIZE_BYTES_MIN {
        return None;
    }
    let with_reserve = stat.f_bfree.saturating_sub(EXT4_OWN_BLOCKS_MAX);
    let uses_reserve = with_reserve > stat.f_bavail && may_use_reserve();
    let blocks = if uses_reserve { with_reserve } else { stat.f_bavail };
    blocks.checked_mul(stat.f_frsize)
}

/// Returns whether the calling thread writes as the user for whom the file system reserves blocks.
fn may_use_reserve(path: &Path) -> Option<bool> {
    // The mount table can be long, so it is read only once for each device.
    static RESERVED_FOR: Mutex<BTreeMap<u64, Option<u32>>> = Mutex::new(BTreeMap::new());
    let read = |file| fs::read(file).ok().map(|text| String::from_utf8_lossy(&text).into_owned());
    let device = fs::metadata(path).ok()?.dev();
    let owner = (*RESERVED_FOR.lock().entry(device).or_insert_with(|| {
        // In a user namespace, the IDs of this process may not be those that the file system
        // checks.
        let ids = read("/proc/self/uid_map");
        if ids.is_some_and(|ids| !ids.split_whitespace().eq(["0", "0", "4294967295"])) {
            return None;
        }
        let device = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        reserved_for(&mounts::current(), &device)
    }))?;
    // The last ID is the one for files. It differs from the others while root repairs a user's data
    // dir.
    let status = vfs::memory::read(Path::new("/proc/thread-self/status"))?;
    let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
    Some(ids.split_whitespace().last()?.parse::<u32>() == Ok(owner))
}

/// Returns the user who may write to the reserved blocks of a device, if it holds ext2, ext3 or
/// ext4.
fn reserved_for(mounts: &[MountInfo], device: &str) -> Option<u32> {
    let mount = mounts.iter().find(|mount| mount.majmin == device)?;
    if !matches!(&*mount.fs_type, "ext2" | "ext3" | "ext4") {
        return None;
    }
    mount.super_options.get("resuid").map_or(Some(0), |user| user.as_ref()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_without_block_counts_has_unknown_free_space() {
        assert_eq!(free_disk_space(Path::new("/proc")), None);
    }

    #[test]
    fn only_a_file_system_with_a_possible_size_can_be_full() {
        let free = |f_frsize, f_blocks, f_bavail| {
            let other = rustix::fs::statvfs("/").unwrap();
            let stat = StatVfs { f_frsize, f_blocks, f_bavail, f_bfree: f_bavail, ..other };
            free_bytes(&stat, || true)
        };
        assert_eq!(free(4096, 1000, 2), Some(8192));
        assert_eq!(free(4096, 1000, 0), Some(0));
        for wrong in [0, 1, u64::MAX] {
            assert_eq!(free(wrong, 1000, 2), None, "blocks of {wrong} bytes");
            assert_eq!(free(4096, wrong, 0), None, "{wrong} blocks");
        }
        assert_eq!(free(4096, 1000, u64::MAX), None);
    }

    #[test]
    fn ext4_reserves_blocks_for_root_unless_it_names_another_user() {
        let mounts = "21 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw,discard\n\
                      22 21 8:2 / /a rw - ext4 /dev/sda2 rw,resuid=65534,resgid=65534\n\
                      23 21 8:3 / /b rw - btrfs /dev/sda3 rw\n";
        let mounts = &mounts::parse(mounts.as_bytes());
        let users = ["8:1", "8:2", "8:3", "8:4"].map(|device| reserved_for(mounts, device));
        assert_eq!(users, [Some(0), Some(65534), None, None]);
    }
}
