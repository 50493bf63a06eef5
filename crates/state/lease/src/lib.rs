//! Leases, which delete their keys when they expire.
//!
//! [`Lessor`] does no I/O. It receives grants, revocations and checkpoints as applied entries, and
//! returns each [`LeaseAction`] that the server must propose through Raft. Time is passed in as
//! monotonic milliseconds, and is never replicated.
//!
//! Invariants:
//! - Only the primary, which is the Raft leader, expires leases.
//! - A lease never expires earlier than its TTL after its last renewal.
//! - A key is attached to at most one lease. `mvcc` records that too, and `apply` updates both.
//!
//! Source: etcd's lease semantics (`docs/internals/spec/grpc.md`, section 6;
//! `docs/internals/spec/raft-server.md`, section 11).
#![forbid(unsafe_code)]

mod expiry;
mod invariants;
mod lessor;
mod tick;

pub use lessor::{Error, LeaseAction, Lessor, Options, RenewError, TimeToLive};
