//! The version that the cluster agrees on, the version of the storage schema that follows it, and
//! downgrades (`docs/internals/spec/raft-server.md`, section 10).
//!
//! `member_runtime::peers::versions` is pure: what the versions of all members mean for the cluster. `monitor` asks the other
//! members and proposes what was decided; `downgrade` answers the RPC; `storage` keeps the schema's
//! version in the store; `departure` leaves a data dir for the older release.

pub(crate) mod departure;
pub(crate) mod downgrade;
pub(crate) mod monitor;
pub(crate) mod storage;
