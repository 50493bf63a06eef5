//! The file that stands at `member/snap/db` while a member keeps no database for etcd.
//!
//! Start scripts take a missing file for an empty volume, and Gardener's validator deletes a data
//! dir unless bbolt finds the `key` bucket in it. The placeholder is therefore a valid bbolt file
//! that nothing can take for an empty database:
//!
//! - The names of etcd's other buckets are plain keys, so etcd exits when it creates them.
//! - The first plain key is a sentence, which tools that visit all buckets print in their error.
//! - The only row of the `key` bucket is not a revision, so an import fails.

use std::{io, path::Path};

use vfs::{Fs, OpenMode};

use crate::{
    Bucket,
    bbolt::{Db, Error, PLACEHOLDER_KEY, Plan, Writer},
    engine::DB_NAME,
};

const TEXT: &[u8] = b"
This member runs oxetcd, which keeps its data in member/snap/oxetcd. This file has no data, and a
copy of it is not a backup: use `etcdctl snapshot save`. To run etcd on this data directory, stop
the member and run oxetcd's `etcdutl export`. Do not delete this file, because start scripts would
take the data directory for empty.
";

/// A start removes files whose names begin with `tmp`.
const UNFINISHED_NAME: &str = "tmp-placeholder";
/// The part of the file that has all its pages, even after bbolt has added a freelist.
const BYTES_MAX: usize = 64 << 10;

/// Returns whether `file` is the placeholder, or a copy of it.
pub fn is_at(fs: &dyn Fs, file: &Path) -> bool {
    let mut start = vec![0; BYTES_MAX];
    let read = fs.open(file, OpenMode::Read).and_then(|file| file.read_full_at(&mut start, 0));
    read.is_ok_and(|bytes| matches!(Db::open(&start[..bytes]), Err(Error::Placeholder)))
}

/// Returns whether `db` exists and is not the placeholder. It may be corrupt or unreadable.
pub fn has_database(fs: &dyn Fs, snap_dir: &Path) -> bool {
    let db = snap_dir.join(DB_NAME);
    fs.exists(&db).unwrap_or(true) && !is_at(fs, &db)
}

/// Writes the placeholder if `db` is missing.
pub fn ensure(fs: &dyn Fs, snap_dir: &Path) -> io::Result<()> {
    if fs.exists(&snap_dir.join(DB_NAME))? {
        return Ok(());
    }
    prepare(fs, snap_dir)?;
    install(fs, snap_dir)
}

/// Durably replaces `db`, which must not be open. The database is gone after a success, even if the
/// disk has no room for the placeholder.
pub fn replace(fs: &dyn Fs, snap_dir: &Path) -> io::Result<()> {
    let db = snap_dir.join(DB_NAME);
    if !is_at(fs, &db) {
        if prepare(fs, snap_dir).is_ok() {
            return install(fs, snap_dir);
        }
        if fs.exists(&db)? {
            fs.remove(&db)?;
        }
    }
    fs.sync_dir(snap_dir)?;
    let _repeated_at_the_next_start = ensure(fs, snap_dir);
    Ok(())
}

/// Works like [`replace`], but keeps the database under another name.
pub fn set_aside(fs: &dyn Fs, snap_dir: &Path, name: &str) -> io::Result<()> {
    let is_prepared = prepare(fs, snap_dir).is_ok();
    fs.rename(&snap_dir.join(DB_NAME), &snap_dir.join(name))?;
    // The second rename must not reach the disk without the first.
    fs.sync_dir(snap_dir)?;
    if is_prepared { install(fs, snap_dir) } else { Ok(()) }
}

fn prepare(fs: &dyn Fs, snap_dir: &Path) -> io::Result<()> {
    let path = snap_dir.join(UNFINISHED_NAME);
    let content = content().map_err(io::Error::other)?;
    // If a leftover cannot be removed, creating the file reports it.
    let _ = fs.remove(&path);
    let file = fs.open(&path, OpenMode::CreateNew)?;
    file.write_at(&content, 0)?;
    file.sync_all()
}

fn install(fs: &dyn Fs, snap_dir: &Path) -> io::Result<()> {
    fs.rename(&snap_dir.join(UNFINISHED_NAME), &snap_dir.join(DB_NAME))?;
    fs.sync_dir(snap_dir)
}

fn content() -> Result<Vec<u8>, Error> {
    let plan = fill(Writer::measure())?;
    let mut file = Vec::new();
    let mut append = |piece: &[u8]| io::Write::write_all(&mut file, piece);
    fill(Writer::stream(&plan, &mut append)?)?;
    Ok(file)
}

fn fill(mut writer: Writer<'_>) -> Result<Plan, Error> {
    // etcd's defragmentation must fail before it reaches a plain key, at which it would hang.
    writer.uncopyable_bucket(b"PLACEHOLDER")?;
    writer.plain_key(PLACEHOLDER_KEY)?;
    let mut buckets = Bucket::ALL;
    buckets.sort_by_key(|bucket| bucket.name());
    for bucket in buckets.into_iter().filter(|bucket| bucket.is_of_etcd()) {
        if bucket == Bucket::Key {
            writer.begin(bucket.name().as_bytes())?;
            // Gardener's validator would read a revision from a key of eight bytes or more.
            writer.entry(b"README", TEXT)?;
        } else {
            writer.plain_key(bucket.name().as_bytes())?;
        }
    }
    writer.finish()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use vfs::{
        fault::{Fault, FaultFs, Operation},
        mem::MemFs,
    };

    use super::*;

    fn disk_with(db: &[u8]) -> MemFs {
        let disk = MemFs::new();
        let file = disk.open("/db".as_ref(), OpenMode::CreateNew).unwrap();
        file.write_at(db, 0).and_then(|()| file.sync_all()).unwrap();
        disk.sync_dir("/".as_ref()).unwrap();
        disk
    }

    #[test]
    fn a_database_is_neither_taken_for_the_placeholder_nor_overwritten() {
        for db in [&b""[..], PLACEHOLDER_KEY, &include_bytes!("bbolt/testdata/etcd-3.5.snap")[..]] {
            let disk = disk_with(db);
            ensure(&disk, "/".as_ref()).unwrap();
            assert!(has_database(&disk, "/".as_ref()));
        }
    }

    /// bbolt 1.3 has checked this file and added a freelist, as it does in Gardener's validator.
    #[test]
    fn a_stored_placeholder_is_recognized_after_bbolt_has_committed_to_it() {
        let stored = include_bytes!("bbolt/testdata/placeholder.db");
        assert!(is_at(&disk_with(stored), "/db".as_ref()));
        assert!(content().unwrap()[8192..] == stored[8192..12288], "the root page has changed");
    }

    #[test]
    fn a_failure_and_a_power_loss_leave_the_database_or_the_whole_placeholder() {
        use Operation::{Rename, Sync, SyncDir, Write};
        for operation in [Write, Sync, Rename, SyncDir] {
            let disk = disk_with(b"data");
            let faulty = FaultFs::new(Arc::new(disk.clone()));
            faulty.fail(operation, 1, Fault::ShortWrite(5));
            let is_done = replace(&faulty, "/".as_ref()).is_ok();
            assert_eq!(is_done, matches!(operation, Write | Sync), "{operation:?}");
            for after in (0..8).map(|seed| disk.crash_clone(seed)) {
                let is_old = after.read("/db".as_ref()).unwrap() == b"data";
                assert!(is_at(&after, "/db".as_ref()) || is_old && !is_done, "{operation:?}");
            }
        }
    }
}
