//! The cluster's membership: voters, learners, removed members and the cluster version.
//!
//! This crate does no I/O. Changes arrive as applied Raft entries, and are stored by returning
//! [`backend::Op`]s. IDs and JSON encodings are etcd's (`docs/internals/spec/storage.md`, sections
//! 2 and 8).
//!
//! Invariants:
//! - A removed ID is never used again.
//! - No peer URL belongs to two members.
//! - The state in memory equals the backend's once all returned operations are committed.
#![forbid(unsafe_code)]

mod id;
mod json;
mod member;
mod membership;
pub mod urls;

pub use api::version::Version;
pub use id::{cluster_id, member_id};
pub use json::{
    change_context, conf_state, member_from_json, member_to_json, members_from_json,
    members_to_json,
};
pub use member::Member;
pub use membership::change::{Change, Invalid};
pub use membership::initial::{BootstrapError, InitialCluster};
pub use membership::load::LoadError;
pub use membership::v2store::V2Put;
pub use membership::{AttributesOutcome, Downgrade, Membership};
