//! Decides when clients see the behaviour of the etcd release that a cluster is migrating from
//! (`docs/start/migrate.md`). The cluster version is that release's until the migration is
//! finalized. Nothing that is stored depends on this.

use api::{etcdserverpb::RangeRequest, release::Capability};
use mvcc::RangeQuery;

use crate::Shared;

/// Returns whether the release of the cluster version has a capability.
pub fn has(shared: &Shared, capability: Capability) -> bool {
    shared.membership().release().has(capability)
}

/// Returns whether the results of keys-only reads have leases.
pub fn returns_leases(shared: &Shared) -> bool {
    has(shared, Capability::LeasesInKeysOnly)
}

/// Returns the query for a client's range.
pub fn query(shared: &Shared, request: &RangeRequest) -> RangeQuery {
    let with_leases = request.keys_only && returns_leases(shared);
    RangeQuery { with_leases, ..RangeQuery::from(request) }
}
