//! Finds out from the table of mounts whether a path is on storage that will not last.

use std::{
    fs,
    path::{Path, PathBuf},
};

use vfs::mounts::{self, MountInfo, unescape};

/// The file systems that container runtimes build a container's root directory with.
const LAYERED: [&str; 3] = ["overlay", "fuse.fuse-overlayfs", "aufs"];

/// Returns a sentence that says why files under `path` will not last. If the data directory will
/// not last either, the member is a temporary one, and nothing is reported.
pub(crate) fn risk(path: &Path, data_dir: &Path) -> Option<String> {
    let fstab = fs::read("/etc/fstab").unwrap_or_default();
    let fstab = &String::from_utf8_lossy(&fstab);
    // On a host, process 1 is the init system.
    let mounts = Mounts { mounted: mounts::current(), fstab, is_init: std::process::id() == 1 };
    mounts.risk(&resolved(path), &resolved(data_dir))
}

/// Resolves the symbolic links in the part of a path that exists.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let real = |existing: &Path| {
        Some(existing.canonicalize().ok()?.join(path.strip_prefix(existing).ok()?))
    };
    path.ancestors().find_map(real).unwrap_or_else(|| path.clone())
}

struct Mounts<'a> {
    mounted: Vec<MountInfo>,
    fstab: &'a str,
    is_init: bool,
}

impl Mounts<'_> {
    fn risk(&self, path: &Path, data_dir: &Path) -> Option<String> {
        let why = self.weakness(path).filter(|_| self.weakness(data_dir).is_none())?;
        Some(format!("{} is {why}", path.components().as_path().display()))
    }

    fn weakness(&self, path: &Path) -> Option<String> {
        let mount = mounts::holding(&self.mounted, path)?;
        let point = &mount.mount_point;
        let kind = mount.fs_type.as_str();

        let entries = self.fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
        let mut expected = entries.filter_map(|line| line.split_whitespace().nth(1)).map(unescape);
        let why = if let Some(missing) =
            expected.find(|expected| path.starts_with(expected) && !point.starts_with(expected))
        {
            &format!("under {}, which /etc/fstab lists but which is not mounted", missing.display())
        } else if mount.root.contains("/kubernetes.io~empty-dir/") {
            "on an emptyDir volume, which is deleted with the pod"
        } else if mount.root.contains("/systemd-private-") {
            "in a directory that systemd deletes at every stop, because the unit has PrivateTmp="
        } else if point == Path::new("/") && (self.is_init || LAYERED.contains(&kind)) {
            "on the container's own file system, which is deleted with the container"
        } else if ["tmpfs", "ramfs"].contains(&kind) {
            "on a file system that is kept only in memory"
        } else {
            return None;
        };
        Some(why.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOLUMES: &str = r"
2 1 8:1 /var/lib/etcd /data rw - ext4 /dev/sda1 rw
3 1 8:1 /var/lib/kubelet/pods/7/volumes/kubernetes.io~empty-dir/tmp /tmp rw - ext4 /dev/sda1 rw
4 1 0:5 / /run rw - tmpfs tmpfs rw
5 4 0:6 / /run/my\040share rw shared:1 - nfs4 nas:/etcd rw
6 1 8:1 /var/tmp/systemd-private-7-etcd.service-x/tmp /var/tmp rw - ext4 /dev/sda1 rw
";
    const FSTAB: &str = r"
/dev/sda1 / ext4 defaults 0 1
/dev/sda2 none swap sw 0 0
# nas:/old /srv nfs
nas:/etcd /run/my\040share nfs
nas:/etcd /mnt/nas/ nfs
";

    #[test]
    fn storage_that_will_not_last_is_recognized() {
        for (root, is_init, path, data_dir, expected) in [
            ("overlay", false, "/srv/backup", "/data", Some("container's own")),
            ("ext4", true, "/srv/backup", "/data", Some("container's own")),
            ("overlay", true, "/tmp/backup", "/data", Some("emptyDir")),
            ("ext4", false, "/var/tmp/backup", "/data", Some("PrivateTmp=")),
            ("ext4", false, "/run/backup", "/data", Some("only in memory")),
            ("ext4", false, "/mnt/nas/backup", "/data", Some("not mounted")),
            ("ext4", false, "/srv/backup", "/data", None),
            ("ext4", false, "/mnt/nasty", "/data", None),
            ("overlay", true, "/run/my share/backup", "/data", None),
            ("overlay", true, "/srv/backup", "/demo.etcd", None),
        ] {
            let mountinfo = &format!("1 0 0:1 / / rw - {root} root rw{VOLUMES}");
            let mounts =
                Mounts { mounted: mounts::parse(mountinfo.as_bytes()), fstab: FSTAB, is_init };
            let risk = mounts.risk(Path::new(path), Path::new(data_dir));
            assert_eq!(risk.is_some(), expected.is_some(), "{path}: {risk:?}");
            assert!(risk.unwrap_or_default().contains(expected.unwrap_or_default()), "{path}");
        }
    }
}
