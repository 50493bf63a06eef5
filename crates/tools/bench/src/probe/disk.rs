//! The bytes written to the block devices that hold the servers' data, from `/proc/diskstats`.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use procfs::DiskStat;
use rustix::fs::makedev;

/// `/proc/diskstats` counts sectors of this size, regardless of the device.
const SECTOR_BYTES: u64 = 512;

/// The devices of some servers' WALs and backends.
#[derive(Clone, Debug)]
pub(crate) struct Disks {
    /// Each device's number with the root of its file system.
    devices: Vec<(u64, PathBuf)>,
    /// Whether a device holds other files too, so that other processes may write to it.
    pub(crate) shared: bool,
}

impl Disks {
    /// Finds the devices through the files that the processes `pids` have open.
    pub(crate) fn of(pids: &[u32]) -> Option<Self> {
        let mut files: BTreeMap<u64, Vec<PathBuf>> = BTreeMap::new();
        for pid in pids {
            for link in fs::read_dir(format!("/proc/{pid}/fd")).ok()?.filter_map(Result::ok) {
                let path = fs::read_link(link.path()).unwrap_or_default();
                let is_data = path.extension().is_some_and(|extension| extension == "wal")
                    || path.parent().is_some_and(|parent| parent.ends_with("member/snap"));
                if is_data && let Ok(metadata) = fs::metadata(link.path()) {
                    files.entry(metadata.dev()).or_default().push(path);
                }
            }
        }
        let mut disks = Self { devices: Vec::new(), shared: false };
        for (id, files) in &files {
            let on_device = |path: &&Path| path.metadata().is_ok_and(|found| found.dev() == *id);
            let root = files[0].ancestors().skip(1).take_while(on_device).last()?;
            disks.shared |= !holds_only(root, files);
            disks.devices.push((*id, root.to_owned()));
        }
        (!files.is_empty()).then_some(disks)
    }

    /// Returns the bytes written since the machine started, or `None` if a file system has no block
    /// device. The file systems are synced first, so that cached writes are counted.
    pub(crate) fn written(&self) -> Option<u64> {
        for (_, root) in &self.devices {
            rustix::fs::syncfs(File::open(root).ok()?).ok()?;
        }
        let disks = procfs::diskstats().ok()?;
        self.devices.iter().map(|(device, _)| written(&disks, *device)).sum()
    }
}

/// Returns the sequence number of the newest WAL segment that the process `pid` has open.
pub(crate) fn wal_sequence(pid: u32) -> Option<u64> {
    let sequence = |link: fs::DirEntry| {
        let path = fs::read_link(link.path()).ok()?;
        let (sequence, _) = path.file_name()?.to_str()?.strip_suffix(".wal")?.split_once('-')?;
        u64::from_str_radix(sequence, 16).ok()
    };
    fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten().filter_map(sequence).max()
}

/// Returns whether every entry of `root`, apart from `lost+found`, leads to one of `files`.
fn holds_only(root: &Path, files: &[PathBuf]) -> bool {
    let is_known = |entry: fs::DirEntry| {
        entry.file_name() == "lost+found" || files.iter().any(|file| file.starts_with(entry.path()))
    };
    fs::read_dir(root).is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(is_known)))
}

fn written(disks: &[DiskStat], device: u64) -> Option<u64> {
    let number = |disk: &DiskStat| makedev(disk.major.cast_unsigned(), disk.minor.cast_unsigned());
    Some(disks.iter().find(|disk| number(disk) == device)?.sectors_written * SECTOR_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "   7       0 loop0 1 2 3 4 5 6 7 8 0 1 1\n \
         253       0 vda 4921079 186060 162950146 8549238 12970452 1013317 905462616 9243061 0 1 2\n";

    #[test]
    fn reads_the_sectors_of_one_device() {
        let disks = Vec::from_iter(TEXT.lines().map(|it| DiskStat::from_line(it).expect("valid")));
        assert_eq!(written(&disks, makedev(253, 0)), Some(905_462_616 * 512));
        assert_eq!(written(&disks, makedev(7, 0)), Some(7 * 512));
        assert_eq!(written(&disks, makedev(8, 0)), None);
    }

    #[test]
    fn a_process_without_data_files_has_no_disk() {
        assert!(Disks::of(&[std::process::id()]).is_none());
    }

    #[test]
    fn a_file_system_with_other_directories_is_shared() {
        let root = tempfile::tempdir().expect("a directory");
        let create = |name| fs::create_dir(root.path().join(name)).expect("created");
        let files = [root.path().join("a/member/snap/db")];
        create("a");
        create("lost+found");
        assert!(holds_only(root.path(), &files));
        create("other");
        assert!(!holds_only(root.path(), &files));
    }
}
