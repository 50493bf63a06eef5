//! Maintains the cluster version and the storage version, and handles downgrades
//! (`docs/internals/spec/raft-server.md`, section 10).
//!
//! The rules are in `member_runtime::peers::versions`. `monitor` queries the members and proposes
//! changes, and `export` exports the data directory for the older release.

pub(crate) mod export;
pub(crate) mod monitor;
