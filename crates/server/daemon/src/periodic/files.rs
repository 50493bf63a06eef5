//! The task that reports if the member's files have been deleted, moved or replaced. The member
//! still has them open, so it would serve until its next start, and then have nothing.

use std::{path::Path, time::Duration};

use backend::Backend;
use conditions::kinds::DATA_DELETED;
use member_runtime::handle::Handle;
use vfs::os::{Displaced, check_claim};

const INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn watch(handle: Handle) {
    loop {
        executor::next_tick(INTERVAL).await;
        let handle = handle.clone();
        let look = move || missing(&handle.snap_dir, &*handle.store.backend);
        let missing = executor::blocking(look).await.unwrap_or_default();
        conditions::set(&DATA_DELETED, (!missing.is_empty()).then(|| missing.join(" and ")));
    }
}

/// Returns the directories that the member has lost, or else its backend if that is lost.
fn missing(snap_dir: &Path, backend: &dyn Backend) -> Vec<String> {
    let lost = match check_claim(snap_dir).as_ref().err().and_then(Displaced::of) {
        Some(Displaced(dirs)) => dirs.clone(),
        None => Vec::from_iter(backend.lost_file()),
    };
    lost.iter().map(|path| path.display().to_string()).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use backend::engine::{LmdbBackend, LmdbOptions};
    use vfs::os::{Claim, OsFs};

    use super::*;

    #[test]
    fn deleted_files_are_missed_even_if_others_take_their_place() {
        let root = tempfile::tempdir().unwrap();
        let [member, snap, wal] =
            ["member", "member/snap", "member/wal"].map(|it| root.path().join(it));
        let db = snap.join("db");
        let create = |file: &Path| {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        };
        let backend = LmdbBackend::open(&snap.join("oxetcd"), LmdbOptions::default()).unwrap();
        backend::home::move_to_db(&OsFs, &snap, Some(&backend)).unwrap();
        create(&wal.join("0.wal"));
        let _claim = Claim::new(root.path(), &wal);
        assert_eq!(missing(&snap, &backend), [""; 0]);

        fs::remove_file(&db).unwrap();
        assert_eq!(missing(&snap, &backend), [db.display().to_string()]);
        create(&db);
        assert_eq!(missing(&snap, &backend), [db.display().to_string()]);

        let both = [&snap, &wal].map(|dir| dir.display().to_string());
        fs::remove_dir_all(&member).unwrap();
        assert_eq!(missing(&snap, &backend), both);
        [db, wal.join("0.wal")].iter().for_each(|file| create(file));
        assert_eq!(missing(&snap, &backend), both);
    }
}
