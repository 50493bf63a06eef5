//! Runs oxetcd inside a Rust program or test, like etcd's `embed` package.
//!
//! [`Member::start`] and [`Cluster::start`] use free loopback ports and a temporary data directory.
//! [`Builder`] sets a data directory and any flag of the server. The [`client`] crate is
//! re-exported.
//!
//! ```
#![doc = include_str!("../examples/hello.rs")]
//! ```
//!
//! An embedded member runs on its own threads and leaves the process alone. It installs no signal
//! handler, logger, panic hook or allocator, reads no `ETCD_*` variables, and never exits. A fatal
//! error stops that member only, and is returned by [`Member::wait`] and [`Member::stop`].
//!
//! The manual page is `docs/reference/embed.md`.

#![deny(missing_docs)]
#![forbid(unsafe_code)]

mod builder;
mod cluster;
mod error;
mod member;
mod ports;
mod run;
#[cfg(test)]
mod tests;

pub use builder::Builder;
pub use client;
pub use cluster::Cluster;
pub use error::Error;
pub use member::Member;

/// Compiles the examples of the manual.
#[cfg(doctest)]
#[doc = include_str!("../../../../docs/reference/embed.md")]
#[doc = include_str!("../../../../docs/reference/client.md")]
struct Manual;
