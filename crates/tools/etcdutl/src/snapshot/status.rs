//! `etcdutl snapshot status`: checks a snapshot file, and prints a summary.

use std::{collections::HashSet, path::Path};

use api::kv::KeyValue;
use backend::bbolt::{Db, Entry, Writer};
use backend::{
    Backend, Bucket,
    engine::{DbFile, Share},
    schema::key,
};
use go_flags::exit::Failure;
use go_text::{quote::quote, size};
use prost::Message;
use restore::{copy::Rows, snapshot};
use restore_cli::REPORTER;

use crate::{
    open::{self, Timeout},
    print::Column,
};

/// The maximum number of faults that are listed. Further ones are only counted.
const FAULTS_MAX: usize = 100;

const VERSION_KEY: &[u8] = b"storageVersion";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    /// The CRC-32C of the names, keys and values of all buckets.
    pub(crate) hash: u32,
    /// The newest main revision.
    pub(crate) revision: i64,
    /// The number of user keys that currently exist.
    pub(crate) total_keys: usize,
    /// The size of all pages.
    pub(crate) total_bytes: u64,
    /// The schema version, which is empty before 3.6.
    pub(crate) version: String,
}

impl Status {
    pub(crate) fn columns(&self) -> [Column; 5] {
        [
            Column {
                text: format!("{:x}", self.hash),
                ..Column::new(["hash", "Hash", "hash"], self.hash)
            },
            Column::new(["revision", "Revision", "revision"], self.revision),
            Column::new(["total keys", "Keys", "totalKey"], self.total_keys),
            Column {
                text: size::bytes(self.total_bytes),
                ..Column::new(["total size", "Size", "totalSize"], self.total_bytes)
            },
            Column::new(["version", "Version", "version"], self.version.clone()),
        ]
    }
}

/// Checks every page of a file and its hash, and summarizes it. Waits if another process is writing
/// the file.
pub(crate) fn status(path: &Path, timeout: Timeout) -> Result<Status, Failure> {
    open::exists(path)?;
    if snapshot::is_backend(path) {
        return of_backend(&snapshot::open_backend(path, REPORTER)?);
    }
    let db = open::open_db(path, Share::Readers, timeout)?;
    check(&db)?;

    let meta = db.bucket(Bucket::Meta.name().as_bytes())?;
    let version = match meta {
        Some(meta) => meta.get(VERSION_KEY)?,
        None => None,
    };

    let mut sums = Sums::default();
    let mut names = db.root().cursor();
    while let Some(name) = names.next()? {
        let found = if name.is_bucket { db.bucket(name.key) } else { Ok(None) };
        let Some(bucket) = found? else {
            return Err(Failure::error(format!("nil bucket: {}", quote(name.key))));
        };

        sums.hash(name.key);
        let mut cursor = bucket.cursor();
        while let Some(entry) = cursor.next()? {
            sums.add(name.key, &entry)?;
        }
    }
    open::check_hash(path)?;
    Ok(sums.status(db.size(), version.as_deref()))
}

/// Summarizes the snapshot that a member with this backend would send.
fn of_backend(backend: &dyn Backend) -> Result<Status, Failure> {
    let mut sums = Sums::default();
    let mut layout = Writer::measure();
    for name in backend.buckets()? {
        sums.hash(&name);
        layout.begin(&name)?;
        Rows::scan(&backend, &name, &mut |key, value| {
            layout.entry(key, value)?;
            sums.add(&name, &Entry { key, value, is_bucket: false, page: 0 })
                .map_err(restore::Error::other)
        })?;
    }

    let view = backend.read()?;
    let version = view.get(Bucket::Meta, VERSION_KEY)?;
    Ok(sums.status(layout.finish()?.bytes(), version.as_deref()))
}

fn check(db: &Db<DbFile>) -> Result<(), Failure> {
    let mut faults = Vec::new();
    let mut count = 0_u64;
    db.check(&mut |fault| {
        count += 1;
        if faults.len() < FAULTS_MAX {
            faults.push(fault);
        }
    })?;
    if count == 0 {
        return Ok(());
    }
    Err(Failure::error(format!(
        "snapshot file integrity check failed. {count} errors found.\n{}",
        faults.join("\n")
    )))
}

#[derive(Default)]
struct Sums {
    hash: u32,
    revision: i64,
    /// User keys whose last revision is a put.
    live: HashSet<Vec<u8>>,
}

impl Sums {
    fn hash(&mut self, bytes: &[u8]) {
        self.hash = crc32c::crc32c_append(self.hash, bytes);
    }

    fn status(&self, total_bytes: u64, version: Option<&[u8]>) -> Status {
        Status {
            hash: self.hash,
            revision: self.revision,
            total_keys: self.live.len(),
            total_bytes,
            version: String::from_utf8_lossy(version.unwrap_or_default()).into_owned(),
        }
    }

    fn add(&mut self, bucket: &[u8], entry: &Entry<'_>) -> Result<(), Failure> {
        self.try_add(bucket == Bucket::Key.name().as_bytes(), entry).map_err(|why| {
            let name = quote(bucket);
            Failure::error(format!("error during bucket key iteration, name: {name} err: {why}"))
        })
    }

    fn try_add(&mut self, is_key: bool, entry: &Entry<'_>) -> Result<(), String> {
        self.hash(entry.key);
        if entry.is_bucket {
            // The value of a nested bucket is its header, which is not hashed.
            return Ok(());
        }
        self.hash(entry.value);
        if !is_key {
            return Ok(());
        }
        let stored = quote(entry.key);
        let (revision, deleted) = key::decode(entry.key)
            .ok_or_else(|| format!("cannot parse revision key: {stored} err: not a revision"))?;
        self.revision = revision.main;
        let kv = KeyValue::decode(entry.value)
            .map_err(|error| format!("cannot unmarshal value, key: {stored} err: {error}"))?;
        if deleted {
            self.live.remove(&kv.key[..]);
        } else {
            self.live.insert(kv.key.to_vec());
        }
        Ok(())
    }
}
