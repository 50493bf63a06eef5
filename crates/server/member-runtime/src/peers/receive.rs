//! The file that a store of the leader arrives in: written under a temporary name, checked, synced,
//! and then named after its raft index, as etcd names it.
//!
//! The message that announces it is looked at only once the file is there, and a crash at any time
//! leaves either no file of that name or a whole one. Its checksum lies beside it until it is the store.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use api::ids::RaftIndex;
use backend::engine::{DbSum, open_db};
use bytes::Bytes;
use rafthttp::SnapshotReceiver;
use vfs::{File, Fs, OpenMode};

/// How temporary files begin; etcd removes the same at its start.
const TEMPORARY: &str = "tmp";
/// The disk is given so much at a time.
const WRITE_BACK_BYTES: u64 = 1 << 20;

/// The file of the store at `index`.
pub fn received_path(snap_dir: &Path, index: RaftIndex) -> PathBuf {
    snap_dir.join(format!("{:016x}.snap.db", index.0))
}

/// Removes what transfers that were cut off have left.
pub fn remove_temporary(fs: &dyn Fs, snap_dir: &Path) -> io::Result<()> {
    let names = fs.list(snap_dir)?;
    let mut temporary = names.iter().filter(|name| name.starts_with(TEMPORARY));
    temporary.try_for_each(|name| fs.remove(&snap_dir.join(name)))
}

/// A store that is arriving.
pub(super) struct Receiver {
    fs: Arc<dyn Fs>,
    file: Box<dyn File>,
    temporary: PathBuf,
    index: RaftIndex,
    snap_dir: PathBuf,
    finished: bool,
    /// Bytes written, and those of them that are on their way to the disk.
    written: u64,
    handed: u64,
    sum: DbSum,
}

impl Receiver {
    /// Opens a file of its own for the store at `index`.
    pub(super) fn create(
        fs: &Arc<dyn Fs>,
        snap_dir: &Path,
        index: RaftIndex,
    ) -> io::Result<Receiver> {
        let (file, temporary) = create_unique(&**fs, snap_dir)?;
        let fs = fs.clone();
        let snap_dir = snap_dir.to_owned();
        let (finished, written, handed, sum) = (false, 0, 0, DbSum::default());
        Ok(Receiver { fs, file, temporary, index, snap_dir, finished, written, handed, sum })
    }

    /// Has the disk begin with what was written: one sync of it all at the end would keep everybody
    /// waiting who shares the disk.
    fn hand_over(&mut self) {
        self.file.write_back(self.handed, self.written - self.handed);
        self.handed = self.written;
    }

    fn publish(&mut self) -> io::Result<()> {
        self.file.sync_all()?;
        check(&self.temporary, self.index)?;
        let place = received_path(&self.snap_dir, self.index);
        // A crash leaves the checksum of this database or none, not that of another one.
        DbSum::forget(&place)?;
        self.fs.rename(&self.temporary, &place)?;
        self.finished = true;
        self.sum.save(&place)?;
        self.fs.sync_dir(&self.snap_dir)
    }
}

fn create_unique(fs: &dyn Fs, snap_dir: &Path) -> io::Result<(Box<dyn File>, PathBuf)> {
    loop {
        let path = snap_dir.join(format!("{TEMPORARY}{}", rand::random::<u32>()));
        match fs.open(&path, OpenMode::CreateNew) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            opened => return Ok((opened?, path)),
        }
    }
}

/// A file that is no store, or one that has seen more than was announced, must not be promised to
/// raft. (Before 3.5 etcd's index in the file could stay behind: the announced one counts.)
fn check(path: &Path, index: RaftIndex) -> io::Result<()> {
    let invalid = |reason: String| io::Error::new(io::ErrorKind::InvalidData, reason);
    let db = open_db(path).map_err(|error| invalid(error.to_string()))?;
    let meta = db.bucket(b"meta").map_err(|error| invalid(error.to_string()))?;
    let stored = meta.map(|meta| meta.get(b"consistent_index")).transpose();
    let stored = stored.map_err(|error| invalid(error.to_string()))?.flatten();
    let bytes = stored.and_then(|value| <[u8; 8]>::try_from(value).ok());
    let stored = bytes.map(u64::from_be_bytes);
    let Some(stored) = stored else {
        return Err(invalid("the received snapshot has no consistent index".into()));
    };
    if stored > index.0 {
        return Err(invalid(format!(
            "the received snapshot is at index {stored}, but was announced as index {index}"
        )));
    }
    Ok(())
}

impl SnapshotReceiver for Receiver {
    fn write(&mut self, chunk: Bytes) -> io::Result<()> {
        self.file.write_at(&chunk, self.written)?;
        self.sum.add(&chunk);
        self.written += chunk.len() as u64;
        if self.written - self.handed >= WRITE_BACK_BYTES {
            self.hand_over();
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> io::Result<()> {
        self.publish()
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if !self.finished {
            // A leftover file is removed at the next start.
            let _ = self.fs.remove(&self.temporary);
        }
    }
}
