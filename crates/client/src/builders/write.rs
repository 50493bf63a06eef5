//! Puts and deletes.

use api::{
    etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse},
    kv::KeyValue,
};
use bytes::Bytes;

use super::{Target, decode, revision};
use crate::error::Error;

/// A write of one key, from [`Kv::put`](super::Kv::put).
#[derive(Clone, Debug)]
#[must_use = "a request is not sent until it is awaited"]
pub struct Put {
    target: Target,
    request: PutRequest,
}

impl Put {
    pub(super) fn new(target: Target, key: Bytes, value: Bytes) -> Put {
        Put { target, request: PutRequest { key, value, ..PutRequest::default() } }
    }

    /// Attaches the key to a lease, so that it is deleted when the lease expires or is revoked.
    pub fn lease(mut self, id: i64) -> Put {
        self.request.lease = id;
        self
    }

    /// Keeps the key attached to its current lease. The put fails if the key does not exist.
    pub fn keep_lease(mut self) -> Put {
        self.request.ignore_lease = true;
        self
    }

    /// Returns the previous value in [`PutResult::prev_kv`].
    pub fn prev_kv(mut self) -> Put {
        self.request.prev_kv = true;
        self
    }

    async fn send(self) -> Result<PutResult, Error> {
        self.target.client().put(self.request).await?.try_into()
    }
}

awaitable!(Put -> PutResult);

impl From<Put> for PutRequest {
    fn from(put: Put) -> PutRequest {
        put.request
    }
}

/// The result of a put.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PutResult {
    /// The revision that the put created.
    pub revision: i64,
    /// The previous value, if the key existed and [`Put::prev_kv`] asked for it.
    pub prev_kv: Option<KeyValue>,
}

impl TryFrom<PutResponse> for PutResult {
    type Error = Error;

    fn try_from(response: PutResponse) -> Result<PutResult, Error> {
        let prev_kv = response.prev_kv.as_ref().map(decode).transpose()?;
        Ok(PutResult { revision: revision(response.header), prev_kv })
    }
}

/// A deletion of one or many keys, from [`Kv::delete`](super::Kv::delete) and its variants.
#[derive(Clone, Debug)]
#[must_use = "a request is not sent until it is awaited"]
pub struct Delete {
    target: Target,
    request: DeleteRangeRequest,
}

impl Delete {
    pub(super) fn new(target: Target, (key, range_end): (Bytes, Bytes)) -> Delete {
        Delete { target, request: DeleteRangeRequest { key, range_end, prev_kv: false } }
    }

    /// Returns the deleted keys and values in [`DeleteResult::prev_kvs`].
    pub fn prev_kv(mut self) -> Delete {
        self.request.prev_kv = true;
        self
    }

    async fn send(self) -> Result<DeleteResult, Error> {
        self.target.client().delete_range(self.request).await?.try_into()
    }
}

awaitable!(Delete -> DeleteResult);

impl From<Delete> for DeleteRangeRequest {
    fn from(delete: Delete) -> DeleteRangeRequest {
        delete.request
    }
}

/// The result of a deletion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeleteResult {
    /// The number of keys that were deleted.
    pub deleted: i64,
    /// The revision of the key space after the deletion.
    pub revision: i64,
    /// The deleted keys and values, if [`Delete::prev_kv`] asked for them.
    pub prev_kvs: Vec<KeyValue>,
}

impl TryFrom<DeleteRangeResponse> for DeleteResult {
    type Error = Error;

    fn try_from(response: DeleteRangeResponse) -> Result<DeleteResult, Error> {
        let prev_kvs = response.prev_kvs.iter().map(decode).collect::<Result<_, _>>()?;
        Ok(DeleteResult {
            deleted: response.deleted,
            revision: revision(response.header),
            prev_kvs,
        })
    }
}
