//! The settings that a member records in its data dir, so that `etcdutl` needs only `--data-dir`.
//!
//! The record is a hint. The data dir may have been copied, moved or mounted elsewhere since it was
//! written, and the member's user can edit it, so every path in it is checked before it is used.

use std::{
    os::unix::fs::MetadataExt,
    path::{Component, Path, PathBuf},
};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::{
    notes::{Note, read_json},
    owner::{Owner, caller},
    place::{DEFAULT_WAL, DataDir, absolute, staged},
};

/// The paths of the TLS files with which a member connects to others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TlsFiles {
    pub ca: Option<PathBuf>,
    pub key_pair: Option<(PathBuf, PathBuf)>,
    /// Whether the members generate self-signed certificates, which cannot be verified.
    pub auto_tls: bool,
}

impl TlsFiles {
    fn map(self, change: impl Fn(&Path) -> PathBuf) -> TlsFiles {
        TlsFiles {
            ca: self.ca.map(|ca| change(&ca)),
            key_pair: self.key_pair.map(|(cert, key)| (change(&cert), change(&key))),
            auto_tls: self.auto_tls,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupLocation {
    /// `--backup-url`. A valid one contains no credentials.
    pub url: String,
    /// `--backup-encryption-key`.
    pub key_file: Option<PathBuf>,
}

/// A directory's device and inode numbers, which survive a rename or a bind mount but not a copy.
pub(crate) fn inode(dir: &Path) -> Option<(u64, u64)> {
    dir.metadata().ok().map(|dir| (dir.dev(), dir.ino()))
}

/// A member's settings at its last start. It contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    data_dir: PathBuf,
    data_dir_inode: Option<(u64, u64)>,
    /// Relative if it is inside the data dir.
    pub(crate) wal_dir: PathBuf,
    pub(crate) wal_dir_inode: Option<(u64, u64)>,
    /// The user that the member runs as.
    pub(crate) uid: u32,
    gid: u32,
    pub peer_tls: TlsFiles,
    pub client_tls: TlsFiles,
    /// The backup. A stored record may lack this field although the member has one.
    #[serde(default)]
    pub backup: Option<BackupLocation>,
}

impl Note for Record {
    const PATH: &str = "member/oxetcd.config";
}

impl DataDir {
    /// Locates a member's directories for a tool. Without `wal`, the WAL directory comes from the
    /// member's record.
    pub fn locate(root: &Path, wal: Option<&Path>) -> Result<DataDir> {
        let mut dir = DataDir::new(root, wal);
        if let Some(record) = dir.record().filter(|_| wal.is_none()) {
            let recorded = dir.recorded_wal(&record)?;
            dir = dir.with_recorded_wal(recorded);
        }
        Ok(dir)
    }

    /// Records the settings of the member that this process runs, unless they are unchanged.
    pub fn write_record(
        &self,
        peer_tls: TlsFiles,
        client_tls: TlsFiles,
        backup: Option<BackupLocation>,
    ) -> Result<()> {
        let Owner { uid, gid } = caller();
        let record = Record {
            data_dir: self.root().to_path_buf(),
            data_dir_inode: inode(self.root()),
            wal_dir: self.wal().strip_prefix(self.root()).unwrap_or(self.wal()).to_owned(),
            wal_dir_inode: inode(self.wal()),
            uid,
            gid,
            peer_tls: peer_tls.map(absolute),
            client_tls: client_tls.map(absolute),
            backup: backup
                .map(|it| BackupLocation { key_file: it.key_file.as_deref().map(absolute), ..it }),
        };
        if self.record().as_ref() == Some(&record) { Ok(()) } else { self.write(&record) }
    }

    /// Returns the member's record. One that is unreadable, or that a user other than the member's
    /// could have written, counts as missing.
    pub fn record(&self) -> Option<Record> {
        let name = Path::new(Record::PATH).file_name()?;
        let paths = [self.member(), staged(&self.member())].map(|member| member.join(name));
        let path = paths.into_iter().find(|path| path.exists())?;
        let file = path.symlink_metadata().ok()?;
        let is_trusted = [0, caller().uid, self.owner()?.uid].contains(&file.uid());
        read_json(&path).ok().flatten().filter(|_| is_trusted && file.mode() & 0o002 == 0)
    }

    fn recorded_wal(&self, record: &Record) -> Result<PathBuf> {
        let wal = &record.wal_dir;
        let is_inside = wal.components().all(|part| matches!(part, Component::Normal(_)));
        if is_inside && wal.file_name().is_some() {
            return Ok(self.root().join(wal));
        }

        // An interrupted swap may have left only the replacement.
        let present = || [wal.clone(), staged(wal)].into_iter().filter(|dir| dir.is_dir());
        let is_same_pair = inode(self.root()) == record.data_dir_inode
            && present().any(|dir| inode(&dir) == record.wal_dir_inode);
        let uid = |owner: Option<Owner>| owner.map(|owner| owner.uid);
        let problem = if !wal.is_absolute() || present().next().is_none() {
            "which does not exist here"
        } else if self.root() != record.data_dir && !is_same_pair {
            "but this data directory is a copy, or is mounted elsewhere, so that WAL may belong to another one"
        } else if present().any(|dir| uid(Owner::of(&dir)) != uid(self.owner())) {
            "which belongs to a different user than the data directory"
        } else {
            return Ok(wal.clone());
        };

        let default = self.root().join(DEFAULT_WAL);
        let refusal = format!(
            "the member in {} last used the WAL directory {wal:?}, {problem}: specify its WAL \
             directory with --wal-dir",
            self.root().display()
        );
        ensure!(default.is_dir(), self.without_wal(refusal));
        Ok(default)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn started(root: &Path, wal: &Path) -> DataDir {
        fs::create_dir_all(root.join("member")).unwrap();
        fs::create_dir_all(wal).unwrap();
        let dir = DataDir::new(root, Some(wal));
        dir.write_record(TlsFiles::default(), TlsFiles::default(), None).unwrap();
        dir
    }

    fn copy(from: &DataDir, to: &Path) {
        fs::create_dir_all(to.join("member")).unwrap();
        fs::copy(from.path_of::<Record>(), to.join(Record::PATH)).unwrap();
    }

    #[test]
    fn a_moved_data_dir_finds_its_wal_but_a_copy_does_not_use_the_original_wal() {
        let top = tempfile::tempdir().unwrap();
        let [root, wal, copied, moved] =
            ["data", "wal", "copied", "moved"].map(|name| top.path().join(name));
        copy(&started(&root, &wal), &copied);
        assert_eq!(DataDir::locate(&root, None).unwrap().wal(), wal);
        let refusal = DataDir::locate(&copied, None).unwrap_err().to_string();
        assert!(refusal.contains("is a copy") && refusal.contains("--wal-dir"), "{refusal}");
        assert_eq!(DataDir::locate(&copied, Some(&moved)).unwrap().wal(), moved);

        fs::rename(&root, &moved).unwrap();
        assert_eq!(DataDir::locate(&moved, None).unwrap().wal(), wal);
        // From outside a container, the recorded path can be another member's WAL.
        fs::rename(&wal, top.path().join("volume")).unwrap();
        assert!(DataDir::locate(&moved, None).unwrap_err().to_string().contains("does not exist"));
        fs::create_dir(&wal).unwrap();
        assert!(DataDir::locate(&moved, None).is_err());
    }

    #[test]
    fn a_wal_inside_the_data_dir_follows_a_copy() {
        let top = tempfile::tempdir().unwrap();
        let [root, copied] = ["data", "copied"].map(|name| top.path().join(name));
        copy(&started(&root, &root.join("log")), &copied);
        assert_eq!(DataDir::locate(&copied, None).unwrap().wal(), copied.join("log"));
    }

    #[test]
    fn an_invalid_record_is_ignored_and_a_relative_path_cannot_leave_the_data_dir() {
        let top = tempfile::tempdir().unwrap();
        let root = top.path().join("data");
        let dir = started(&root, &top.path().join("wal"));
        dir.write(&Record { wal_dir: "../wal".into(), ..dir.record().unwrap() }).unwrap();
        assert!(DataDir::locate(&root, None).is_err());
        fs::write(dir.path_of::<Record>(), "{").unwrap();
        assert_eq!(DataDir::locate(&root, None).unwrap().wal(), root.join(DEFAULT_WAL));
    }
}
