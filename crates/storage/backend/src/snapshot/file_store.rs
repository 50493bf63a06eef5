//! Presents a bbolt file as a read-only [`Backend`], so that the key index and hashes can be built
//! from it.

use std::{borrow::Cow, collections::BTreeMap, ops::ControlFlow};

use parking_lot::Mutex;

use crate::{
    Backend, Bucket, Error, Op, ReadTx, Size, Visit,
    bbolt::{self, Db, Finder},
    engine::DbFile,
    snapshot,
};

/// The maximum size of the meta bucket, which is held in memory.
const META_BYTES_MAX: usize = 1 << 20;

pub struct FileStore {
    pub db: Db<DbFile>,
    meta: BTreeMap<Vec<u8>, Vec<u8>>,
    finder: Mutex<Finder>,
}

impl FileStore {
    /// Reads the meta bucket.
    pub fn new(db: Db<DbFile>) -> Result<FileStore, Error> {
        let mut meta = BTreeMap::new();
        let mut bytes = 0;
        if let Some(bucket) = db.bucket(Bucket::Meta.name().as_bytes())? {
            let mut cursor = bucket.cursor();
            while let Some(entry) = cursor.next()? {
                bytes += entry.key.len() + entry.value.len();
                if bytes > META_BYTES_MAX {
                    let what = "the bucket is too large";
                    return Err(Error::Corrupt { bucket: Bucket::Meta.name(), what });
                }
                meta.insert(entry.key.to_vec(), entry.value.to_vec());
            }
        }
        Ok(FileStore { db, meta, finder: Mutex::default() })
    }
}

impl Backend for FileStore {
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error> {
        Ok(Box::new(View { file: self, rows: self.db.bucket(Bucket::Key.name().as_bytes())? }))
    }

    fn commit(&self, _: &[Op]) -> Result<(), Error> {
        Err(Error::Engine("the file is opened read-only".into()))
    }

    fn replace(&self, _: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error> {
        Err(Error::Engine("the file is opened read-only".into()))
    }

    fn size(&self) -> Result<Size, Error> {
        let size = self.db.size();
        Ok(Size { allocated: size, in_use: size, logical: size, ..Size::default() })
    }
}

struct View<'a> {
    file: &'a FileStore,
    /// The `key` bucket.
    rows: Option<bbolt::Bucket<'a>>,
}

impl ReadTx for View<'_> {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, Error> {
        if let (Bucket::Key, Some(rows)) = (bucket, &self.rows) {
            return Ok(self.file.finder.lock().get(rows, key)?.map(Cow::Owned));
        }
        if bucket != Bucket::Meta {
            let mut found = None;
            self.scan(bucket, key, &mut |first, value| {
                found = (first == key).then(|| value.to_vec().into());
                ControlFlow::Break(())
            })?;
            return Ok(found);
        }
        Ok(self.file.meta.get(key).map(|value| Cow::Borrowed(&value[..])))
    }

    /// A bbolt file has no revision bucket, so its rows are derived from the key bucket.
    fn scan(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        let stored = if bucket == Bucket::Revision { Bucket::Key } else { bucket };
        let Some(found) = self.file.db.bucket(stored.name().as_bytes())? else { return Ok(()) };
        let mut cursor = found.cursor();
        cursor.seek(from)?;
        while let Some(entry) = cursor.next()? {
            let flow = if bucket == Bucket::Revision {
                visit(entry.key, &snapshot::revision_record(entry.key, entry.value)?)
            } else {
                visit(entry.key, entry.value)
            };
            if flow == ControlFlow::Break(()) {
                break;
            }
        }
        Ok(())
    }
}
