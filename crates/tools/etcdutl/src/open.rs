//! Finds and opens database files, with bbolt's file lock and with helpful errors for the wrong
//! kind of file.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use backend::bbolt::{self, Db, Source};
use backend::{
    Backend,
    engine::{DATA_NAME, DB_NAME, DbFile, STORE_NAME, Share, read_cluster_buckets},
    schema::read_consistent,
};
use datadir::{DataDir, describe_mark};
use go_flags::{exit::Failure, progress::Step};
use repair::tail;

use crate::exit::io;

/// The pause between two attempts to take a lock.
const RETRY: Duration = Duration::from_millis(50);

/// The magic bytes of compressed and encrypted files. No database matches them, because it begins
/// with its first page number, 0.
const WRAPPED: [(&[u8], &str); 9] = [
    (b"\x1f\x8b", "a gzip file: decompress it first"),
    (b"PK\x03\x04", "a zip file: extract it first"),
    (b"\x28\xb5\x2f\xfd", "a zstd file: decompress it first"),
    (b"\xfd7zXZ\0", "an xz file: decompress it first"),
    (b"BZh", "a bzip2 file: decompress it first"),
    (b"\x04\x22\x4d\x18", "an lz4 file: decompress it first"),
    (b"7z\xbc\xaf\x27\x1c", "a 7z file: extract it first"),
    (b"Salted__", "encrypted with openssl: decrypt it first"),
    (b"age-encr", "encrypted with age: decrypt it first"),
];

/// The offset and value of the number that identifies an LMDB file.
const LMDB_MAGIC: (u64, u32) = (16, 0xBEEF_C0DE);

/// How long to wait for a lock. `None` waits indefinitely.
pub(crate) type Timeout = Option<Duration>;

/// The database of a data dir.
pub(crate) enum Database {
    /// etcd's bbolt file.
    File(PathBuf),
    /// The directory of oxetcd's backend.
    Store(PathBuf),
}

/// Finds the database of a data dir. Fails with etcd's error if there is none.
pub(crate) fn find(data_dir: &Path) -> Result<Database, Failure> {
    let snap = data_dir.join("member/snap");
    if DataDir::new(data_dir, None).has_current_backend() {
        return Ok(Database::Store(snap.join(STORE_NAME)));
    }
    let file = snap.join(DB_NAME);
    exists(&file)?;
    Ok(Database::File(file))
}

/// Fails if the file does not exist.
pub(crate) fn exists(path: &Path) -> Result<(), Failure> {
    fs::metadata(path).map(drop).map_err(|error| with_advice(path, io("stat", path, &error)))
}

/// Returns the data dir that has `path` as its oxetcd backend, as that backend's file, or as etcd's database.
pub(crate) fn data_dir_of(path: &Path) -> Option<PathBuf> {
    let places = [DB_NAME, STORE_NAME, &format!("{STORE_NAME}/{DATA_NAME}")]
        .map(|name| Path::new("member/snap").join(name));
    let paths = [std::path::absolute(path).ok(), path.canonicalize().ok()];
    paths.into_iter().flatten().find_map(|path| {
        let place = places.iter().find(|place| path.ends_with(place))?;
        Some(path.ancestors().nth(place.components().count())?.to_owned())
    })
}

/// Returns the backend if `path` is the older database that a reversible member keeps for etcd, the
/// placeholder, or the empty database that a failed start of etcd has left.
pub(crate) fn newer_backend(path: &Path) -> Option<PathBuf> {
    let dir = DataDir::new(&data_dir_of(path)?, None);
    let is_db = path.canonicalize().ok()? == dir.snap().join(DB_NAME).canonicalize().ok()?;
    let is_empty = || {
        let applied = read_cluster_buckets(path).and_then(|db| read_consistent(&*db.read()?));
        matches!(applied, Ok(None) | Err(backend::Error::Image(bbolt::Error::Placeholder)))
    };
    (is_db && dir.has_current_backend() && (dir.is_reversible() || is_empty()))
        .then(|| dir.snap().join(STORE_NAME))
}

/// Returns advice on how to supply a WAL that was not found, or an empty string for any other
/// error.
pub(crate) fn missing_wal_advice(dir: &DataDir, error: &tail::Error) -> String {
    match error {
        tail::Error::Wal(wal::Error::FileNotFound) => format!(
            ". If the member's WAL directory still exists elsewhere, move or link it to {} and run \
             this command again to include its writes",
            dir.wal().display()
        ),
        _ => String::new(),
    }
}

/// Adds the next step if `path` is an oxetcd backend, or the place where etcd would have its database.
fn with_advice(path: &Path, failure: Failure) -> Failure {
    let dir = data_dir_of(path).map(|root| DataDir::new(&root, None));
    let dir = dir.filter(|dir| dir.snap().join(STORE_NAME).is_dir());
    let Some((restore, dir)) = dir.and_then(|dir| Some((dir.restore_advice()?, dir))) else {
        return failure;
    };
    Failure::error(format!(
        "{failure}; this member's data is in oxetcd's own format: to start a new cluster from \
         it, run `{}` or, even without a WAL, {restore}; or, to create {}, stop the member and \
         run `{}`",
        dir.command("recover"),
        dir.snap().join(DB_NAME).display(),
        dir.command("export")
    ))
}

/// Returns whether `path` is the file of an oxetcd backend.
pub(crate) fn is_backend(path: &Path) -> bool {
    let mut magic = [0; 4];
    path.is_file()
        && DbFile::open(path).is_ok_and(|file| file.read_at(LMDB_MAGIC.0, &mut magic).is_ok())
        && u32::from_ne_bytes(magic) == LMDB_MAGIC.1
}

/// Opens a file that should be a database, without validating it. Warns about the age of one that
/// a reversible member has written, wherever it is now.
pub(crate) fn file(path: &Path) -> Result<DbFile, Failure> {
    let file = plain_file(path).and_then(|file| {
        let name = path.display();
        match Db::open(&file).map(|db| db.mark()) {
            Err(error @ bbolt::Error::Placeholder) => {
                return Err(Failure::error(format!("{name}: {error}")));
            }
            Ok(Some(mark)) => eprintln!(
                "Warning: {name} is the copy that an oxetcd member kept for a rollback to etcd. It \
                 has the member's data as of {}, and lacks any later writes.",
                describe_mark(mark)
            ),
            _ => {}
        }
        match newer_backend(path) {
            Some(_) => Err(Failure::error(format!(
                "{name} lacks the writes in the WAL since its last renewal, if any"
            ))),
            None => Ok(file),
        }
    });
    file.map_err(|failure| with_advice(path, failure))
}

fn plain_file(path: &Path) -> Result<DbFile, Failure> {
    let file = DbFile::open(path).map_err(|error| match error {
        backend::Error::Io { source, .. } => io("open", path, &source),
        error => Failure::error(error),
    })?;
    if path.is_dir() {
        return Err(io("read", path, &std::io::ErrorKind::IsADirectory.into()));
    }
    let name = path.display();
    // A pipe has no length, and does not support random access.
    if !fs::metadata(path).is_ok_and(|file| file.is_file()) {
        return Err(Failure::error(format!(
            "{name} is not a regular file: save the data to a file first"
        )));
    }
    if file.is_empty() {
        return Err(Failure::error(format!("{name} is empty")));
    }
    let mut start = [0; 8];
    // A shorter file is rejected later, because of its size.
    if file.read_at(0, &mut start).is_ok()
        && let Some((_, what)) = WRAPPED.iter().find(|(magic, _)| start.starts_with(magic))
    {
        return Err(Failure::error(format!("{name} is {what}")));
    }
    if is_backend(path) {
        return Err(Failure::error(format!("{name} is an oxetcd backend, not a snapshot")));
    }
    Ok(file)
}

/// Opens a bbolt file, and waits up to `timeout` for its lock.
pub(crate) fn open_db(path: &Path, share: Share, timeout: Timeout) -> Result<Db<DbFile>, Failure> {
    let file = file(path)?;
    let until = timeout.map(|timeout| Instant::now() + timeout);
    let mut waiting = None;
    while !file.try_lock(share).map_err(|error| io("lock", path, &error))? {
        if until.is_some_and(|until| until <= Instant::now()) {
            return Err(Failure::error("timeout"));
        }
        waiting.get_or_insert_with(|| {
            Step::begin(format!("Waiting for the lock on {}", path.display()))
        });
        std::thread::sleep(RETRY);
    }
    Db::open(file).map_err(Failure::error)
}
