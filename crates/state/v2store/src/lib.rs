//! The store of etcd's v2 API: a tree of directories and files with its own index, TTLs, a history
//! of the last 1,000 events, and watchers.
//!
//! All changes come through Raft and are applied in order, so members agree on every index. Time is
//! passed in as nanoseconds since 1970. An expired node remains until [`Store::expire`] is called
//! with a time that the leader has proposed.
//!
//! Invariants:
//! - [`Store::index`] increases by one with every event, so the history has no gaps.
//! - The `membership` crate owns the nodes under `/0`. Here their changes only advance the index
//!   and enter the history ([`Store::outside`]).
//! - [`Store::take_ops`] returns the rows that changed since its last call, each at most once. They
//!   are committed together with the index of their Raft entry. Changing one node rewrites no
//!   other.
//! - No function recurses along a path, because a path can be as long as a Raft entry.
//!
//! Source: the v2 keys API of etcd 3.4 (`docs/internals/spec/http.md`, section 5).
#![forbid(unsafe_code)]

mod error;
mod event;
mod history;
mod hub;
mod path;
mod stats;
mod store;
pub mod text;
mod tree;

pub use error::{Code, Error};
pub use event::{Action, Event, NodeView};
pub use history::HISTORY_MAX;
pub use hub::{Sink, WatcherId};
pub use path::{clean, join};
pub use stats::{Counts, Stats};
pub use store::rows::LoadError;
pub use store::save::RecoverError;
pub use store::{Compare, Store, Ttl};
