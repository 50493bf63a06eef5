//! Keep-alives ([`renew`]) and times to live (`docs/internals/spec/raft-server.md`, section 11): answered by
//! the leader from memory, asked of the leader by everybody else, over and over until the request's
//! time is up.
//!
//! The leader may be elected and not the primary yet, or be the primary and not lead any more: then
//! the answer is sought again, wherever the leader is by then.

mod forward;
mod queue;
mod renew;
pub mod waiting;

use std::{sync::Arc, time::Duration};

use api::{
    error::{Code, Error},
    etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse},
    ids::LeaseId,
};
use member_core::renewals::{NotPrimary, Renewals};
use tokio::time::{Instant, sleep};

pub use member_core::renewals::Renewed;
pub use queue::Queue;
pub use renew::{renew, renew_at_once, renew_here, renew_one_here};

use crate::{
    failure::Failure,
    leadership::time_left,
    observers::Observers,
    peer_client::{PeerClient, lease::LeaseError},
    proposal::Proposer,
    reader::Reader,
};

crate::ports! {
    /// The port that renews leases and tells their times.
    pub struct Leases {
        forwards: Arc<waiting::Waiting>,
        observers: Arc<Observers>,
        peers: Arc<PeerClient>,
        proposer: Arc<Proposer>,
        reader: Arc<Reader>,
        renewals: Arc<Renewals>,
        tasks: tokio::runtime::Handle,
    }
}

/// Pause between two tries to reach the leader.
const RETRY: Duration = Duration::from_millis(50);

/// Why this member did not renew leases, or does not know what one has left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// There is no such lease.
    NotFound,
    /// Another member must be asked.
    NotPrimary,
    /// It cannot be done now.
    Failed(Failure),
}

impl From<NotPrimary> for Unanswered {
    fn from(_: NotPrimary) -> Unanswered {
        Unanswered::NotPrimary
    }
}

impl From<Failure> for Unanswered {
    fn from(failure: Failure) -> Unanswered {
        Unanswered::Failed(failure)
    }
}

/// This member does not lead, or does not know that it does: the client has to ask again.
pub fn not_primary() -> Failure {
    Failure::new(Code::Unknown, "not a primary lessor".into())
}

/// Returns a lease's remaining time, without a header; -1 for an unknown lease.
pub async fn time_to_live(
    ports: &Leases,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Failure> {
    let unknown = LeaseTimeToLiveResponse { id: request.id, ttl: -1, ..Default::default() };
    if ports.leads() {
        ports.catch_up().await?;
        return match time_to_live_here(ports, request).await {
            Ok(found) => Ok(found),
            Err(Unanswered::NotFound) => Ok(unknown),
            // Another member leads by now. That the client can act upon.
            Err(Unanswered::NotPrimary) => Err(Error::LeaderChanged.into()),
            Err(Unanswered::Failed(failure)) => Err(failure),
        };
    }
    let deadline = Instant::now() + ports.limits().request_timeout;
    while Instant::now() < deadline {
        let leader = ports.wait_leader(deadline).await?;
        if leader.id == ports.member() {
            match time_to_live_here(ports, request).await {
                Ok(found) => return Ok(found),
                Err(Unanswered::NotFound) => return Ok(unknown),
                Err(Unanswered::NotPrimary | Unanswered::Failed(_)) => {}
            }
        } else {
            for url in &leader.peer_urls {
                match ports.peers().time_to_live(url, request, time_left(deadline)).await {
                    Ok(found) => return Ok(found),
                    Err(LeaseError::NotFound) => return Ok(unknown),
                    Err(LeaseError::Retry(error)) => {
                        tracing::debug!(%url, %error, "failed to get a lease's TTL from the leader");
                    }
                }
            }
        }
        sleep(RETRY).await;
    }
    Err(Error::Timeout.into())
}

/// Returns a lease's remaining time by this member's clock, if it is the primary. Reports a lease as
/// unknown only after a quorum has confirmed that this member leads.
pub async fn time_to_live_here(
    ports: &Leases,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Unanswered> {
    match time_left_of(ports, request) {
        Err(Unanswered::NotFound) if ports.reader().is_confirmed_leader().await => {
            time_left_of(ports, request)
        }
        Err(Unanswered::NotFound) => Err(Unanswered::NotPrimary),
        known => known,
    }
}

fn time_left_of(
    ports: &Leases,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Unanswered> {
    let id = LeaseId(request.id);
    let now = ports.clock().now_ms();
    let lessor = ports.shared().lessor().lock();
    let found = lessor.time_to_live(id, now).ok_or(Unanswered::NotFound)?;
    let ttl = found.remaining_ttl.ok_or(Unanswered::NotPrimary)?;
    let keys = if request.keys { lessor.keys(id).unwrap_or_default() } else { Vec::new() };
    let granted_ttl = found.granted_ttl;
    Ok(LeaseTimeToLiveResponse { header: None, id: request.id, ttl, granted_ttl, keys })
}
