//! Sums up the rows of a snapshot as etcd's `snapshot status` does.

use std::collections::HashSet;

use api::kv::KeyValue;
use backend::{
    Bucket,
    bbolt::{self, Entry},
    crc,
    schema::key,
    snapshot::record,
};
use go_text::quote::quote;
use prost::Message;

use crate::Error;

#[derive(Default)]
pub struct Summary {
    /// The CRC-32C of the names, keys and values of all buckets.
    pub hash: u32,
    /// The newest main revision.
    pub revision: i64,
    /// User keys whose last revision is a put.
    pub live: HashSet<Box<[u8]>>,
}

impl Summary {
    pub fn add_bucket(&mut self, name: &[u8], bucket: &bbolt::Bucket<'_>) -> Result<(), Error> {
        self.begin(name);
        let mut cursor = bucket.cursor();
        while let Some(entry) = cursor.next()? {
            self.add(name, &entry)?;
        }
        Ok(())
    }

    /// Begins a bucket whose entries are added one by one.
    pub fn begin(&mut self, name: &[u8]) {
        self.hash = crc::append(self.hash, name);
    }

    pub fn add(&mut self, bucket: &[u8], entry: &Entry<'_>) -> Result<(), Error> {
        // The value of a nested bucket is its header, which is not hashed.
        let value = if entry.is_bucket { &[] } else { entry.value };
        self.hash = crc::append_row(self.hash, entry.key, value);
        if entry.is_bucket || bucket != Bucket::Key.name().as_bytes() {
            return Ok(());
        }

        let (revision, deleted, record) = record(entry.key, value).map_err(|_| invalid(entry))?;
        self.revision = revision.main;
        if deleted {
            self.live.remove(record.key);
        } else {
            self.live.insert(record.key.into());
        }
        Ok(())
    }
}

/// Returns etcd's error for an invalid row of the `key` bucket.
fn invalid(entry: &Entry<'_>) -> Error {
    let stored = quote(entry.key);
    let why = match (key::decode(entry.key), KeyValue::decode(entry.value)) {
        (Some(_), Err(error)) => format!("cannot unmarshal value, key: {stored} err: {error}"),
        _ => format!("cannot parse revision key: {stored} err: not a revision"),
    };
    Error::other(format!("error during bucket key iteration, name: \"key\" err: {why}"))
}
