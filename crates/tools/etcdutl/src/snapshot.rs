//! Snapshots of a member: what is in one, and a data dir made from one.

mod hash;
pub(crate) use hash::verified;
mod restore;
mod status;
#[cfg(test)]
mod tests;

pub use restore::{Restore, check, restore};
pub(crate) use restore::{SCRATCH, restore_with_v2};
pub use status::{Status, status};
