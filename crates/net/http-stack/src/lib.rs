//! Serves HTTP/1, HTTP/2 and gRPC on one port, for any application.
//!
//! [`serve`] takes a connection, with or without TLS, and passes its requests to an
//! [`Application`]. Members and proxies both use it, so they have the same limits and protocol
//! behaviour. [`connect`] gives the load generator a client that batches its writes in the same
//! way.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "a test has one runtime"))]

mod application;
mod authority;
pub mod base;
mod body;
mod close;
mod connection;
pub mod framing;
pub mod grpc;
mod h2;
mod half_close;
mod http1;
pub mod payload;
mod preface;
pub mod refusal;
pub mod reply;
#[cfg(test)]
mod testing;

pub use self::h2::{
    call::UnaryCall,
    client::connect,
    sending::{LARGE_MESSAGE_BYTES, Outbound, Urgent},
};
pub use application::{Application, Held, Signal, Work};
pub use authority::INVALID_AUTHORITY;
pub use body::Incoming;
pub use connection::{Broken, Settings, Versions, serve};
