//! Leases, and the time for which each is guaranteed to live.
//!
//! The model does not expire leases. A revocation is a request like any other, and the TTL and
//! [`Leases::since_ms`] show whether the cluster was allowed to make it.

use std::collections::BTreeMap;

use api::error::Error;

/// The largest TTL that may be requested, in seconds.
const TTL_MAX: i64 = 9_000_000_000;

#[derive(Clone, Debug)]
pub struct Leases {
    /// The smallest TTL that is granted, in seconds.
    ttl_min: i64,
    alive: BTreeMap<i64, Lease>,
}

#[derive(Clone, Debug)]
struct Lease {
    ttl: i64,
    /// When it was granted or last renewed.
    since_ms: u64,
}

impl Default for Leases {
    fn default() -> Leases {
        // One and a half election timeouts of etcd's defaults, in whole seconds.
        Leases { ttl_min: 2, alive: BTreeMap::new() }
    }
}

impl Leases {
    pub fn exists(&self, id: i64) -> bool {
        self.alive.contains_key(&id)
    }

    pub fn ids(&self) -> Vec<i64> {
        self.alive.keys().copied().collect()
    }

    pub fn ttl(&self, id: i64) -> Option<i64> {
        self.alive.get(&id).map(|lease| lease.ttl)
    }

    /// When a lease was granted or last renewed.
    pub fn since_ms(&self, id: i64) -> Option<u64> {
        self.alive.get(&id).map(|lease| lease.since_ms)
    }

    /// Records a renewal, and returns whether the lease exists.
    pub fn renewed(&mut self, id: i64, now_ms: u64) -> bool {
        let lease = self.alive.get_mut(&id);
        lease.map(|lease| lease.since_ms = lease.since_ms.max(now_ms)).is_some()
    }

    pub(crate) fn grant(&mut self, id: i64, ttl: i64, now_ms: u64) -> Result<i64, Error> {
        if ttl > TTL_MAX {
            return Err(Error::LeaseTtlTooLarge);
        }
        if self.exists(id) {
            return Err(Error::LeaseExist);
        }
        let ttl = ttl.max(self.ttl_min);
        self.alive.insert(id, Lease { ttl, since_ms: now_ms });
        Ok(ttl)
    }

    pub(crate) fn revoke(&mut self, id: i64) -> Result<(), Error> {
        self.alive.remove(&id).map(|_| ()).ok_or(Error::LeaseNotFound)
    }
}
