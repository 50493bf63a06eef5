//! `etcdutl snapshot status`: checks a snapshot file, and prints a summary.

use std::path::Path;

use backend::bbolt::{Db, Entry, Writer};
use backend::{
    Backend, Bucket,
    engine::{DbFile, Share},
};
use go_flags::exit::Failure;
use go_text::{quote::quote, size};
use restore::{Summary, copy::Rows, snapshot};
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
    fn new(summary: &Summary, total_bytes: u64, version: Option<&[u8]>) -> Status {
        Status {
            hash: summary.hash,
            revision: summary.revision,
            total_keys: summary.live.len(),
            total_bytes,
            version: String::from_utf8_lossy(version.unwrap_or_default()).into_owned(),
        }
    }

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

    let mut summary = Summary::default();
    let mut names = db.root().cursor();
    while let Some(name) = names.next()? {
        let found = if name.is_bucket { db.bucket(name.key) } else { Ok(None) };
        let Some(bucket) = found? else {
            return Err(Failure::error(format!("nil bucket: {}", quote(name.key))));
        };
        summary.add_bucket(name.key, &bucket)?;
    }
    snapshot::check_hash(path, REPORTER)?;
    Ok(Status::new(&summary, db.size(), version.as_deref()))
}

/// Summarizes the snapshot that a member with this backend would send.
fn of_backend(backend: &dyn Backend) -> Result<Status, Failure> {
    let mut summary = Summary::default();
    let mut layout = Writer::measure();
    for name in backend.buckets()? {
        summary.begin(&name);
        layout.begin(&name)?;
        Rows::scan(&backend, &name, &mut |key, value| {
            layout.entry(key, value)?;
            summary.add(&name, &Entry { key, value, is_bucket: false, page: 0 })
        })?;
    }

    let view = backend.read()?;
    let version = view.get(Bucket::Meta, VERSION_KEY)?;
    Ok(Status::new(&summary, layout.finish()?.bytes(), version.as_deref()))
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
