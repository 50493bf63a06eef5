//! A lease that is kept alive in the background. Locks and elections are built on it.

use std::time::Duration;

use api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use tokio::{sync::watch, task::AbortHandle};

use crate::{client::Client, error::Error};

/// The TTL in seconds that etcd's Go client gives a session by default.
pub const DEFAULT_TTL: i64 = 60;

/// A lease that a background task renews. Dropping the session stops the renewals, so the lease
/// expires after its TTL. [`Session::close`] revokes it at once.
pub struct Session {
    client: Client,
    lease: i64,
    ttl: i64,
    alive: watch::Receiver<()>,
    task: AbortHandle,
}

impl Session {
    /// Grants a lease of `ttl` seconds and keeps it alive.
    pub async fn new(client: &Client, ttl: i64) -> Result<Session, Error> {
        let grant = LeaseGrantRequest { ttl, id: 0 };
        let lease = client.lease_grant(grant).await?.id;
        let mut keep_alive = client.keep_alive(lease);
        let (ending, alive) = watch::channel(());
        let task = tokio::spawn(async move {
            while keep_alive.next().await.is_some() {}
            drop(ending);
        });
        let client = client.without_deadline();
        Ok(Session { client, lease, ttl, alive, task: task.abort_handle() })
    }

    /// Returns the session's client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the ID of the session's lease.
    pub fn lease(&self) -> i64 {
        self.lease
    }

    /// Waits until the lease has expired or was revoked. Its locks and leaderships are then lost.
    pub async fn done(&self) {
        let mut alive = self.alive.clone();
        while alive.changed().await.is_ok() {}
    }

    /// Revokes the lease, which releases its locks and deletes its keys.
    pub async fn close(self) -> Result<(), Error> {
        self.task.abort();
        // After the TTL the lease is gone anyway.
        let limit = Duration::from_secs(self.ttl.unsigned_abs());
        let client = self.client.with_timeout(limit);
        client.lease_revoke(LeaseRevokeRequest { id: self.lease }).await?;
        Ok(())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.task.abort();
    }
}
