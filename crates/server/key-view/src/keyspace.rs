//! Reads the key space in pages that all have the same revision.

use std::{sync::Arc, time::Duration};

use api::{
    etcdserverpb::{RangeRequest, RangeResponse},
    kv::KeyValue,
    range::prefix_end,
};
use bytes::Bytes;
use client::{client::Client, error::Error};

use crate::values::{PageSize, RESPONSE_BYTES_MAX};

/// The most values in one request. A server may read all of them before the response is refused.
const VALUES_MAX: i64 = 256;

/// A source of range reads: a cluster, the console's own member, or a test double.
pub trait Read {
    fn range(
        &self,
        request: RangeRequest,
    ) -> impl Future<Output = Result<RangeResponse, Error>> + Send;

    /// Like [`Read::range`], but may refuse a response of more than `_bytes` as
    /// [too large](Error::is_too_large).
    fn range_within(
        &self,
        request: RangeRequest,
        _bytes: usize,
    ) -> impl Future<Output = Result<RangeResponse, Error>> + Send {
        self.range(request)
    }

    /// Returns the revision of a request that names none, or 0 if that is the current one.
    fn revision(&self) -> i64 {
        0
    }
}

/// The key space of a cluster or of a stored state, at the current or a past revision.
#[derive(Clone)]
pub struct Keyspace {
    pub origin: Origin,
    /// The timeout for one call.
    pub timeout: Duration,
    /// The revision to read, or 0 for the current one.
    pub revision: i64,
}

#[derive(Clone)]
pub enum Origin {
    Cluster(Client),
    /// A snapshot, a data directory or a state of a backup.
    Stored(Arc<restore::Keys>),
}

impl Keyspace {
    /// Returns the client for anything but a range read, which only a cluster has.
    pub fn client(&self) -> Result<&Client, Error> {
        match &self.origin {
            Origin::Cluster(client) => Ok(client),
            Origin::Stored(_) => Err(Error::Recipe(
                "this command needs a cluster, and the source in --from can only be read",
            )),
        }
    }

    /// Returns a client for one call, with the timeout applied.
    pub fn call(&self) -> Result<Client, Error> {
        Ok(self.client()?.with_timeout(self.timeout))
    }
}

/// Reads a stored state, and fails as a member would.
pub fn read_stored(keys: &restore::Keys, request: &RangeRequest) -> Result<RangeResponse, Error> {
    keys.range(request).map_err(|error| match error {
        restore::Error::Refused(error) => {
            tonic::Status::new((error.code() as i32).into(), error.message()).into()
        }
        error => Error::Refused(error.to_string()),
    })
}

impl Read for Keyspace {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let revision = if request.revision == 0 { self.revision } else { request.revision };
        let request = RangeRequest { revision, ..request };
        let Origin::Stored(keys) = &self.origin else { return self.call()?.range(request).await };
        // This lets Ctrl-C cancel a long command of the shell.
        tokio::task::yield_now().await;
        read_stored(keys, &request)
    }

    async fn range_within(
        &self,
        request: RangeRequest,
        bytes: usize,
    ) -> Result<RangeResponse, Error> {
        let Origin::Cluster(client) = &self.origin else { return self.range(request).await };
        let origin = Origin::Cluster(client.with_response_limit(bytes));
        Keyspace { origin, ..*self }.range(request).await
    }

    fn revision(&self) -> i64 {
        self.revision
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
    size: PageSize,
}

impl<'a, R: Read> Pages<'a, R> {
    /// With revision 0, the reader or else the first page determines the revision.
    pub fn new(reader: &'a R, prefix: &[u8], revision: i64) -> Pages<'a, R> {
        // The header of a page has the current revision, even if an earlier one was read.
        let revision = if revision == 0 { reader.revision() } else { revision };
        let (from, end) = range_of(prefix);
        Pages { reader, from, end, revision, done: false, size: PageSize::new(VALUES_MAX) }
    }

    /// Returns up to `limit` further keys, or none at the end.
    pub async fn next(&mut self, limit: i64, content: Content) -> Result<Vec<KeyValue>, Error> {
        if self.done {
            return Ok(Vec::new());
        }
        let page = self.reader.range(self.request(limit, content)).await?;
        self.take(&page)
    }

    /// Returns further keys with their values, or none at the end. Unless the page has only one
    /// key, it has at most [`RESPONSE_BYTES_MAX`].
    pub async fn next_values(&mut self) -> Result<Vec<KeyValue>, Error> {
        while !self.done {
            let request = self.request(self.size.keys(), Content::Values);
            let bytes = if request.limit == 1 { usize::MAX } else { RESPONSE_BYTES_MAX };
            match self.reader.range_within(request, bytes).await {
                Err(error) if error.is_too_large() && self.size.keys() > 1 => self.size.restart(),
                page => return self.take(&page?).inspect(|kvs| self.size.adapt(kvs)),
            }
        }
        Ok(Vec::new())
    }

    fn request(&self, limit: i64, content: Content) -> RangeRequest {
        RangeRequest {
            key: self.from.clone(),
            range_end: self.end.clone(),
            limit,
            revision: self.revision,
            keys_only: content == Content::Keys,
            ..RangeRequest::default()
        }
    }

    /// Decodes a page, and moves behind it.
    fn take(&mut self, page: &RangeResponse) -> Result<Vec<KeyValue>, Error> {
        if self.revision == 0 {
            self.revision = page.header.unwrap_or_default().revision;
        }
        let kvs = decoded(page)?;
        self.done = !page.more || kvs.is_empty();
        if let Some(last) = kvs.last() {
            self.from = [&last.key[..], &[0]].concat().into();
        }
        Ok(kvs)
    }

    /// Continues with the keys from `first` to `last`, instead of those of the prefix.
    pub(crate) fn select(&mut self, first: &Bytes, last: &[u8]) {
        self.from = first.clone();
        self.end = [last, &[0]].concat().into();
        self.done = false;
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
