//! Keeps connections for the next request to the same server.

use std::{sync::Arc, time::Duration};

use http::{Request, Response};
use hyper::body::Incoming;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::base::{body::Body, connection::Sender};

/// Idle connections kept per server. Further ones are closed after their request. A follower
/// uses this many at once to renew leases at a leader that runs etcd.
const IDLE_MAX: usize = 128;
/// The time after which an idle connection is not reused. Servers and gateways drop connections
/// silently, and a request on such a connection would wait for its whole timeout.
const IDLE_FOR: Duration = Duration::from_secs(15);

struct Idle<S> {
    server: S,
    sender: Sender,
    since: Instant,
}

/// Idle connections to servers, which are identified by values of `S`.
pub struct Pool<S> {
    idle: Arc<Mutex<Vec<Idle<S>>>>,
}

/// A connection with a response in progress. Dropping it closes the connection after that response.
pub struct Busy<S> {
    server: S,
    sender: Sender,
    idle: Arc<Mutex<Vec<Idle<S>>>>,
}

impl<S: PartialEq> Busy<S> {
    /// Returns the connection to its pool. The response must have been read to its end.
    pub fn release(self) {
        let mut idle = self.idle.lock();
        if idle.iter().filter(|idle| idle.server == self.server).count() < IDLE_MAX {
            idle.push(Idle { server: self.server, sender: self.sender, since: Instant::now() });
        }
    }
}

impl<S> Default for Pool<S> {
    fn default() -> Self {
        Pool { idle: Arc::default() }
    }
}

impl<S: Clone + PartialEq> Pool<S> {
    /// Sends a request over an idle connection, or otherwise over a new one from `open`. A request
    /// that may have reached the server is never sent twice.
    pub async fn send<E: From<hyper::Error>>(
        &self,
        server: &S,
        mut request: Request<Body>,
        open: impl Future<Output = Result<Sender, E>>,
    ) -> Result<(Response<Incoming>, Busy<S>), E> {
        let busy = |sender| Busy { server: server.clone(), sender, idle: self.idle.clone() };
        while let Some(mut sender) = self.take(server) {
            if sender.ready().await.is_err() {
                continue;
            }
            match sender.try_send_request(request).await {
                Ok(response) => return Ok((response, busy(sender))),
                Err(mut error) => request = error.take_message().ok_or(error.into_error())?,
            }
        }
        let mut sender = open.await?;
        Ok((sender.send_request(request).await?, busy(sender)))
    }

    /// Lists the servers of the idle connections that are still open.
    pub fn servers(&self) -> Vec<S> {
        self.usable().iter().map(|idle| idle.server.clone()).collect()
    }

    /// Drops idle connections that are closed or too old, and returns the others.
    fn usable(&self) -> MutexGuard<'_, Vec<Idle<S>>> {
        let mut idle = self.idle.lock();
        idle.retain(|idle| idle.since.elapsed() < IDLE_FOR && !idle.sender.is_closed());
        idle
    }

    fn take(&self, server: &S) -> Option<Sender> {
        let mut idle = self.usable();
        let newest = idle.iter().rposition(|idle| idle.server == *server)?;
        Some(idle.remove(newest).sender)
    }
}
