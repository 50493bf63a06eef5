//! The replicated state machine. It turns committed Raft entries into responses, watch events and
//! backend operations.
//!
//! The [`StateMachine`] is the only writer of the key space, the lessor, the alarms and the
//! membership. It runs on one thread, one entry at a time, and never writes to the disk: it returns
//! [`backend::Op`]s instead. An entry is first decoded into a [`Payload`]. `admit` then decides
//! whether the request may run, and the module for its kind runs it: `kv`, `txn`, `lease`, `alarm`,
//! `cluster`, `conf_change` or `auth`.
//!
//! **Invariants**
//! - The same entries produce the same operations on every member. Nothing that differs between
//!   members, such as the time, the backend size or a waiting client, decides what is written.
//! - An entry is atomic. Everything that can reject a request is checked before its first write.
//! - An entry at or below the applied index has no effect.
//!
//! The behaviour is that of etcd's apply chain (`docs/internals/spec/grpc.md`, sections 3.5, 4, 6
//! and 8, and `docs/internals/spec/raft-server.md`, section 5).
#![forbid(unsafe_code)]

mod alarm;
mod auth;
mod cluster;
mod compare;
pub mod compat;
mod conf_change;
mod deferred;
mod kv;
mod lease;
mod machine;
pub mod old_release;
mod outcome;
mod payload;
mod permit;
pub mod quota;
mod shared;
pub mod txn;
mod v2;
mod v2_request;
pub mod validate;

pub use alarm::Alarms;
pub use machine::{Config, Context, OpenError, StateMachine};
pub use outcome::{Applied, ApplyError, Effect, MemberChange, Response, Unfinished};
pub use payload::{Payload, PayloadError, RequestKind};
pub use permit::Permit;
pub use quota::Quota;
pub use shared::Shared;
pub use v2_request::V2Request;

#[cfg(test)]
mod harness;
