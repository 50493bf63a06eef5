//! The task that notices if the member's files have been deleted. The member still has them open,
//! so it would serve until its next start, and then have nothing.

use std::{
    fs::{File, Metadata},
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use backend::engine::DB_NAME;
use conditions::kinds::DATA_DELETED;
use vfs::Fs;
use wal::Wal;

const INTERVAL: Duration = Duration::from_secs(5);
/// A defragmentation or a snapshot replaces the backend, so one look is no proof.
const SECOND_LOOK: Duration = Duration::from_secs(1);

pub(super) struct Files {
    fs: Arc<dyn Fs>,
    store_dir: PathBuf,
    wal_dir: PathBuf,
    /// The WAL directory of the start. While it is open, no other can get its inode.
    original: Option<File>,
}

pub(super) async fn watch(files: Files) {
    let files = Arc::new(files);
    let look = async || {
        let files = files.clone();
        executor::blocking(move || files.missing()).await.unwrap_or_default()
    };

    loop {
        executor::next_tick(INTERVAL).await;
        let mut missing = look().await;
        if !missing.is_empty() {
            tokio::time::sleep(SECOND_LOOK).await;
            let still = look().await;
            missing.retain(|path| still.contains(path));
        }
        conditions::set(&DATA_DELETED, (!missing.is_empty()).then(|| missing.join(" and ")));
    }
}

impl Files {
    pub(super) fn new(fs: Arc<dyn Fs>, store_dir: PathBuf, wal_dir: PathBuf) -> Files {
        let original = File::open(&wal_dir).ok();
        let files = Files { fs, store_dir, wal_dir, original };

        // Some file systems have no stable inodes.
        if files.is_wal_replaced() { Files { original: None, ..files } } else { files }
    }

    /// Any other error than a missing file proves nothing.
    fn missing(&self) -> Vec<String> {
        let backend = self.store_dir.join(DB_NAME);
        let lacks_backend = !backend::home::has_backend(&*self.fs, &self.store_dir);
        let has_no_wal = Wal::exists(&*self.fs, &self.wal_dir).is_ok_and(|exists| !exists);
        let lacks_wal = has_no_wal || self.is_wal_replaced();

        let paths = [(&backend, lacks_backend), (&self.wal_dir, lacks_wal)].into_iter();
        paths.filter(|(_, lacks)| *lacks).map(|(path, _)| path.display().to_string()).collect()
    }

    /// Returns whether another directory has taken the WAL's place, as after a restore.
    fn is_wal_replaced(&self) -> bool {
        let inode = |metadata: Metadata| metadata.ino();
        let original = self.original.as_ref().and_then(|dir| dir.metadata().map(inode).ok());
        let present = std::fs::metadata(&self.wal_dir).map(inode).ok();
        original.zip(present).is_some_and(|(original, present)| original != present)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_files_are_missed_even_if_others_take_their_place() {
        let root = tempfile::tempdir().unwrap();
        let member = root.path().join("member");
        let create = || {
            std::fs::create_dir_all(member.join("wal")).unwrap();
            for name in [DB_NAME, "wal/0000000000000000-0000000000000000.wal"] {
                std::fs::write(member.join(name), "").unwrap();
            }
        };
        create();
        let files = Files::new(Arc::new(vfs::os::OsFs), member.clone(), member.join("wal"));
        assert_eq!(files.missing(), [""; 0]);

        std::fs::remove_dir_all(&member).unwrap();
        assert_eq!(files.missing().len(), 2);
        create();
        assert_eq!(files.missing(), [member.join("wal").display().to_string()]);
    }
}
