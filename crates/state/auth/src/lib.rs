//! Users, roles and permissions as a deterministic state machine, and the tokens of logged-in
//! users.
//!
//! Only committed entries change the [`AuthStore`], which stores its changes by returning
//! [`backend::Op`]s. Other threads use it to check permissions. [`SimpleTokens`] maps tokens to
//! users until they expire.
//!
//! Invariants:
//! - Every change to users or roles, and disabling authentication, increments the auth revision.
//!   Enabling authentication does not.
//! - A rejected change has no effect, not even on the revision.
//! - A user's merged permissions are recomputed by every change that affects them.
//! - Passwords are stored and compared only as bcrypt hashes.
//!
//! Source: etcd's auth store (`docs/internals/spec/grpc.md`, section 9;
//! `docs/internals/spec/storage.md`, section 2).
#![forbid(unsafe_code)]

mod change;
mod check;
mod error;
mod intervals;
mod merged;
mod order;
pub mod password;
mod store;
mod tokens;

pub use check::Identity;
pub use error::Error;
pub use store::{AuthStore, User};
pub use tokens::SimpleTokens;

/// The user that must exist before authentication can be enabled.
pub const ROOT_USER: &str = "root";
/// The role that has all permissions.
pub const ROOT_ROLE: &str = "root";
