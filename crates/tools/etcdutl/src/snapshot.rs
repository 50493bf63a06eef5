//! Snapshots of a member: what is in one, and a data dir made from one.

mod from_backend;
mod hash;
pub(crate) use hash::verified;
mod restore;
mod scratch;
mod status;
#[cfg(test)]
mod tests;

pub use restore::{Restore, check, restore};
pub(crate) use restore::{act_as_owner, restore_with_v2};
pub(crate) use scratch::Scratch;
pub use status::{Status, status};
