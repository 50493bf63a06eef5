//! Granting, renewing and revoking leases.

use std::time::Duration;

use api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest};

use super::Target;
use crate::{client::Client, error::Error, lease::KeepAlive};

impl Client {
    /// Grants a lease with this time to live (TTL), rounded up to whole seconds. The lease is not
    /// renewed automatically; a [`Session`](crate::Session) does that.
    pub fn grant(&self, ttl: Duration) -> Grant {
        let seconds = ttl.as_secs().saturating_add((ttl.subsec_nanos() > 0).into());
        let request = LeaseGrantRequest { ttl: seconds.try_into().unwrap_or(i64::MAX), id: 0 };
        Grant { target: Target { client: self.clone(), timeout: None }, request }
    }

    /// Returns a handle to an existing lease, without checking that it exists.
    pub fn lease(&self, id: i64) -> Lease {
        Lease { client: self.clone(), id }
    }
}

/// A request for a new lease, from [`Client::grant`].
#[derive(Clone, Debug)]
#[must_use = "a request is not sent until it is awaited"]
pub struct Grant {
    target: Target,
    request: LeaseGrantRequest,
}

impl Grant {
    /// Uses this ID instead of letting the server choose one. The request fails if the ID is in
    /// use.
    pub fn id(mut self, id: i64) -> Grant {
        self.request.id = id;
        self
    }

    async fn send(self) -> Result<Lease, Error> {
        let id = self.target.client().lease_grant(self.request).await?.id;
        Ok(self.target.client.without_deadline().lease(id))
    }
}

awaitable!(Grant -> Lease);

impl From<Grant> for LeaseGrantRequest {
    fn from(grant: Grant) -> LeaseGrantRequest {
        grant.request
    }
}

/// A handle to a lease. Dropping the handle does not revoke the lease.
#[derive(Clone, Debug)]
pub struct Lease {
    client: Client,
    id: i64,
}

impl Lease {
    /// Returns the ID, which [`Put::lease`](super::Put::lease) takes.
    pub fn id(&self) -> i64 {
        self.id
    }

    /// Returns the remaining time in whole seconds, or `None` if the lease has expired or was
    /// revoked.
    pub async fn time_to_live(&self) -> Result<Option<Duration>, Error> {
        let request = LeaseTimeToLiveRequest { id: self.id, keys: false };
        let ttl = self.client.lease_time_to_live(request).await?.ttl;
        Ok(u64::try_from(ttl).ok().map(Duration::from_secs))
    }

    /// Renews the lease once, and returns its new TTL. Fails if the lease no longer exists.
    pub async fn renew(&self) -> Result<Duration, Error> {
        Ok(Duration::from_secs(self.client.keep_alive_once(self.id).await?.ttl.unsigned_abs()))
    }

    /// Renews the lease for as long as [`KeepAlive::next`] is awaited.
    pub fn keep_alive(&self) -> KeepAlive {
        self.client.keep_alive(self.id)
    }

    /// Revokes the lease, which deletes the keys that are attached to it.
    pub async fn revoke(&self) -> Result<(), Error> {
        self.client.lease_revoke(LeaseRevokeRequest { id: self.id }).await.map(drop)
    }
}
