//! Removes databases from the leader (`.snap.db`) that are no longer needed, by the rules of
//! `member_core::transfer::received`.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use api::ids::RaftIndex;
use member_core::transfer::received;
use vfs::os::OsFs;

/// The bytes of a file that are freed at a time.
const SHRINK_BYTES: u64 = 4 << 20;
/// The pause between two such steps.
const SHRINK_PAUSE: Duration = Duration::from_millis(20);

/// Removes the databases that the backend has reached.
pub fn remove_covered(snap_dir: &Path, applied: RaftIndex) {
    if let Err(error) = received::remove_covered(&OsFs, snap_dir, applied, remove_slowly) {
        tracing::warn!(%error, "failed to remove snapshot database files");
    }
}

/// Frees a file in small steps on another thread, because a file system that discards freed blocks
/// stalls every other user of the disk.
fn remove_slowly(path: PathBuf) -> io::Result<()> {
    let aside = path.clone();
    match executor::spawn_thread("snap-gone", move || shrink(&aside)) {
        Ok(_detached) => Ok(()),
        Err(_) => fs::remove_file(&path),
    }
}

/// Truncates a file repeatedly and removes it. If that fails, the next start removes it. A file with
/// another hard link is only removed, because its content belongs to that link too.
fn shrink(path: &Path) {
    let file = fs::File::options().write(true).open(path);
    let mut left =
        fs::metadata(path).ok().filter(|file| file.nlink() == 1).map_or(0, |file| file.len());
    while let (Ok(file), true) = (&file, left > SHRINK_BYTES) {
        left -= SHRINK_BYTES;
        if file.set_len(left).is_err() {
            break;
        }
        std::thread::sleep(SHRINK_PAUSE);
    }
    let _ = fs::remove_file(path);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purged_files_are_unlinked_before_their_space_is_freed() {
        let dir = tempfile::tempdir().unwrap();
        let path = received::received_path(dir.path(), RaftIndex(3));
        fs::write(&path, vec![1; 2 * SHRINK_BYTES as usize + 1]).unwrap();
        remove_covered(dir.path(), RaftIndex(3));
        assert!(!path.exists());
        while fs::read_dir(dir.path()).unwrap().count() > 0 {
            std::thread::sleep(SHRINK_PAUSE);
        }
    }

    #[test]
    fn a_hard_link_to_a_purged_file_stays_whole() {
        let dir = tempfile::tempdir().unwrap();
        let [path, link] = ["file", "link"].map(|name| dir.path().join(name));
        fs::File::create(&path).unwrap().set_len(2 * SHRINK_BYTES).unwrap();
        fs::hard_link(&path, &link).unwrap();
        shrink(&path);
        assert!(!path.exists());
        assert_eq!(fs::metadata(link).unwrap().len(), 2 * SHRINK_BYTES);
    }
}
