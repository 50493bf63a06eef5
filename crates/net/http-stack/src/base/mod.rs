//! The HTTP/1.1 client of members, tools and proxies. Callers open the socket and set timeouts.
//! [`limits`] has the limits of the HTTP libraries, for both clients and servers.
//!
//! A [`Connection`] is driven by the task that uses it. The connections of a [`Pool`] have their
//! own tasks, which notice when the server closes an idle one.

mod body;
#[allow(clippy::disallowed_methods, reason = "a pool runs on the runtime of its caller")]
mod connection;
pub mod limits;
mod pool;
#[cfg(test)]
mod tests;

pub use body::{Body, BodyError, collect, empty, full};
pub use connection::{Connection, Io, Sender};
pub use pool::{Busy, Pool};
