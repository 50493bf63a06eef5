//! The files in which a follower keeps databases from the leader until the backend contains them.
//!
//! A database is written under a temporary name, checked, synced, and then named after its Raft
//! index, as in etcd. A crash leaves either no file of that name or a complete one. Its checksum is
//! in a file alongside it ([`DbSum`]).

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use api::{
    ids::RaftIndex,
    raftpb::{Message, MessageType},
};
use backend::bbolt::Db;
use backend::{Backend, DbSum, Op, SUM_SUFFIX, schema::meta, snapshot};
use mutants::{Mutant, is_on};
use vfs::{File, Fs, OpenMode, os::WriteBehind};

use crate::apply::At;

/// The prefix of temporary files. etcd removes the same files when it starts.
const TEMPORARY: &str = "tmp";
const DATABASE: &str = ".snap.db";

pub fn received_path(snap_dir: &Path, index: RaftIndex) -> PathBuf {
    snap_dir.join(format!("{:016x}{DATABASE}", index.0))
}

fn index_of(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_suffix(DATABASE)?, 16).ok()
}

/// Removes the files of interrupted transfers and removals, and of etcd's defragmentations.
pub fn remove_temporary(fs: &dyn Fs, snap_dir: &Path) -> io::Result<()> {
    let names = fs.list(snap_dir)?;
    let mut temporary =
        names.iter().filter(|name| name.starts_with(TEMPORARY) || name.starts_with("db.tmp"));
    temporary.try_for_each(|name| fs.remove(&snap_dir.join(name)))
}

/// Returns the index of a snapshot message, or `None` for any other message.
pub fn announced(message: &Message) -> Option<RaftIndex> {
    let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
    let index = RaftIndex(metadata.map_or(0, |metadata| metadata.index));
    (message.r#type == MessageType::MsgSnap as i32).then_some(index)
}

/// Returns the index of the database that a message announces, if that has not been received. Raft
/// must not see such a message.
pub fn missing(fs: &dyn Fs, snap_dir: &Path, message: &Message) -> Option<RaftIndex> {
    announced(message).filter(|index| !fs.exists(&received_path(snap_dir, *index)).unwrap_or(false))
}

/// A database that is being received. Dropping it before [`Receiver::finish`] removes the file.
pub struct Receiver {
    fs: Arc<dyn Fs>,
    /// It is `None` once the file is complete.
    file: Option<Box<dyn File>>,
    temporary: PathBuf,
    index: RaftIndex,
    snap_dir: PathBuf,
    finished: bool,
    written: u64,
    behind: WriteBehind,
    sum: DbSum,
}

impl Receiver {
    pub fn create(fs: &Arc<dyn Fs>, snap_dir: &Path, index: RaftIndex) -> io::Result<Receiver> {
        let (file, temporary) = create_unique(&**fs, snap_dir)?;
        let fs = fs.clone();
        let snap_dir = snap_dir.to_owned();
        let finished = false;
        let written = 0;
        let behind = WriteBehind::new(0);
        let sum = DbSum::default();
        Ok(Receiver {
            fs,
            file: Some(file),
            temporary,
            index,
            snap_dir,
            finished,
            written,
            behind,
            sum,
        })
    }

    pub fn write(&mut self, chunk: &[u8]) -> io::Result<()> {
        let file = self.file.as_ref().expect("only `finish` closes the file");
        file.write_at(chunk, self.written)?;
        self.sum.add(chunk);
        self.written += chunk.len() as u64;
        file.write_behind(&mut self.behind, self.written)
    }

    /// Checks the database and makes it durable under its final name.
    pub fn finish(mut self) -> io::Result<()> {
        self.file.take().map_or(Ok(()), |file| file.sync_all())?;
        let fs = &*self.fs;
        check(fs, &self.temporary, self.index)?;
        let place = received_path(&self.snap_dir, self.index);
        if fs.exists(&place)? {
            match DbSum::verify(fs, &place) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => fs.remove(&place)?,
                // As in etcd, the earlier file stays. It may be open for its installation.
                verified => return verified.and_then(|()| fs.sync_dir(&self.snap_dir)),
            }
            fs.sync_dir(&self.snap_dir)?;
        }
        // Directory changes that are not synced can survive a crash in any combination, and none
        // may pair this database with the checksum of another one at the same index.
        if DbSum::forget(fs, &place)? {
            fs.sync_dir(&self.snap_dir)?;
        }
        fs.rename(&self.temporary, &place)?;
        self.finished = true;
        self.sum.save(fs, &place)?;
        fs.sync_dir(&self.snap_dir)
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if !self.finished {
            let _retried_at_the_next_start = self.fs.remove(&self.temporary);
        }
    }
}

fn create_unique(fs: &dyn Fs, snap_dir: &Path) -> io::Result<(Box<dyn File>, PathBuf)> {
    let mut number = 0_u64;
    loop {
        let path = snap_dir.join(format!("{TEMPORARY}{number}"));
        match fs.open(&path, OpenMode::CreateNew) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            opened => return Ok((opened?, path)),
        }
    }
}

/// Rejects a file that is not a database, or that is ahead of the announced index. It may be
/// behind, because etcd before 3.5 did not always update the index in the file.
fn check(fs: &dyn Fs, path: &Path, index: RaftIndex) -> io::Result<()> {
    let db = open_unverified(fs, path)?;
    let bucket = db.bucket(b"meta").map_err(invalid)?;
    let stored = bucket.map(|bucket| bucket.get(b"consistent_index")).transpose();
    let stored = stored.map_err(invalid)?.flatten();
    match stored.and_then(|value| <[u8; 8]>::try_from(value).ok()).map(u64::from_be_bytes) {
        None => Err(invalid("the received snapshot has no consistent index")),
        Some(stored) if stored > index.0 => Err(invalid(format!(
            "the received snapshot is at index {stored}, but was announced as index {index}"
        ))),
        Some(_) => Ok(()),
    }
}

fn invalid(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}

pub struct Source {
    file: Box<dyn File>,
    len: u64,
}

impl backend::bbolt::Source for Source {
    fn len(&self) -> u64 {
        self.len
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let fits = offset.checked_add(buf.len() as u64).is_some_and(|end| end <= self.len);
        if fits && self.file.read_full_at(buf, offset)? == buf.len() {
            return Ok(());
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

pub fn open_unverified(fs: &dyn Fs, path: &Path) -> io::Result<Db<Source>> {
    let file = fs.open(path, OpenMode::Read)?;
    Db::open(Source { len: file.len()?, file }).map_err(invalid)
}

/// Verifies the checksum of a received database, and opens it.
pub fn open(fs: &dyn Fs, path: &Path) -> io::Result<Db<Source>> {
    DbSum::verify(fs, path)?;
    open_unverified(fs, path)
}

/// Replaces the backend of a starting member with a database that its WAL has recorded, and with
/// the `rows` that accompany it. A running member uses [`crate::store::Parts::install`].
pub fn install_at_start(
    backend: &dyn Backend,
    db: &Db<Source>,
    (index, term): At,
    rows: Vec<Op>,
) -> Result<(), backend::Error> {
    let rows = meta::put_consistent(index, term).into_iter().chain(rows);
    backend.replace(&mut snapshot::import(db).chain(rows.map(Ok)))
}

/// Retires the databases that the backend has reached. Each gets a temporary name and is passed to
/// `dispose`, which removes it.
///
/// Nothing else may remove a database, not even a later snapshot in the WAL: the installation of
/// the earlier one may still be queued.
pub fn remove_covered(
    fs: &dyn Fs,
    snap_dir: &Path,
    applied: RaftIndex,
    mut dispose: impl FnMut(PathBuf) -> io::Result<()>,
) -> io::Result<()> {
    let is_covered = |name: &str| {
        index_of(name).is_some_and(|index| index <= applied.0 || is_on(Mutant::SecondSnapshotLost))
    };
    let names = fs.list(snap_dir)?;
    for name in names.iter().filter(|name| is_covered(name)) {
        let retired = snap_dir.join(format!("{TEMPORARY}-{}", name.trim_end_matches(DATABASE)));
        fs.rename(&snap_dir.join(name), &retired)?;
        dispose(retired)?;
    }
    // A crash can also leave a checksum without its database.
    let summed = names.iter().filter_map(|name| name.strip_suffix(SUM_SUFFIX));
    for name in summed.filter(|name| is_covered(name)) {
        DbSum::forget(fs, &snap_dir.join(name))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
