//! The watch hub, which delivers every change to the watchers of its key, in order and exactly
//! once.
//!
//! A watcher is a cursor into the history: the next revision that it has not received. Synced
//! watchers are at the hub's revision, and are served from the batches of the apply thread
//! (`hub/live.rs`). All others read history until they have caught up (`hub/catch_up.rs`). A
//! watcher with a slow client falls back to its cursor, so it buffers nothing and delays no other
//! watcher.
//!
//! The crate does no I/O and uses no other state crate. History and the queues to clients are
//! traits that its caller implements. The behaviour is that of etcd's Watch service
//! (`mvcc/watchable_store.go` and `v3rpc/watch.go`).
//!
//! Invariants:
//! - A watcher has received exactly the events that match its range and filters and have a revision
//!   in `[start, cursor)`.
//! - No revision is split over two deliveries.
//! - A delivery's header revision is at least that of its last event, and below that of the
//!   watcher's next event. A client can therefore resume after either.
//! - A progress notification never overtakes an event.
#![forbid(unsafe_code)]

mod chunk;
pub mod delivery;
mod group;
pub mod history;
pub mod hub;
mod interval_map;
pub mod large;
mod matches;
pub mod request;
pub mod response;
mod scheduler;
pub mod watcher;
