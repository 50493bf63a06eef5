//! Reads of one key and of many.

use api::{
    etcdserverpb::{
        RangeRequest, RangeResponse,
        range_request::{SortOrder, SortTarget},
    },
    kv::KeyValue,
};
use bytes::Bytes;

use super::{Target, decode, revision};
use crate::error::Error;

/// A read of one key, from [`Kv::get`](super::Kv::get).
#[derive(Clone, Debug)]
#[must_use = "a request is not sent until it is awaited"]
pub struct Get {
    target: Target,
    request: RangeRequest,
}

impl Get {
    pub(super) fn new(target: Target, key: Bytes) -> Get {
        Get { target, request: RangeRequest { key, ..RangeRequest::default() } }
    }

    /// Reads the key as it was at this revision, which must not have been compacted.
    pub fn revision(mut self, revision: i64) -> Get {
        self.request.revision = revision;
        self
    }

    /// Lets the member respond without asking the leader. This needs no quorum, but may return
    /// stale data.
    pub fn serializable(mut self) -> Get {
        self.request.serializable = true;
        self
    }

    async fn send(self) -> Result<Option<KeyValue>, Error> {
        self.target.client().range(self.request).await?.kvs.first().map(decode).transpose()
    }
}

awaitable!(Get -> Option<KeyValue>);

impl From<Get> for RangeRequest {
    fn from(get: Get) -> RangeRequest {
        get.request
    }
}

/// A read of many keys, from [`Kv::get_prefix`](super::Kv::get_prefix) or
/// [`Kv::get_range`](super::Kv::get_range).
#[derive(Clone, Debug)]
#[must_use = "a request is not sent until it is awaited"]
pub struct List {
    target: Target,
    request: RangeRequest,
}

impl List {
    pub(super) fn new(target: Target, (key, range_end): (Bytes, Bytes)) -> List {
        List { target, request: RangeRequest { key, range_end, ..RangeRequest::default() } }
    }

    /// Reads the keys as they were at this revision, which must not have been compacted.
    pub fn revision(mut self, revision: i64) -> List {
        self.request.revision = revision;
        self
    }

    /// Lets the member respond without asking the leader. This needs no quorum, but may return
    /// stale data.
    pub fn serializable(mut self) -> List {
        self.request.serializable = true;
        self
    }

    /// Returns at most this many keys. Zero means no limit.
    pub fn limit(mut self, limit: i64) -> List {
        self.request.limit = limit;
        self
    }

    /// Skips the keys up to and including `key`. Use the last key of one page to read the next.
    pub fn after(mut self, key: impl AsRef<[u8]>) -> List {
        self.request.key = self.request.key.max([key.as_ref(), &[0]].concat().into());
        self
    }

    /// Sorts the keys before the limit is applied.
    pub fn sort(mut self, by: SortTarget, order: SortOrder) -> List {
        self.request.sort_target = by.into();
        self.request.sort_order = order.into();
        self
    }

    /// Leaves out the values.
    pub fn keys_only(mut self) -> List {
        self.request.keys_only = true;
        self
    }

    /// Returns only [`ListResult::count`].
    pub fn count_only(mut self) -> List {
        self.request.count_only = true;
        self
    }

    async fn send(self) -> Result<ListResult, Error> {
        self.target.client().range(self.request).await?.try_into()
    }
}

awaitable!(List -> ListResult);

impl From<List> for RangeRequest {
    fn from(list: List) -> RangeRequest {
        list.request
    }
}

/// The keys that a read found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListResult {
    /// The keys and their values. In a response of 64 KiB or more, each keeps all of it in memory,
    /// so copy any that you keep for long.
    pub kvs: Vec<KeyValue>,
    /// The number of keys in the range, regardless of the limit.
    pub count: i64,
    /// Whether the limit left out some keys.
    pub more: bool,
    /// The current revision of the key space when the read was served.
    pub revision: i64,
}

impl TryFrom<RangeResponse> for ListResult {
    type Error = Error;

    fn try_from(response: RangeResponse) -> Result<ListResult, Error> {
        let RangeResponse { header, kvs, more, count } = response;
        let kvs = kvs.iter().map(decode).collect::<Result<_, _>>()?;
        Ok(ListResult { kvs, count, more, revision: revision(header) })
    }
}
