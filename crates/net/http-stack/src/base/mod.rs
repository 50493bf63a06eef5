//! The HTTP/1.1 client of members, tools and proxies. Callers dial and set time limits.
//! [`limits`] has the limits of the HTTP libraries, for clients and servers alike.
//!
//! A [`Connection`] is driven by the task that uses it. Those of a [`Pool`] have tasks of their own,
//! which notice when the server closes an idle one.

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
