//! Reads the table of mounts.

use std::path::{Path, PathBuf};

pub use procfs::process::MountInfo;

/// Returns the mounts that this process sees, or none if `/proc` is missing.
pub fn current() -> Vec<MountInfo> {
    parse(&std::fs::read("/proc/self/mountinfo").unwrap_or_default())
}

/// Parses each line by itself, so that one odd mount, such as a path that is not UTF-8, does not
/// hide the others.
pub fn parse(table: &[u8]) -> Vec<MountInfo> {
    let table = String::from_utf8_lossy(table);
    let mounts = table.lines().filter_map(|line| MountInfo::from_line(line).ok());
    let point = |mount: &MountInfo| unescape(&mount.mount_point.to_string_lossy());
    mounts.map(|mount| MountInfo { mount_point: point(&mount), ..mount }).collect()
}

/// Returns the mount that holds a canonical path. Of several at one point, the last is visible.
pub fn holding<'a>(mounts: &'a [MountInfo], path: &Path) -> Option<&'a MountInfo> {
    let path = PathBuf::from(&*path.to_string_lossy());
    let above = mounts.iter().filter(|mount| path.starts_with(&mount.mount_point));
    above.max_by_key(|mount| mount.mount_point.components().count())
}

/// Decodes a path in `mountinfo` or `/etc/fstab`.
pub fn unescape(field: &str) -> PathBuf {
    let blanks = field.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n");
    blanks.replace(r"\134", r"\").into()
}

#[cfg(test)]
mod tests {
    use std::{ffi::OsStr, os::unix::ffi::OsStrExt};

    use super::*;

    #[test]
    fn a_path_is_on_the_last_of_the_deepest_mounts_despite_odd_lines() {
        let mounts = parse(
            b"1 0 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
              2 1 0:2 / /cut\n\
              3 1 0:3 / /gr\xf6\xdfe rw - vfat none rw\n\
              4 1 0:4 / /a\\040b\\134040 rw - tmpfs  rw\n\
              5 1 0:5 / /twice rw - tmpfs tmpfs rw\n\
              6 5 0:6 / /twice rw - 9p none rw,aname=C:\\Program Files\n",
        );
        for (path, id) in [
            (&b"/cut"[..], 1),
            (b"/gr\xf6\xdfe/x", 3),
            (br"/a b\040/x", 4),
            (b"/twice", 6),
            (b"/twicer", 1),
        ] {
            let path = Path::new(OsStr::from_bytes(path));
            assert_eq!(holding(&mounts, path).unwrap().mnt_id, id, "{path:?}");
        }
    }
}
