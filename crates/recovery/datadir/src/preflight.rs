//! The checks that every repair passes before it changes anything: links and mounts, permissions,
//! and free space. Locks are taken by [`DataDir::hold`] and [`crate::Held::lock_backend`].

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Result, bail, ensure};
use backend::engine::{DB_NAME, STORE_NAME, free_disk_space};
use rustix::fs::Access;
use vfs::mounts::{self, MountInfo};

use crate::{
    owner::caller,
    place::{At, DataDir, files_below, is_accessible, quoted, staged},
};

/// Free space for marker files, `.snap` files and directories.
const SMALL_FILES_BYTES: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Starts a new cluster from a copy of the backend.
    Recover,
    /// Replaces the backend with a peer's snapshot, and keeps the WAL.
    Rebuild { snapshot_bytes: u64 },
    /// Replaces the member with a new one that starts from a peer's snapshot.
    Replace { snapshot_bytes: u64 },
    /// Replaces the member with an empty one that receives its data from the leader.
    Heal,
    /// Converts the backend to etcd's format.
    Export { database_bytes: u64 },
}

impl Repair {
    /// Returns whether `member` and the WAL directory are replaced as a whole.
    fn swaps(self) -> bool {
        !matches!(self, Repair::Rebuild { .. } | Repair::Export { .. })
    }

    /// Returns the space that is needed for the backend and for the WAL, until the member serves
    /// again.
    fn bytes(self, backend: u64) -> [u64; 2] {
        let segment = wal::Options::default().segment_bytes;
        // A snapshot is deleted only after it has been loaded, and a running member has a spare
        // segment.
        match self {
            Repair::Recover => [backend, segment],
            Repair::Rebuild { snapshot_bytes } => [snapshot_bytes.saturating_mul(2), 0],
            Repair::Replace { snapshot_bytes } => [snapshot_bytes.saturating_mul(2), 2 * segment],
            Repair::Heal => [backend.saturating_mul(2), 2 * segment],
            Repair::Export { database_bytes } => [database_bytes, 0],
        }
    }
}

fn parent(dir: &Path) -> &Path {
    dir.parent().unwrap_or(dir)
}

fn megabytes(bytes: u64) -> u64 {
    bytes.div_ceil(1_000_000)
}

impl DataDir {
    /// Checks that a repair can be completed. It changes nothing and takes no lock, so a running
    /// member can call it too.
    pub fn preflight(&self, repair: Repair) -> Result<()> {
        self.check_renames(repair)?;
        {
            let _data_parent = self.act_in_parent_of(&self.member())?;
            let _wal_parent = self.act_in_parent_of(self.wal())?;
            self.check_permissions(repair)?;
        }
        self.check_space(repair, free_disk_space)
    }

    /// Like [`DataDir::preflight`], for a repair that the running member performs without root's
    /// permissions.
    pub fn preflight_as_member(&self, repair: Repair) -> Result<()> {
        let _owner = self.act_strictly_as_owner()?;
        self.check_renames(repair)?;
        self.check_permissions(repair)?;
        self.check_space(repair, free_disk_space)
    }

    fn check_renames(&self, repair: Repair) -> Result<()> {
        let mounts = mounts::current();
        let renamed = if repair.swaps() {
            vec![self.member(), self.wal().to_path_buf()]
        } else {
            vec![self.snap().join(STORE_NAME)]
        };

        for dir in renamed {
            let Ok(own) = dir.symlink_metadata() else { continue };
            let path = dir.display();
            if own.is_symlink() {
                ensure!(
                    !repair.swaps(),
                    "cannot replace {path} because it is a link: stop the member and move the \
                     directory here, or, for a WAL, specify the link's target with --wal-dir"
                );
                continue;
            }

            // A bind mount can have the device number of its parent.
            let is_mounted = own.dev() != parent(&dir).metadata().at("stat", parent(&dir))?.dev()
                || is_mount_point(&mounts, &dir.canonicalize().at("resolve", &dir)?);
            ensure!(
                !is_mounted,
                "cannot replace {path} because it is a mount point: stop the member, move the \
                 files into a subdirectory of the volume, and mount the volume one level higher"
            );
        }
        Ok(())
    }

    fn check_permissions(&self, repair: Repair) -> Result<()> {
        let mut changed = vec![self.snap(), self.wal().to_path_buf()];
        if repair.swaps() {
            changed = self.directories().iter().map(|dir| parent(dir).to_owned()).collect();
            let left = self.directories().into_iter().flat_map(|dir| files_below(staged(&dir)));
            changed.extend(left.filter(|(_, file)| file.is_dir()).map(|(path, _)| path));
        }

        let is_denied = |dir: &&PathBuf| {
            dir.exists() && !is_accessible(dir, Access::WRITE_OK | Access::EXEC_OK)
        };
        let Some(dir) = changed.iter().find(is_denied) else { return Ok(()) };

        let path = quoted(dir);
        let uid = self.user(caller().uid);
        if dir == parent(self.wal()) && !dir.starts_with(self.root()) {
            let words = if repair == Repair::Recover { "recover" } else { "rebuild --replace" };
            bail!(
                "cannot replace the WAL directory because user {uid} cannot write to its parent \
                 {path}: make that directory writable, or stop the member and run `{}` as root",
                DataDir::new(self.root(), Some(self.wal())).command(words)
            );
        }
        bail!(
            "cannot write to {path}: make sure that its file system is not read-only, and run \
             `chown -R {uid} {path} && chmod -R u+rwX {path}`"
        )
    }

    /// Returns the user that the member runs as. The owner of an empty volume says nothing about
    /// it.
    fn user(&self, caller: u32) -> u32 {
        let is_member = self.record().map_or(!self.member().exists(), |it| it.uid == caller);
        self.owner().filter(|_| caller == 0 || !is_member).map_or(caller, |owner| owner.uid)
    }

    fn check_space(&self, repair: Repair, free: impl Fn(&Path) -> Option<u64>) -> Result<()> {
        let files = [self.backend_file(), self.snap().join(DB_NAME)];
        let backend = files.iter().find_map(|file| file.metadata().ok()).map_or(0, |f| f.len());
        let [backend, wal] = repair.bytes(backend);
        // The leftovers of an interrupted attempt are removed first, so their space counts as free.
        let places = match repair {
            Repair::Rebuild { .. } => vec![(self.snap().join("tmp-rebuild"), backend)],
            Repair::Export { .. } => vec![(self.snap().join("tmp-export-db"), backend)],
            _ => vec![(staged(&self.member()), backend), (staged(self.wal()), wal)],
        };

        // Places on one device share its free space.
        let mut disks: BTreeMap<u64, (&Path, u64)> = BTreeMap::new();
        for (place, bytes) in &places {
            let Some(dir) = parent(place).ancestors().find(|dir| dir.exists()) else { continue };
            let left: u64 = files_below(place.clone()).map(|(_, file)| file.blocks() * 512).sum();
            let device = dir.metadata().at("stat", dir)?.dev();
            let (_, needed) = disks.entry(device).or_insert((dir, SMALL_FILES_BYTES));
            *needed = needed.saturating_add(bytes.saturating_sub(left));
        }

        for (dir, needed) in disks.into_values() {
            if let Some(free) = free(dir).filter(|free| *free < needed) {
                bail!(
                    "not enough free space in {}: {} MB are needed and {} MB are free; enlarge \
                     the disk or free {} MB{}",
                    dir.display(),
                    megabytes(needed),
                    free / 1_000_000,
                    megabytes(needed - free),
                    self.old_copies()
                );
            }
        }
        Ok(())
    }

    /// Returns the end of a sentence that lists the data that earlier repairs have set aside.
    fn old_copies(&self) -> String {
        let is_old = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            [
                ".damaged",
                ".before-recovery",
                ".exported",
                ".outdated",
                ".adopted",
                ".interrupted",
                "member.~",
            ]
            .iter()
            .any(|s| name.contains(s))
        };
        let entries =
            [self.root().to_path_buf(), self.snap()].map(fs::read_dir).into_iter().flatten();
        let old = entries.flatten().flatten().map(|entry| entry.path()).filter(is_old);
        let old: Vec<String> = old.map(|path| path.display().to_string()).collect();
        match old.is_empty() {
            true => String::new(),
            false => format!(
                ", for example by moving the old data in {} to another disk",
                old.join(" and ")
            ),
        }
    }
}

fn is_mount_point(mounts: &[MountInfo], path: &Path) -> bool {
    mounts.iter().any(|mount| mount.mount_point.to_string_lossy() == path.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_data_dir_is_to_belong_to_the_user_that_starts_on_it() {
        let top = tempfile::tempdir().unwrap();
        let dir = DataDir::new(top.path(), None);
        let owner = caller().uid;
        assert_eq!([dir.user(owner + 1), dir.user(0)], [owner + 1, owner]);
        fs::create_dir(dir.member()).unwrap();
        assert_eq!(dir.user(owner + 1), owner);
    }

    #[test]
    fn a_bind_mount_is_recognized_by_its_path() {
        let mounts = b"36 35 98:0 /a /var/lib/my\\040etcd/member rw - ext4 /dev/sda1 rw\n";
        let mounts = &mounts::parse(mounts);
        assert!(is_mount_point(mounts, Path::new("/var/lib/my etcd/member")));
        assert!(!is_mount_point(mounts, Path::new("/var/lib/my etcd")));
        assert!(!is_mount_point(mounts, Path::new("/a")));
    }

    #[test]
    fn the_needs_of_backend_and_wal_add_up_on_one_disk() {
        let top = tempfile::tempdir().unwrap();
        let dir = DataDir::new(&top.path().join("data"), Some(&top.path().join("wal")));
        fs::create_dir_all(dir.store()).unwrap();
        fs::create_dir(dir.root().join("member.damaged")).unwrap();
        fs::File::create(dir.backend_file()).unwrap().set_len(50_000_000).unwrap();
        dir.check_space(Repair::Heal, |_| Some(229_000_000)).unwrap();
        dir.check_space(Repair::Recover, |_| Some(115_000_000)).unwrap();
        let refusal = dir.check_space(Repair::Heal, |_| Some(200_000_000)).unwrap_err().to_string();
        for text in ["229 MB are needed and 200 MB are free", "free 29 MB", "member.damaged"] {
            assert!(refusal.contains(text), "{refusal}");
        }
    }
}
