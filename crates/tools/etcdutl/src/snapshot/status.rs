//! `etcdutl snapshot status`: checks a snapshot file, and prints a summary.

use std::{collections::HashSet, path::Path};

use api::kv::KeyValue;
use backend::bbolt::{Db, Entry};
use backend::{
    Bucket,
    engine::{DbFile, Share},
    schema::key,
};
use go_flags::exit::Failure;
use go_text::{quote::quote, size};
use prost::Message;

use crate::{
    open::{self, Timeout},
    print::Column,
};

/// The maximum number of faults that are listed. Further ones are only counted.
const FAULTS_MAX: usize = 100;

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

/// Checks every page of a file, and summarizes it. Waits if another process is writing the file.
pub(crate) fn status(path: &Path, timeout: Timeout) -> Result<Status, Failure> {
    open::exists(path)?;
    let db = open::open_db(path, Share::Readers, timeout)?;
    check(&db)?;

    let meta = db.bucket(Bucket::Meta.name().as_bytes())?;
    let version = match meta {
        Some(meta) => meta.get(b"storageVersion")?,
        None => None,
    };

    let mut sums = Sums { hash: 0, revision: 0, live: HashSet::new() };
    let mut names = db.root().cursor();
    while let Some(name) = names.next()? {
        let found = if name.is_bucket { db.bucket(name.key) } else { Ok(None) };
        let Some(bucket) = found? else {
            return Err(Failure::error(format!("nil bucket: {}", quote(name.key))));
        };

        sums.hash(name.key);
        let is_key = name.key == Bucket::Key.name().as_bytes();
        let mut cursor = bucket.cursor();
        while let Some(entry) = cursor.next()? {
            sums.add(is_key, &entry).map_err(|why| {
                let name = quote(name.key);
                Failure::error(format!(
                    "error during bucket key iteration, name: {name} err: {why}"
                ))
            })?;
        }
    }

    Ok(Status {
        hash: sums.hash,
        revision: sums.revision,
        total_keys: sums.live.len(),
        total_bytes: db.size(),
        version: version.map_or(String::new(), |v| String::from_utf8_lossy(&v).into_owned()),
    })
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

    fn add(&mut self, is_key: bool, entry: &Entry<'_>) -> Result<(), String> {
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
