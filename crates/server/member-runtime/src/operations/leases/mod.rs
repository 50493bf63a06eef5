//! Lease keep-alives ([`renew`]) and time-to-live requests (`docs/internals/spec/raft-server.md`,
//! section 11). The leader serves them from memory. Other members forward them to the leader, and
//! retry until the request times out.
//!
//! A leader may not be the primary lessor yet, and a primary lessor may have lost its leadership.
//! In both cases the request is retried at the current leader.

mod failure;
mod forward;
mod queue;
mod renew;

use api::{
    error::Error,
    etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse},
    ids::LeaseId,
};
use tokio::time::{Instant, sleep};

use self::renew::RETRY;
use crate::{
    common::RpcError, handle::Handle, peers::client::lease::LeaseError,
    status::leadership::time_left,
};

pub use failure::{LeaseFailure, not_primary};
pub use member_core::renewals::Renewed;
pub use queue::Queue;
pub use renew::{renew, renew_at_once, renew_here, renew_one_here};

/// Returns a lease's remaining time, without a header; -1 for an unknown lease.
pub async fn time_to_live(
    handle: &Handle,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, RpcError> {
    let unknown = LeaseTimeToLiveResponse { id: request.id, ttl: -1, ..Default::default() };
    let deadline = Instant::now() + handle.limits().request_timeout;

    while Instant::now() < deadline {
        let leader = handle.status.wait_leader(deadline).await?;
        if leader.id == handle.member() {
            handle.status.catch_up().await?;
            match time_to_live_here(handle, request).await {
                Ok(found) => return Ok(found),
                Err(LeaseFailure::NotFound) => return Ok(unknown),
                Err(LeaseFailure::NotPrimary | LeaseFailure::Failed(_)) => {}
            }
        } else {
            for url in &leader.peer_urls {
                let response = tokio::select! {
                    response = handle.peers.time_to_live(url, request, time_left(deadline)) => response,
                    () = handle.progress().wait_leader(|current| current != leader.id) => break,
                };
                match response {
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

/// Returns a lease's remaining time by this member's clock, if it is the primary. Reports a lease
/// as unknown only after a quorum has confirmed that this member leads.
pub async fn time_to_live_here(
    handle: &Handle,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, LeaseFailure> {
    match time_left_of(handle, request) {
        Err(LeaseFailure::NotFound) if handle.reader.is_confirmed_leader().await => {
            time_left_of(handle, request)
        }
        Err(LeaseFailure::NotFound) => Err(LeaseFailure::NotPrimary),
        known => known,
    }
}

fn time_left_of(
    handle: &Handle,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, LeaseFailure> {
    let id = LeaseId(request.id);
    let lessor = handle.shared().lessor.lock();
    // With a time from before the latest renewal, the lease could seem to exceed its TTL.
    let now = handle.status.clock.now_ms();
    let found = lessor.time_to_live(id, now).ok_or(LeaseFailure::NotFound)?;
    let ttl = found.remaining_ttl.ok_or(LeaseFailure::NotPrimary)?;
    let keys = if request.keys { lessor.keys(id).unwrap_or_default() } else { Vec::new() };
    let granted_ttl = found.granted_ttl;
    Ok(LeaseTimeToLiveResponse { header: None, id: request.id, ttl, granted_ttl, keys })
}
