//! The state that survives a crash: the WAL, the backend, and the databases received from the
//! leader.
//!
//! The backend is in memory or in LMDB. A crash of LMDB is simulated by copying its file after the
//! last commit, which is valid because commits are atomic and synced.

use std::{
    ops::ControlFlow,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use api::ids::RaftIndex;
use backend::{
    Backend, Bucket, CorruptRow, Defragmented, Error, Op, Provenance, ReadTx, Size,
    engine::{LmdbBackend, LmdbOptions},
    mem::MemBackend,
    snapshot::DbSnapshot,
};
use bytes::Bytes;
use member_core::transfer::received;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tempfile::TempDir;
use vfs::{Fs, OpenMode, mem::MemFs};

use super::{member::snap_dir, tuning::Tuning};

/// The errors that the simulator injects.
pub(super) const EIO: i32 = 5;
pub(super) const ENOSPC: i32 = 28;

const MAP_BYTES: usize = 64 << 20;

pub(super) enum Store {
    Memory(MemBackend),
    /// LMDB's directory, and whether values are compressed.
    Engine(TempDir, bool),
}

impl Store {
    /// Opens the backend. LMDB may only be open once at a time.
    pub(super) fn open(&self) -> Result<Arc<dyn Backend>, backend::Error> {
        match self {
            Store::Memory(backend) => Ok(Arc::new(backend.clone())),
            Store::Engine(dir, compress) => {
                let options = LmdbOptions {
                    map_size: MAP_BYTES,
                    max_readers: 64,
                    compress: *compress,
                    // The state of the real page cache must not influence a run.
                    cache_bytes: Some(u64::MAX),
                    ..LmdbOptions::default()
                };
                let opened = LmdbBackend::open(dir.path(), options);
                Ok(Arc::new(opened?))
            }
        }
    }

    /// Returns the length of LMDB's file, or 0 for a backend in memory.
    pub(super) fn file_bytes(&self) -> u64 {
        let Store::Engine(dir, _) = self else { return 0 };
        std::fs::metadata(dir.path().join(FILE)).expect("the engine has a file").len()
    }

    fn after_crash(&self) -> Store {
        match self {
            Store::Memory(backend) => Store::Memory(backend.fork()),
            Store::Engine(dir, compress) => {
                let copy = temp_dir();
                // This includes the copy that a running defragmentation is writing.
                for file in std::fs::read_dir(dir.path()).expect("the directory exists").flatten() {
                    std::fs::copy(file.path(), copy.path().join(file.file_name()))
                        .expect("the engine's files can be copied");
                }
                Store::Engine(copy, *compress)
            }
        }
    }
}

/// Most corruptions of the WAL are within this many bytes of its end.
const END_BYTES: usize = 1 << 10;

/// The bytes at the start of a row in which a bit is flipped.
const START_BYTES: usize = 32;

const FILE: &str = "data.mdb";

/// Creates a temporary directory, on tmpfs if possible.
fn temp_dir() -> TempDir {
    let memory = Path::new("/dev/shm");
    let made = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    made.expect("a temporary directory can be made")
}

pub(super) struct Disk {
    /// The file system of the WAL and of the databases from the leader.
    pub(super) fs: MemFs,
    /// The file system of the index checkpoints.
    pub(super) index: MemFs,
    /// The backend, whose commits are atomic.
    pub(super) store: Store,
    /// The index of the last snapshot from a leader that replaced the backend. The WAL may lack the
    /// entries before it.
    pub(super) replaced: u64,
    /// Whether the member has last reported that etcd can start from these files.
    pub(super) is_swappable: bool,
    /// The rows of key-values that begin with the bytes in which a bit was flipped. The bit is not
    /// flipped in those of them that compression has stored differently.
    pub(super) suspect_rows: Vec<CorruptRow>,
}

impl Disk {
    pub(super) fn in_memory() -> Disk {
        let store = Store::Memory(MemBackend::new());
        Disk {
            fs: MemFs::new(),
            index: MemFs::new(),
            store,
            replaced: 0,
            is_swappable: false,
            suspect_rows: Vec::new(),
        }
    }

    pub(super) fn new(tuning: &Tuning) -> Disk {
        match tuning.lmdb {
            true => Disk { store: Store::Engine(temp_dir(), tuning.compress), ..Disk::in_memory() },
            false => Disk::in_memory(),
        }
    }

    /// Returns the disk after a power loss or, without a seed, after the process was killed.
    pub(super) fn after_crash(self, seed: Option<u64>) -> Disk {
        match seed {
            Some(seed) => self.fork(seed),
            None => Disk { store: self.store.after_crash(), ..self },
        }
    }

    /// Returns a copy of the disk as a power loss would leave it.
    pub(super) fn fork(&self, seed: u64) -> Disk {
        let index = self.index.crash_clone(seed);
        let fs = self.fs.crash_clone(seed);
        Disk { fs, index, ..self.with_copy_of_backend() }
    }

    /// Returns a disk that shares the files of this one, except for its backend.
    pub(super) fn with_copy_of_backend(&self) -> Disk {
        Disk {
            fs: self.fs.clone(),
            index: self.index.clone(),
            store: self.store.after_crash(),
            suspect_rows: self.suspect_rows.clone(),
            ..*self
        }
    }

    /// Returns whether a database from the leader is on the disk.
    pub(super) fn has_received(&self) -> bool {
        self.fs.list(&snap_dir()).unwrap_or_default().iter().any(|name| name.ends_with(".snap.db"))
    }

    /// Removes the databases from the leader that the backend has reached.
    pub(super) fn remove_covered(&self, applied: RaftIndex) {
        received::remove_covered(&self.fs, &snap_dir(), applied, |path| self.fs.remove(&path))
            .expect("memory does not fail");
    }

    /// Flips one bit in the WAL. Returns `false` if the WAL is empty.
    pub(super) fn corrupt_wal(&mut self, dir: &Path, seed: u64) -> bool {
        let mut rng = StdRng::seed_from_u64(seed);
        let Ok(mut names) = self.fs.list(dir) else { return false };
        names.retain(|name| !name.ends_with(".broken"));
        // The end is preferred, because a restart reads and applies it.
        let any = rng.random_range(0..names.len().max(1));
        let last = names.len().saturating_sub(1);
        let near_end = rng.random_bool(0.7);
        let Some(name) = names.get(if near_end { last } else { any }) else { return false };
        // etcd reads every segment, so a member that offers a swap must notice this in an old one.
        let oldest = names.iter().find(|name| name.ends_with(".wal"));
        let name = oldest.filter(|_| self.is_swappable && rng.random_bool(0.7)).unwrap_or(name);
        let path = dir.join(name);
        let Ok(content) = self.fs.read(&path) else { return false };
        // The file is zero-filled after the last record.
        let used = content.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        if used == 0 {
            return false;
        }
        let first = if near_end { used.saturating_sub(END_BYTES) } else { 0 };
        let at = rng.random_range(first..used);
        let flipped = content[at] ^ (1 << rng.random_range(0..8));
        let file = self.fs.open(&path, OpenMode::Write).expect("it was just read");
        file.write_at(&[flipped], at as u64).expect("memory can be written");
        file.sync_data().expect("memory can be synced");
        // The member made its claim about an intact WAL. It makes a new one when it starts.
        self.is_swappable = false;
        true
    }

    /// Flips one bit of a value in LMDB's file. Returns `false` if it has none.
    pub(super) fn corrupt_backend(&mut self, seed: u64) -> bool {
        let mut rng = StdRng::seed_from_u64(seed);
        let Store::Engine(dir, _) = &self.store else { return false };
        let Ok(backend) = self.store.open() else { return false };
        let mut rows: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
        {
            let view = backend.read().expect("a store that was written can be read");
            let scanned = view.scan(Bucket::Key, b"", &mut |key, value| {
                // Only the start of a compressed or split value is stored contiguously.
                let start = &value[..value.len().min(START_BYTES)];
                rows.push((key.to_vec(), start.to_vec()));
                ControlFlow::Continue(())
            });
            scanned.expect("a store that was written can be read");
        }
        drop(backend);
        rows.retain(|(_, start)| !start.is_empty());
        if rows.is_empty() {
            return false;
        }

        let (key, value) = &rows[rng.random_range(0..rows.len())];
        let path = dir.path().join(FILE);
        let mut file = std::fs::read(&path).expect("the engine has a file");
        let at = rng.random_range(0..value.len());
        let bit = rng.random_range(0..8);
        let places = places_of_value(&file, key, value);
        for place in &places {
            file[place + at] ^= 1 << bit;
        }
        std::fs::write(&path, file).expect("the engine's file can be written");

        let suspects = rows.iter().filter(|(_, start)| start == value);
        self.suspect_rows =
            suspects.map(|(key, _)| CorruptRow { bucket: Bucket::Key, key: key.clone() }).collect();
        !places.is_empty()
    }
}

/// Returns the offsets in LMDB's file at which a value begins, including outdated copies.
///
/// The bytes of a short value can also occur in the structure of a page, so it counts only after
/// its key. A corrupt page would end the whole simulator with a signal, as it ends a member.
fn places_of_value(file: &[u8], key: &[u8], start: &[u8]) -> Vec<usize> {
    let is_value = |&place: &usize| {
        let (before, rest) = file.split_at(place);
        rest.starts_with(start) && (start.len() == START_BYTES || before.ends_with(key))
    };
    (0..file.len()).filter(is_value).collect()
}

/// Returns a snapshot of the backend in the form that a full backup has.
pub(super) fn snapshot_with_v2(view: &dyn ReadTx) -> Result<Bytes, Error> {
    let mut file = Vec::new();
    DbSnapshot::plan_with_v2(view)?.write(&mut |chunk| {
        file.extend_from_slice(&chunk);
        Ok(())
    })?;
    Ok(file.into())
}

/// A backend whose next commit can be made to fail.
pub(super) struct Failing {
    inner: Arc<dyn Backend>,
    fails: AtomicBool,
    pub(super) has_failed: AtomicBool,
}

impl Failing {
    pub(super) fn new(inner: Arc<dyn Backend>) -> Failing {
        Failing { inner, fails: false.into(), has_failed: false.into() }
    }

    /// Makes the next commit fail with a full disk.
    pub(super) fn fill(&self) {
        self.fails.store(true, Ordering::Relaxed);
    }
}

impl Backend for Failing {
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error> {
        self.inner.read()
    }

    fn commit(&self, ops: &[Op]) -> Result<(), Error> {
        self.commit_with(ops, None)
    }

    fn commit_with(&self, ops: &[Op], provenance: Option<Provenance>) -> Result<(), Error> {
        // A member survives a failure to seal a checkpoint, so the fault waits for a commit whose
        // failure is fatal.
        let is_seal = ops.iter().all(|op| op.bucket() == Bucket::Checkpoint);
        if !is_seal && self.fails.swap(false, Ordering::Relaxed) {
            self.has_failed.store(true, Ordering::Relaxed);
            return Err(Error::Engine(std::io::Error::from_raw_os_error(ENOSPC).to_string()));
        }
        self.inner.commit_with(ops, provenance)
    }

    fn replace(&self, ops: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error> {
        self.inner.replace(ops)
    }

    fn take_corrupt_rows(&self) -> Vec<CorruptRow> {
        self.inner.take_corrupt_rows()
    }

    fn size(&self) -> Result<Size, Error> {
        self.inner.size()
    }

    fn defragment(&self, bytes: usize) -> Result<Defragmented, Error> {
        self.inner.defragment(bytes)
    }

    fn abandon_defragmentation(&self) {
        self.inner.abandon_defragmentation();
    }

    fn check_invariants(&self) -> invariant::Checked {
        self.inner.check_invariants()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_value_is_not_confused_with_the_same_bytes_elsewhere_in_its_page() {
        let page = b"\x0e\x01\0\0 key\x0e\x01\0\0 other\x0e\x01\0\0";
        assert_eq!(places_of_value(page, b"key", b"\x0e\x01\0\0"), [8]);
    }
}
