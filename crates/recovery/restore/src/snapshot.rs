//! Opens a snapshot file, and verifies the SHA-256 hash that a member appends to it. A copy of a
//! member's backend can take its place.

use std::{fmt::Display, fs, io::Write, path::Path};

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use backend::bbolt::{Checksum, Db, Source};
use backend::{
    Backend,
    engine::{BackendFile, DbFile},
    snapshot::DbSnapshot,
};

use crate::{Error, Reporter, fetch::file_error};

/// What to do with the hash at the end of a snapshot.
#[derive(Clone, Copy)]
pub(crate) enum HashCheck<'a> {
    Skip,
    /// A complete database without a hash fails with the message `missing`.
    Require {
        missing: &'a str,
    },
}

/// A database is a whole number of sectors, so a remainder of 32 bytes is the hash.
const SECTOR_BYTES: u64 = 512;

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

/// Returns whether `path` is the file of an oxetcd backend.
pub fn is_backend(path: &Path) -> bool {
    let mut magic = [0; 4];
    path.is_file()
        && DbFile::open(path).is_ok_and(|file| file.read_at(LMDB_MAGIC.0, &mut magic).is_ok())
        && (u32::from_ne_bytes(magic) == LMDB_MAGIC.1 || backend::engine::can_salvage(path))
}

/// Opens the file of a backend for reading, and verifies all its rows.
pub fn open_backend(path: &Path, reporter: Reporter) -> Result<BackendFile, Error> {
    let name = path.display();
    let file = BackendFile::open(path).map_err(|error| explain_torn(path, error))?;
    if file.has_lost_meta {
        (reporter.warn)(&format!(
            "{name} has a corrupt meta page, so the backend's last commit may be missing"
        ));
    }
    if !file.is_proven {
        (reporter.warn)(&format!(
            "{name} has no sum of its rows. If it was copied while its member was writing, it may \
             mix the rows of several commits"
        ));
    }
    Ok(file)
}

/// Adds the usual cause and the remedy to a defect of the backend's file at `path`.
pub fn explain_torn(path: &Path, error: backend::Error) -> Error {
    let what = match error {
        backend::Error::CorruptPages { what, .. } => what,
        backend::Error::MixedCommits => error.to_string(),
        error => return error.into(),
    };
    Error::other(format!(
        "{} is torn or corrupt: {what}. A copy is torn if its member writes while it is made: copy \
         the file again, at best from a stopped member, or use `etcdctl snapshot save`",
        path.display()
    ))
}

/// Returns the database that a snapshot of `backend` would have, as a file without a name in `dir`.
pub fn of_backend(backend: &dyn Backend, dir: &Path) -> Result<Db<DbFile>, Error> {
    let mut file =
        tempfile::tempfile_in(dir).map_err(|error| file_error("create a file in", dir, &error))?;
    DbSnapshot::plan(&*backend.read()?)?.write(&mut |chunk| file.write_all(&chunk))?;
    Ok(Db::open(DbFile::of(file, dir)?)?)
}

/// Fails for a pipe or a device, which has no length and does not support random access.
pub(crate) fn check_regular(path: &Path) -> Result<(), Error> {
    if fs::metadata(path).is_ok_and(|file| !file.is_file() && !file.is_dir()) {
        let name = path.display();
        return Err(Error::other(format!(
            "{name} is not a regular file: save the data to a file first"
        )));
    }
    Ok(())
}

/// Opens a file that should be a database, and fails if it is clearly something else.
pub fn open(path: &Path) -> Result<DbFile, Error> {
    check_regular(path)?;
    let file = DbFile::open(path).map_err(|error| match error {
        backend::Error::Io { source, .. } => file_error("open", path, &source),
        error => Error::other(error),
    })?;
    if path.is_dir() {
        return Err(file_error("read", path, &std::io::ErrorKind::IsADirectory.into()));
    }

    let name = path.display();
    if file.is_empty() {
        return Err(Error::other(format!("{name} is empty")));
    }

    let mut start = [0; 8];
    // A shorter file is rejected later, because of its size.
    if file.read_at(0, &mut start).is_ok()
        && let Some((_, what)) = WRAPPED.iter().find(|(magic, _)| start.starts_with(magic))
    {
        return Err(Error::other(format!("{name} is {what}")));
    }
    if is_backend(path) {
        return Err(Error::other(format!("{name} is an oxetcd backend, not a snapshot")));
    }
    Ok(file)
}

/// Returns the database in the snapshot `file`, and verifies its hash unless `skip` is set.
pub fn verified(
    file: DbFile,
    path: &Path,
    skip: bool,
    reporter: Reporter,
) -> Result<DbFile, Error> {
    let missing = "snapshot missing hash but --skip-hash-check=false";
    let check = if skip { HashCheck::Skip } else { HashCheck::Require { missing } };
    without_hash(file, path, check, reporter)
}

/// Fails unless a file ends with the hash of its content, or with a whole page as a copy of `db`.
/// Returns whether it has a hash.
pub fn check_hash(path: &Path, reporter: Reporter) -> Result<bool, Error> {
    let file = open(path)?;
    match file.len() % SECTOR_BYTES {
        0 => Ok(false),
        _ if !has_hash(&file) => Err(corrupt(path, "its end is cut off or has surplus bytes")),
        _ => match verified(file, path, false, reporter) {
            Ok(_) => Ok(true),
            Err(error) => Err(corrupt(path, error)),
        },
    }
}

/// Verifies a database by its hash, or else by the checksum of its mark or by its structure.
/// Returns whether that has covered its values.
pub(crate) fn verify(path: &Path, reporter: Reporter) -> Result<bool, Error> {
    if check_hash(path, reporter)? {
        return Ok(true);
    }

    let file = open(path)?;
    let db = Db::open(&file)?;
    let read = |error| file_error("read", path, &error);
    let mut stored = [0; 4];
    file.read_at(Checksum::OFFSET, &mut stored).map_err(read)?;
    // A mark may lack the checksum.
    if db.mark().is_some() && stored != [0; 4] {
        let mut checksum = Checksum::default();
        each_chunk(&file, file.len(), reporter, &mut |chunk| checksum.add(chunk)).map_err(read)?;
        return if checksum.is_wrong() {
            Err(corrupt(path, "its checksum differs"))
        } else {
            Ok(true)
        };
    }

    let mut first = None;
    db.check(&mut |fault| _ = first.get_or_insert(fault))?;
    first.map_or(Ok(false), |fault| Err(corrupt(path, fault)))
}

pub(crate) fn corrupt(path: &Path, why: impl Display) -> Error {
    Error::other(format!("{} is corrupt; copy or save it again: {why}", path.display()))
}

/// Returns whether a file ends with a SHA-256, as a saved snapshot does.
pub fn has_hash(file: &DbFile) -> bool {
    file.len() % SECTOR_BYTES == SHA256_OUTPUT_LEN as u64
}

/// Returns the database in a snapshot file.
pub(crate) fn without_hash(
    file: DbFile,
    path: &Path,
    check: HashCheck<'_>,
    reporter: Reporter,
) -> Result<DbFile, Error> {
    let len = file.len();
    if len < SHA256_OUTPUT_LEN as u64 {
        let name = path.display();
        return Err(Error::other(format!(
            "{name} is not a valid snapshot: it has only {len} bytes"
        )));
    }

    if !has_hash(&file) {
        let HashCheck::Require { missing } = check else { return Ok(file) };
        // Skipping the check is good advice only if the file is a complete database.
        return Err(match Db::open(file) {
            Ok(_) => Error::other(missing),
            Err(error) => Error::other(format!(
                "{} is truncated or not a snapshot: {error}; copy or save it again, or restore \
                 another one",
                path.display()
            )),
        });
    }

    let database = len - SHA256_OUTPUT_LEN as u64;
    if matches!(check, HashCheck::Require { .. }) {
        let read = |error| file_error("read", path, &error);
        let mut expected = [0; SHA256_OUTPUT_LEN];
        file.read_at(database, &mut expected).map_err(read)?;
        let mut context = Context::new(&SHA256);
        each_chunk(&file, database, reporter, &mut |chunk| context.update(chunk)).map_err(read)?;
        let actual = context.finish();
        if actual.as_ref() != expected {
            let expected = go_bytes(&expected);
            let actual = go_bytes(actual.as_ref());
            return Err(Error::other(format!("expected sha256 {expected}, got {actual}")));
        }
    }
    Ok(file.without_last(SHA256_OUTPUT_LEN as u64))
}

/// Passes the first `len` bytes of a file to `add`, which hashes them.
fn each_chunk(
    file: &DbFile,
    len: u64,
    reporter: Reporter,
    add: &mut dyn FnMut(&[u8]),
) -> std::io::Result<()> {
    let mut progress = (reporter.begin)("checking the hash", len);
    let mut buffer = vec![0; file.buffer_bytes()];
    let mut at = 0;
    while at < len {
        let count = (len - at).min(buffer.len() as u64) as usize;
        file.read_at(at, &mut buffer[..count])?;
        add(&buffer[..count]);
        at += count as u64;
        progress(count as u64);
    }
    Ok(())
}

/// Formats bytes as Go does: `[1 2 3]`.
fn go_bytes(bytes: &[u8]) -> String {
    let numbers: Vec<String> = bytes.iter().map(u8::to_string).collect();
    format!("[{}]", numbers.join(" "))
}
