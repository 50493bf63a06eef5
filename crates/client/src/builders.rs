//! Builders for key-value requests, transactions, watches and leases, with decoded results.
//!
//! A builder sends its request when it is awaited. It also converts into the request message, for
//! the methods of [`Client`] that take one.

/// Adds `timeout` to a builder, and makes awaiting it call its `send` method.
macro_rules! awaitable {
    ($builder:ident -> $output:ty) => {
        impl $builder {
            /// Fails with [`Error::DeadlineExceeded`] if the request takes longer than this. A
            /// write that times out may still be applied.
            pub fn timeout(mut self, timeout: std::time::Duration) -> Self {
                self.target.timeout = Some(timeout);
                self
            }
        }

        impl IntoFuture for $builder {
            type Output = Result<$output, Error>;
            type IntoFuture = futures_core::future::BoxFuture<'static, Self::Output>;

            fn into_future(self) -> Self::IntoFuture {
                Box::pin(self.send())
            }
        }
    };
}

mod events;
mod lease;
mod read;
mod txn;
mod write;

use std::time::Duration;

use api::{
    etcdserverpb::ResponseHeader,
    kv::{KeyValue, RawKeyValue},
    range::prefix_end,
};
use bytes::Bytes;

pub use self::{
    events::{Event, Events, Watch},
    lease::{Grant, Lease},
    read::{Get, List, ListResult},
    txn::{Compare, Condition, OpResult, Txn, TxnResult},
    write::{Delete, DeleteResult, Put, PutResult},
};
use crate::{client::Client, error::Error};

/// Reads, writes and watches keys. [`Client::kv`] returns one, and it is cheap to clone.
///
/// Keys and values are bytes, so they can be given as `&str`, `String`, `&[u8]` or `Vec<u8>`. The
/// empty prefix matches every key.
#[derive(Clone, Debug)]
pub struct Kv(Client);

impl Client {
    /// Returns the builders for key-value requests, transactions and watches.
    pub fn kv(&self) -> Kv {
        Kv(self.clone())
    }
}

impl Kv {
    /// Reads one key. The result is `None` if the key does not exist.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Get {
        Get::new(self.target(), bytes(key))
    }

    /// Reads the keys that start with `prefix`, in ascending order.
    pub fn get_prefix(&self, prefix: impl AsRef<[u8]>) -> List {
        List::new(self.target(), prefix_range(prefix))
    }

    /// Reads the keys from `start` up to, but not including, `end`. An `end` of `"\0"` means no
    /// limit.
    pub fn get_range(&self, start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> List {
        List::new(self.target(), key_range(start, end))
    }

    /// Sets the value of a key.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Put {
        Put::new(self.target(), bytes(key), bytes(value))
    }

    /// Deletes one key. It is not an error if the key does not exist.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete {
        Delete::new(self.target(), (bytes(key), Bytes::new()))
    }

    /// Deletes the keys that start with `prefix`.
    pub fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Delete {
        Delete::new(self.target(), prefix_range(prefix))
    }

    /// Deletes the keys that [`Kv::get_range`] would read.
    pub fn delete_range(&self, start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Delete {
        Delete::new(self.target(), key_range(start, end))
    }

    /// Begins a transaction.
    pub fn txn(&self) -> Txn {
        Txn::new(self.target())
    }

    /// Watches one key.
    pub fn watch(&self, key: impl AsRef<[u8]>) -> Watch {
        Watch::new(self.target(), (bytes(key), Bytes::new()))
    }

    /// Watches the keys that start with `prefix`.
    pub fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> Watch {
        Watch::new(self.target(), prefix_range(prefix))
    }

    fn target(&self) -> Target {
        Target { client: self.0.clone(), timeout: None }
    }
}

/// Where a builder sends its request.
#[derive(Clone, Debug)]
struct Target {
    client: Client,
    timeout: Option<Duration>,
}

impl Target {
    /// Returns the client, with the earlier of its own deadline and the timeout counted from now.
    fn client(&self) -> Client {
        let now = tokio::time::Instant::now();
        let limit = self.timeout.and_then(|timeout| now.checked_add(timeout));
        match limit.into_iter().chain(self.client.deadline()).min() {
            Some(deadline) => self.client.with_deadline(deadline),
            None => self.client.clone(),
        }
    }
}

fn bytes(data: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(data.as_ref())
}

/// The API rejects an empty key, so a range from the beginning starts at the lowest valid key.
fn lower_bound(key: impl AsRef<[u8]>) -> Bytes {
    if key.as_ref().is_empty() { Bytes::from_static(&[0]) } else { bytes(key) }
}

fn prefix_range(prefix: impl AsRef<[u8]>) -> (Bytes, Bytes) {
    (lower_bound(&prefix), prefix_end(prefix.as_ref()))
}

fn key_range(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> (Bytes, Bytes) {
    match end.as_ref() {
        // No key sorts before the empty one, but the API would take this as a request for `start`
        // alone.
        [] => (Bytes::from_static(&[1]), Bytes::from_static(&[1])),
        end => (lower_bound(start), bytes(end)),
    }
}

fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

fn malformed(what: &str) -> Error {
    tonic::Status::internal(format!("the server sent a malformed {what}")).into()
}

pub(crate) fn decode(kv: &RawKeyValue) -> Result<KeyValue, Error> {
    kv.decode().map_err(|_| malformed("key-value pair"))
}
