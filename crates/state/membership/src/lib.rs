//! Who belongs to the cluster: members, learners, those removed for ever, and the cluster version.
//!
//! Pure data and rules. Changes come as applied raft entries; what must be stored leaves as
//! [`backend::Op`]s. Identifiers and JSON forms are etcd's (`docs/internals/spec/storage.md`, sections 2 and
//! 8).
//!
//! **Invariants**
//! - A removed id never belongs to a member again.
//! - No peer URL belongs to two members.
//! - What is in memory is what the backend holds once all ops so far are committed.

mod id;
mod json;
mod member;
mod membership;
pub mod urls;
mod version;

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
pub use version::Version;
