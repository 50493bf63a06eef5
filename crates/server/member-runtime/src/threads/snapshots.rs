//! Removes databases from the leader (`.snap.db`) that are no longer needed, by the rules of
//! `member_core::transfer::received`.

use std::{
    io,
    path::{Path, PathBuf},
};

use api::ids::RaftIndex;
use member_core::transfer::received;
use vfs::{Fs, OpenMode, os::OsFs};

use crate::disk::{StoreHandle, space::keeper};

/// Removes the databases that the backend has reached. If the member is `running`, their space is
/// freed gradually.
pub fn remove_covered(snap_dir: &Path, applied: RaftIndex, running: Option<&StoreHandle>) {
    let dispose = |path| remove_in_background(path, running);
    let removed = received::remove_covered(&OsFs, snap_dir, applied, dispose);
    conditions::attempted("remove snapshot database files", removed.err());
}

/// Unlinks a file on another thread, because freeing gigabytes can take long. If that fails, the
/// next start removes it.
fn remove_in_background(path: PathBuf, running: Option<&StoreHandle>) -> io::Result<()> {
    let aside = path.clone();
    let may_wait = running.map(keeper::may_wait);
    let work = move || match may_wait {
        Some(may_wait) => remove_gradually(&aside, may_wait),
        None => OsFs.remove(&aside),
    };
    match executor::spawn_thread("snap-gone", move || drop(work())) {
        Ok(_detached) => Ok(()),
        Err(_) => OsFs.remove(&path),
    }
}

fn remove_gradually(path: &Path, may_wait: impl Fn() -> bool) -> io::Result<()> {
    let file = OsFs.open(path, OpenMode::Write);
    OsFs.remove(path)?;
    OsFs.sync_dir(path.parent().unwrap_or(path))?;

    let file = file?;
    file.free_gradually(&may_wait);
    // The function keeps the backend open, which must not wait until the rest is freed.
    drop(may_wait);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_database_stays_whole_for_a_program_that_has_it_open() {
        const BYTES: u64 = 16 << 20;
        let dir = tempfile::tempdir().unwrap();
        let path = received::received_path(dir.path(), RaftIndex(3));
        let open = std::fs::File::create(&path).unwrap();
        open.set_len(BYTES).unwrap();
        remove_gradually(&path, || true).unwrap();
        assert!(!path.exists());
        assert_eq!(open.metadata().unwrap().len(), BYTES);
    }
}
