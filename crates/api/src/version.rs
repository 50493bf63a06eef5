//! The versions that oxetcd reports, which are those of the etcd release that it is compatible
//! with.

/// The server version, as in `Status` and `/version`.
pub const SERVER: &str = "3.7.1";
/// The cluster version of a cluster that has only oxetcd members.
pub const CLUSTER: &str = "3.7.0";
/// The version of the storage schema.
pub const STORAGE: &str = "3.7.0";
/// The newest cluster version that a member can join, and the newest etcd backend that it can read.
/// It implements what etcd 3.8 requires of the members of such a cluster.
pub const NEWEST_CLUSTER: &str = "3.8.0";
/// The oldest cluster version that a member is compatible with.
pub const MIN_CLUSTER: &str = "3.0.0";
