//! Reads a bucket, which is either a tree of pages or one inline page.

use crate::bbolt::{
    Cursor, Error, Meta, Reader, Source,
    error::corrupt,
    page::{BUCKET_BYTES, u64_at},
};

pub struct Bucket<'d> {
    pub(crate) source: &'d dyn Source,
    pub(crate) meta: &'d Meta,
    pub(crate) root: Root,
    /// The bucket's sequence, which etcd does not use.
    pub sequence: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum Root {
    Page(u64),
    Inline(Vec<u8>),
}

impl Root {
    /// Decodes the value of a bucket element into the bucket's root and sequence.
    pub(crate) fn decode(page: u64, value: &[u8]) -> Result<(Root, u64), Error> {
        if value.len() < BUCKET_BYTES {
            return Err(corrupt(page, "bucket is too short"));
        }
        let root = match u64_at(value, 0) {
            0 => Root::Inline(value[BUCKET_BYTES..].to_vec()),
            id => Root::Page(id),
        };
        Ok((root, u64_at(value, 8)))
    }
}

impl<'d> Bucket<'d> {
    /// Returns a cursor that is positioned before the first entry.
    pub fn cursor(&self) -> Cursor<'d> {
        Cursor::new(Reader::new(self.source, self.meta), self.root.clone())
    }

    /// Returns the value of a key, or `None` if the key is absent or names a bucket.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let mut cursor = self.cursor();
        cursor.seek(key)?;
        let entry = cursor.next()?.filter(|entry| entry.key == key && !entry.is_bucket);
        Ok(entry.map(|entry| entry.value.to_vec()))
    }

    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket<'d>>, Error> {
        let mut cursor = self.cursor();
        cursor.seek(name)?;
        let Some(entry) = cursor.next()?.filter(|entry| entry.key == name && entry.is_bucket)
        else {
            return Ok(None);
        };
        let (root, sequence) = Root::decode(entry.page, entry.value)?;
        Ok(Some(Bucket { root, sequence, ..*self }))
    }
}
