//! Reads the key space in pages that all have the same revision.

use std::time::Duration;

use api::{
    etcdserverpb::{RangeRequest, RangeResponse},
    kv::KeyValue,
    range::prefix_end,
};
use bytes::Bytes;
use client::{client::Client, error::Error};

/// A source of range reads: a cluster, the console's own member, or a test double.
pub trait Read {
    fn range(
        &self,
        request: RangeRequest,
    ) -> impl Future<Output = Result<RangeResponse, Error>> + Send;
}

/// The key space of a cluster, at the current or a past revision.
#[derive(Clone)]
pub struct Keyspace {
    pub client: Client,
    /// The timeout for one call.
    pub timeout: Duration,
    /// The revision to read, or 0 for the current one.
    pub revision: i64,
}

impl Keyspace {
    /// Returns a client for one call, with the timeout applied.
    pub fn call(&self) -> Client {
        self.client.with_timeout(self.timeout)
    }
}

impl Read for Keyspace {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let revision = if request.revision == 0 { self.revision } else { request.revision };
        self.call().range(RangeRequest { revision, ..request }).await
    }
}

/// The fields to read for each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// Keys, revisions and versions. Since etcd 3.7, such a read omits the lease as well as the
    /// value.
    Keys,
    /// All fields.
    Values,
}

/// Returns the key and the range end for a prefix. The empty prefix selects all keys.
pub fn range_of(prefix: &[u8]) -> (Bytes, Bytes) {
    match prefix {
        [] => (Bytes::from_static(&[0]), Bytes::from_static(&[0])),
        prefix => (Bytes::copy_from_slice(prefix), prefix_end(prefix)),
    }
}

/// A cursor over the keys with a prefix, in order and at one revision.
pub struct Pages<'a, R> {
    reader: &'a R,
    from: Bytes,
    end: Bytes,
    revision: i64,
    done: bool,
}

impl<'a, R: Read> Pages<'a, R> {
    /// With revision 0, the first page determines the revision.
    pub fn new(reader: &'a R, prefix: &[u8], revision: i64) -> Pages<'a, R> {
        let (from, end) = range_of(prefix);
        Pages { reader, from, end, revision, done: false }
    }

    /// Returns up to `limit` further keys, or none at the end.
    pub async fn next(&mut self, limit: i64, content: Content) -> Result<Vec<KeyValue>, Error> {
        if self.done {
            return Ok(Vec::new());
        }
        let request = RangeRequest {
            key: self.from.clone(),
            range_end: self.end.clone(),
            limit,
            revision: self.revision,
            keys_only: content == Content::Keys,
            ..RangeRequest::default()
        };
        let page = self.reader.range(request).await?;
        if self.revision == 0 {
            self.revision = page.header.unwrap_or_default().revision;
        }
        let kvs = decoded(&page)?;
        self.done = !page.more;
        if let Some(last) = kvs.last() {
            self.from = [&last.key[..], &[0]].concat().into();
        }
        Ok(kvs)
    }

    /// Continues after a key that was read elsewhere. `done` marks the end of the range.
    pub fn resume(&mut self, last: Option<&[u8]>, done: bool) {
        if let Some(last) = last {
            self.from = [last, &[0]].concat().into();
        }
        self.done = done;
    }

    /// Skips the keys up to and including this one.
    pub fn advance(&mut self, last: &[u8]) {
        self.from = self.from.clone().max([last, &[0]].concat().into());
    }

    pub fn is_done(&self) -> bool {
        self.done
    }

    /// Skips the remaining keys with this prefix. All keys before it must have been read.
    pub fn skip(&mut self, prefix: &[u8]) {
        let after = prefix_end(prefix);
        // A range end of one zero byte means that no key follows the prefix.
        self.done |= after[..] == [0] || (self.end[..] != [0] && after >= self.end);
        self.from = self.from.clone().max(after);
    }

    /// Returns the revision of the pages, or 0 before the first read.
    pub fn revision(&self) -> i64 {
        self.revision
    }
}

pub fn decoded(response: &RangeResponse) -> Result<Vec<KeyValue>, Error> {
    let kvs = response.kvs.iter().map(|kv| kv.decode());
    kvs.collect::<Result<_, _>>().map_err(|_| Error::Recipe("the server sent a malformed key"))
}

/// Returns the number of keys with this prefix.
pub async fn count(reader: &impl Read, prefix: &[u8], revision: i64) -> Result<i64, Error> {
    let (key, range_end) = range_of(prefix);
    let request =
        RangeRequest { key, range_end, revision, count_only: true, ..RangeRequest::default() };
    Ok(reader.range(request).await?.count)
}

pub async fn get(reader: &impl Read, key: &[u8], revision: i64) -> Result<Option<KeyValue>, Error> {
    let response = reader.range(RangeRequest { revision, ..client::kv::get(key.to_vec()) }).await?;
    Ok(decoded(&response)?.pop())
}
