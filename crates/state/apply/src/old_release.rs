//! Decides when clients see the behaviour of the etcd release that a cluster is migrating from
//! (`docs/start/migrate.md`). The cluster version is that release's until the migration is
//! finalized. Nothing that is stored depends on this.

use api::etcdserverpb::RangeRequest;
use mvcc::RangeQuery;

use crate::Shared;

/// A release of etcd 3 that has changed something for clients, with its minor version.
#[derive(Clone, Copy)]
pub enum Release {
    V3_6 = 6,
    V3_7 = 7,
}

/// Returns whether the cluster version is that of a release before `release`. A new cluster has
/// version 3.0 until all its members have responded, which is not that of any release.
pub fn is_before(shared: &Shared, release: Release) -> bool {
    let version = shared.membership().cluster_version();
    version.is_some_and(|it| it.major == 3 && it.minor != 0 && it.minor < release as u64)
}

/// Returns whether the results of keys-only reads have leases.
pub fn returns_leases(shared: &Shared) -> bool {
    is_before(shared, Release::V3_7)
}

/// Returns the query for a client's range.
pub fn query(shared: &Shared, request: &RangeRequest) -> RangeQuery {
    let with_leases = request.keys_only && returns_leases(shared);
    RangeQuery { with_leases, ..RangeQuery::from(request) }
}
