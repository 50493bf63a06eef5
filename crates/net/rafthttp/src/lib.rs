//! etcd's peer protocol ("rafthttp"), which carries Raft messages and snapshots between members.
//!
//! [`Transport`] manages the peers, and has three ways to reach one:
//! - **Streams.** Each member sends two long-lived GET requests to every peer, and the *peer*
//!   writes its messages into the response bodies.
//! - **The pipeline.** While there is no stream, each message is sent in its own POST request.
//! - **Snapshots** are each sent in one POST request.
//!
//! [`Transport::serve`] is the server side of all three, and passes what it receives to the
//! member's [`Sink`]. [`codec`] implements the framing, without I/O.
//!
//! **Invariants:** sending never blocks, and every queue has a limit in [`config`]. Memory use
//! grows only with the bytes actually received, up to the size limit of a message. Messages may be
//! lost, or reordered between connections, which Raft tolerates.

#![forbid(unsafe_code)]

pub mod boxed;
mod cause;
mod closed;
pub mod codec;
pub mod config;
pub mod dial;
mod direct;
mod exchange;
mod handler;
pub mod headers;
mod inbound;
pub mod io;
mod last_errors;
mod link;
mod listener;
mod log_limiter;
mod outbox;
mod peer;
mod pipeline;
mod probe;
mod reader;
pub mod sink;
mod snapshot;
pub mod stats;
mod status;
mod stream;
mod transport;
pub mod url;
pub mod version;

pub use self::config::{Config, Timing};
pub use cause::Cause;
pub use closed::{Closure, explain_closed};
pub use dial::Dial;
pub use direct::direct;
pub use exchange::{ExchangeError, describe_http_error};
pub use handler::{Body, Served};
pub use link::BrokenLink;
pub use listener::serve_connection;
pub use sink::{JOIN_ADVICE, Sink, SnapshotReceiver, SnapshotWriter};
pub use snapshot::SnapshotBody;
pub use stats::Stats;
pub use transport::Transport;
pub use version::{Version, Versions};
