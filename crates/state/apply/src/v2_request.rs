//! The wire format of a v2 request in a Raft entry.

use api::method::V2Method;
use bytes::Bytes;
use prost::{Message, encoding};

/// A request of the v2 API. Its strings are bytes, because clients may send invalid UTF-8.
#[derive(Clone, PartialEq, Message)]
pub struct V2Request {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub method: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub path: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    pub val: Bytes,
    #[prost(bool, tag = "5")]
    pub dir: bool,
    #[prost(bytes = "bytes", tag = "6")]
    pub prev_value: Bytes,
    #[prost(uint64, tag = "7")]
    pub prev_index: u64,
    #[prost(bool, optional, tag = "8")]
    pub prev_exist: Option<bool>,
    #[prost(int64, tag = "9")]
    pub expiration: i64,
    #[prost(bool, tag = "12")]
    pub recursive: bool,
    #[prost(bool, tag = "13")]
    pub sorted: bool,
    #[prost(bool, tag = "14")]
    pub quorum: bool,
    /// The time at which the request was made. etcd sets it only for SYNC.
    #[prost(int64, tag = "15")]
    pub time: i64,
    #[prost(bool, optional, tag = "17")]
    pub refresh: Option<bool>,
}

impl V2Request {
    /// Returns the method, unless it is unknown.
    pub fn kind(&self) -> Option<V2Method> {
        V2Method::find(&self.method)
    }

    /// Encodes the request as the data of an entry. Zero fields are written too, which is what
    /// distinguishes such an entry from an `InternalRaftRequest`.
    pub fn to_entry(&self) -> Vec<u8> {
        let mut data = Vec::with_capacity(64 + self.path.len() + self.val.len());
        let out = &mut data;

        encoding::uint64::encode(1, &self.id, out);
        encoding::bytes::encode(2, &self.method, out);
        encoding::bytes::encode(3, &self.path, out);
        encoding::bytes::encode(4, &self.val, out);
        encoding::bool::encode(5, &self.dir, out);

        encoding::bytes::encode(6, &self.prev_value, out);
        encoding::uint64::encode(7, &self.prev_index, out);
        if let Some(prev_exist) = &self.prev_exist {
            encoding::bool::encode(8, prev_exist, out);
        }

        encoding::int64::encode(9, &self.expiration, out);
        // The wait and stream options never apply to a replicated request.
        encoding::bool::encode(10, &false, out);
        encoding::uint64::encode(11, &0, out);
        encoding::bool::encode(12, &self.recursive, out);
        encoding::bool::encode(13, &self.sorted, out);
        encoding::bool::encode(14, &self.quorum, out);
        encoding::int64::encode(15, &self.time, out);
        encoding::bool::encode(16, &false, out);
        if let Some(refresh) = &self.refresh {
            encoding::bool::encode(17, refresh, out);
        }
        data
    }
}
