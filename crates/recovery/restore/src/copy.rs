//! Writes a new bbolt file from another one or from a backend, with optional edits.
//!
//! The writer makes two passes over the source, so any corruption in it is found before the first
//! byte is written.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::OpenOptions,
    io::{BufWriter, Write},
    ops::ControlFlow,
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use backend::{
    Backend, Bucket, ValueOrDigest,
    bbolt::{Cursor, Db, Plan, Source, Writer},
};
use vfs::os::WriteBehind;

use crate::{Error, Reporter, fetch::file_error};

/// A file with more buckets than this is not an etcd database.
const BUCKETS_MAX: usize = 1000;
/// A scan of a backend releases its mapped pages after this many bytes.
const FORGET_BYTES: usize = 64 << 20;

/// Receives the key and the value of an entry.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), Error> + 'a;

pub type VisitWithDigests<'a> = dyn FnMut(&[u8], ValueOrDigest<'_>) -> Result<(), Error> + 'a;

/// The source of a copy.
pub trait Rows {
    fn buckets(&self) -> Result<BTreeSet<Vec<u8>>, Error>;

    /// Visits the entries of a bucket in order. A missing bucket has none.
    fn scan(&self, bucket: &[u8], visit: &mut Visit<'_>) -> Result<(), Error>;

    /// Scans the `key` bucket, but does not read the values whose digests are known.
    fn scan_with_digests(&self, visit: &mut VisitWithDigests<'_>) -> Result<(), Error> {
        self.scan(Bucket::Key.name().as_bytes(), &mut |key, value| {
            visit(key, ValueOrDigest::Value(value))
        })
    }
}

impl<S: Source> Rows for Db<S> {
    fn buckets(&self) -> Result<BTreeSet<Vec<u8>>, Error> {
        let mut root = self.root().cursor();
        let mut names = BTreeSet::new();
        while let Some(entry) = root.next()? {
            if !entry.is_bucket {
                return Err(Error::other(
                    "the database has a top-level entry that is not a bucket",
                ));
            }
            names.insert(entry.key.to_vec());
            if names.len() > BUCKETS_MAX {
                return Err(Error::other("the database has too many buckets"));
            }
        }
        Ok(names)
    }

    fn scan(&self, bucket: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        let Some(bucket) = self.bucket(bucket)? else { return Ok(()) };
        visit_all(bucket.cursor(), visit)
    }
}

/// Is not generic, so that it is not compiled with a caller that is optimized for size.
fn visit_all(mut cursor: Cursor<'_>, visit: &mut Visit<'_>) -> Result<(), Error> {
    while let Some(entry) = cursor.next()? {
        if entry.is_bucket {
            return Err(Error::other(
                "the database contains a nested bucket, which is not supported",
            ));
        }
        visit(entry.key, entry.value)?;
    }
    Ok(())
}

/// Only the buckets that etcd has are copied from a backend.
impl Rows for &dyn Backend {
    fn buckets(&self) -> Result<BTreeSet<Vec<u8>>, Error> {
        Ok(etcd_buckets().map(|bucket| bucket.name().into()).collect())
    }

    fn scan(&self, name: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        let bucket = etcd_buckets().find(|bucket| bucket.name().as_bytes() == name);
        let Some(bucket) = bucket else { return Ok(()) };
        let view = self.read()?;
        let mut result = Ok(());
        let mut seen = 0;
        view.scan(bucket, b"", &mut |key, value| {
            result = visit(key, value);
            seen += key.len() + value.len();
            if seen >= FORGET_BYTES {
                seen = 0;
                view.forget();
            }
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        result
    }

    fn scan_with_digests(&self, visit: &mut VisitWithDigests<'_>) -> Result<(), Error> {
        let view = self.read()?;
        let mut result = Ok(());
        let mut seen = 0;
        view.scan_with_digests(b"", &mut |key, value| {
            result = visit(key, value);
            seen += key.len() + value.bytes();
            if seen >= FORGET_BYTES {
                seen = 0;
                view.forget();
            }
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        result
    }
}

/// Returns the buckets of etcd's database.
pub(crate) fn etcd_buckets() -> impl Iterator<Item = Bucket> {
    Bucket::ALL.into_iter().filter(|bucket| bucket.is_of_etcd())
}

/// The changes to one bucket. It is created if the source does not have it.
#[derive(Clone, Debug, Default)]
pub struct Edit {
    /// Whether the entries of the source are left out.
    pub clear: bool,
    /// The entries to set, or to leave out if the value is `None`.
    pub entries: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl Edit {
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.entries.insert(key.into(), Some(value.into()));
    }

    pub fn delete(&mut self, key: impl Into<Vec<u8>>) {
        self.entries.insert(key.into(), None);
    }
}

/// A copy whose source has been read once, and whose layout is known.
pub struct Copy<'d> {
    db: Option<&'d dyn Rows>,
    /// They may be replaced by edits with the same lengths and positions.
    pub(crate) edits: BTreeMap<Vec<u8>, Edit>,
    plan: Plan,
}

impl<'d> Copy<'d> {
    /// Reads the source, and plans its copy. Without a source, the file has only the entries of
    /// `edits`.
    pub fn plan(db: Option<&'d dyn Rows>, edits: BTreeMap<Vec<u8>, Edit>) -> Result<Self, Error> {
        Copy::plan_checked(db, edits, &mut |_, _| Ok(()))
    }

    /// Works like [`Copy::plan`], and passes each row of the source's `key` bucket to `check`. A
    /// value that the source has already validated is passed as an empty one.
    pub(crate) fn plan_checked(
        db: Option<&'d dyn Rows>,
        edits: BTreeMap<Vec<u8>, Edit>,
        check: &mut Visit<'_>,
    ) -> Result<Self, Error> {
        let mut writer = Writer::measure();
        feed(db, &edits, &mut writer, Some(check))?;
        let plan = writer.finish()?;
        Ok(Copy { db, edits, plan })
    }

    /// Returns the size of the file.
    pub fn bytes(&self) -> u64 {
        self.plan.bytes()
    }

    /// Writes the copy to a new file, and syncs it. The caller must sync the directory.
    pub fn write(&self, path: &Path, reporter: Reporter) -> Result<(), Error> {
        let failed = |error: std::io::Error| file_error("write", path, &error);
        let mut options = OpenOptions::new();
        let open = options.write(true).create_new(true).mode(0o600).open(path);
        let file = open.map_err(|error| file_error("open", path, &error))?;
        let mut progress = (reporter.begin)("writing the database", self.bytes());
        let mut buffer = BufWriter::with_capacity(WriteBehind::STEP_BYTES, &file);
        let mut behind = WriteBehind::new(self.bytes());
        let mut end = 0;
        let mut sink = |piece: &[u8]| {
            progress(piece.len() as u64);
            buffer.write_all(piece)?;
            end += piece.len() as u64;
            behind.wrote(&file, end - buffer.buffer().len() as u64)
        };
        let mut writer = Writer::stream(&self.plan, &mut sink)?;
        feed(self.db, &self.edits, &mut writer, None)?;
        writer.finish()?;
        buffer.flush().map_err(failed)?;
        file.sync_all().map_err(failed)
    }
}

/// Makes one pass: writes the buckets of the source and of the edits in name order. Only the first
/// pass has a `check`.
fn feed(
    db: Option<&dyn Rows>,
    edits: &BTreeMap<Vec<u8>, Edit>,
    writer: &mut Writer<'_>,
    mut check: Option<&mut Visit<'_>>,
) -> Result<(), Error> {
    let mut names = db.map(Rows::buckets).transpose()?.unwrap_or_default();
    names.extend(edits.keys().cloned());

    let nothing = Edit::default();
    for name in names {
        writer.begin(&name)?;
        let edit = edits.get(&name).unwrap_or(&nothing);
        let mut edited = edit.entries.iter().peekable();
        if let Some(db) = db.filter(|_| !edit.clear) {
            let mut add = |stored: &[u8], value: ValueOrDigest<'_>| -> Result<(), Error> {
                while let Some((key, value)) = edited.next_if(|(key, _)| &key[..] < stored) {
                    put(writer, key, value.as_deref())?;
                }
                match (edited.next_if(|(key, _)| &key[..] == stored), value) {
                    (Some((_, value)), _) => put(writer, stored, value.as_deref()),
                    (None, ValueOrDigest::Value(value)) => put(writer, stored, Some(value)),
                    (None, digest) => {
                        writer.measure_entry(stored, digest.bytes()).map_err(Error::other)
                    }
                }
            };
            if name.as_slice() == Bucket::Key.name().as_bytes()
                && let Some(check) = check.take()
            {
                db.scan_with_digests(&mut |stored, scanned| {
                    check(
                        stored,
                        if let ValueOrDigest::Value(value) = scanned { value } else { b"" },
                    )?;
                    add(stored, scanned)
                })?;
            } else {
                db.scan(&name, &mut |key, value| add(key, ValueOrDigest::Value(value)))?;
            }
        }

        for (key, value) in edited {
            put(writer, key, value.as_deref())?;
        }
    }
    Ok(())
}

fn put(writer: &mut Writer<'_>, key: &[u8], value: Option<&[u8]>) -> Result<(), Error> {
    let Some(value) = value else { return Ok(()) };
    writer.entry(key, value).map_err(Error::other)
}
