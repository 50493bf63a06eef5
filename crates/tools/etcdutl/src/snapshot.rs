//! `etcdutl snapshot`: summarizes a snapshot, and restores a data directory from one.

mod create;
pub(crate) mod from_backend;
mod places;
mod restore;
mod scratch;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use create::{Creation, Restore, StartRevision, act_as_owner, check_start, cluster};
pub(crate) use restore::restore;
pub(crate) use status::status;
