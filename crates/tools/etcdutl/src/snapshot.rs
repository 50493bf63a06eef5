//! Snapshots of a member: what is in one, and a data dir made from one.

mod create;
mod from_backend;
mod hash;
pub(crate) use hash::verified;
mod places;
mod restore;
mod scratch;
mod status;
#[cfg(test)]
mod tests;

pub use create::Restore;
pub(crate) use create::{Creation, act_as_owner, cluster};
pub use restore::restore;
pub use status::{Status, status};
