//! The membership that comes with a snapshot from the leader.

use std::path::Path;

use api::{ids::ClusterId, raftpb::Snapshot};
use backend::{Backend, Op, engine::read_cluster_buckets};
use membership::Membership;

/// Returns the writes that make the members in the received database `db` those of `snapshot`. A leader
/// that runs etcd 3.5 or older sends its `members` bucket as it is, and that may be stale.
///
/// A file that cannot be read needs no corrections: its import fails and reports why.
pub fn member_corrections(db: &Path, snapshot: &Snapshot) -> Vec<Op> {
    let read = || {
        let buckets = read_cluster_buckets(db).ok()?;
        Membership::load(&*buckets.read().ok()?, ClusterId::default(), 0).ok()
    };
    read().map_or_else(Vec::new, |stored| stored.at_snapshot(snapshot).corrections(&stored))
}
