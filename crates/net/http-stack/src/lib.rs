//! Serves HTTP/1 and HTTP/2 on one port, gRPC above all, without knowing what is served.
//!
//! [`serve`] takes a connection, with TLS or without, and has an [`Application`] answer its requests.
//! Members and proxies share it, and so the same limits and the same manners towards clients.
//! [`connect`] gives the load generator the other end of a connection, on the same socket.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "a test has one runtime"))]

mod application;
mod authority;
pub mod base;
mod body;
mod connection;
pub mod framing;
pub mod grpc;
mod h2;
mod http1;
pub mod payload;
mod preface;
pub mod refusal;
pub mod reply;
#[cfg(test)]
mod testing;

pub use self::h2::{call::UnaryCall, client::connect, exchange::wait_for_capacity};
pub use application::{Application, Held, Work};
pub use authority::INVALID_AUTHORITY;
pub use body::Incoming;
pub use connection::{Broken, Settings, Versions, serve};
