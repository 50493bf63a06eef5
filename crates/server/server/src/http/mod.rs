//! The client listener. It serves HTTP/1 and HTTP/2 on one port, and distinguishes gRPC from plain
//! HTTP by the content type (`docs/internals/spec/http.md`, section 1).

pub(crate) mod access;
pub(crate) mod body;
mod clean;
pub(crate) mod connection;
mod debug;
mod gateway;
pub(crate) mod grpc;
mod health;
pub(crate) mod plain;
mod router;
