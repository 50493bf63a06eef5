//! The gRPC services, with one module for each service and one function for each method.
//!
//! The table in `http/grpc/methods.rs` maps paths to these functions. A function validates its
//! request, calls the member and fills in the response header. It fails with a [`RpcError`], which
//! the dispatcher converts to a gRPC status.

pub(crate) mod auth;
pub mod backup;
pub(crate) mod cluster;
pub mod election;
pub(crate) mod health;
pub(crate) mod kv;
pub(crate) mod lease;
pub mod lock;
pub mod maintenance;
pub mod operations;
mod session;
mod snapshot;
pub mod stricter;
pub(crate) mod usage;
pub(crate) mod watch;

use std::borrow::Cow;

use api::error::Code;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use member_runtime::common::RpcError;

pub(crate) type Result<T, E = RpcError> = std::result::Result<T, E>;

/// A stream of requests or responses. It must not be polled after an error.
pub(crate) type Messages<M> = BoxStream<'static, Result<M>>;

/// An item of a response stream whose messages may be too large to be held in memory.
pub(crate) enum Part<M> {
    Whole(M),
    /// A piece of an encoded message. The first one begins with gRPC's prefix.
    Piece {
        data: Bytes,
        is_last: bool,
    },
}

/// Returns an error that is not in etcd's table (`api::error::Error`).
pub(crate) fn failure(code: Code, text: impl Into<Cow<'static, str>>) -> RpcError {
    RpcError::new(code, text.into())
}
