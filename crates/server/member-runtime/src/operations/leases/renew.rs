//! Renews leases in batches. A keep-alive stream or a forwarding member passes all of its renewals
//! at once, so that leadership is confirmed only once for all of them.

use api::{
    error::Error,
    etcdserverpb::{InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest},
    ids::LeaseId,
};
use member_core::renewals::Confirmation;
use tokio::time::{Instant, sleep};

use super::{LeaseFailure, Leases, RETRY, Renewed, forward, not_primary};
use crate::common::Failure;

/// The number of leases that are renewed before the task yields.
const STEP: usize = 1024;

/// Renews leases locally or at the leader. Returns the results for a non-empty prefix of `ids`.
/// `permit` is checked before each attempt.
pub async fn renew(
    ports: &Leases,
    ids: &[LeaseId],
    permit: impl Fn(LeaseId) -> Result<(), Failure>,
) -> Result<Vec<Renewed>, Failure> {
    if ports.status.leads() {
        if !ports.reader.ensure_leadership().await {
            return Err(not_primary());
        }
        // A grant or a revocation may be committed but not applied yet.
        let caught_up = ports.status.catch_up().await;
        if ports.status.limits.slow_keep_alive {
            caught_up?;
        }
        match renew_here(ports, permitted(ids, &permit)?).await {
            Ok(renewed) => return Ok(renewed),
            Err(LeaseFailure::Failed(failure)) => return Err(failure),
            Err(LeaseFailure::NotPrimary | LeaseFailure::NotFound) => {}
        }
    }
    let deadline = Instant::now() + ports.status.limits.request_timeout;
    while Instant::now() < deadline {
        let leader = ports.status.wait_leader(deadline).await?;
        let permitted = permitted(ids, &permit)?;
        let renewed = if leader.id == ports.status.member {
            let _still_behind = ports.status.catch_up().await;
            renew_here(ports, permitted).await.ok()
        } else {
            forward::renew(ports, permitted).await
        };
        if let Some(renewed) = renewed {
            return Ok(renewed);
        }
        tokio::select! {
            () = sleep(RETRY) => {}
            () = ports.status.progress.wait_stopping() => return Err(Error::Stopped.into()),
        }
    }
    Err(Error::Timeout.into())
}

/// The fast path, which most renewals take. It applies if this member leads, has applied all
/// committed entries, needs no confirmation from a quorum, and authentication is disabled.
pub fn renew_at_once(ports: &Leases, ids: &[LeaseId]) -> Option<Vec<Renewed>> {
    let (progress, now_ms) = (&ports.status.progress, ports.status.clock.now_ms());
    let is_ready = ports.status.leads()
        && !ports.status.events.is_tick_late(now_ms)
        && progress.applied() >= progress.committed()
        && !ports.status.shared.auth().is_enabled();
    if !is_ready || ids.len() > STEP {
        return None;
    }
    let mut all = Vec::with_capacity(ids.len());
    let checkpointed = ports.renewals.renew(&ports.status.shared, ids, now_ms, &mut all).ok()?;
    let confirmation = ports.renewals.confirmation(&all, now_ms);
    (checkpointed.is_empty() && confirmation == Confirmation::NotNeeded).then(|| {
        count(ports, &all);
        all
    })
}

fn count(ports: &Leases, renewed: &[Renewed]) {
    let alive = renewed.iter().filter(|renewed| matches!(renewed, Renewed::Alive(_))).count();
    ports.observers.metrics.leases.renewed.inc_by(alive as u64);
}

/// Renews one lease locally, if this member is the primary lessor, and returns its TTL.
pub async fn renew_one_here(ports: &Leases, id: LeaseId) -> Result<i64, LeaseFailure> {
    loop {
        match renew_here(ports, &[id]).await?[..] {
            [Renewed::Alive(ttl)] => return Ok(ttl),
            [Renewed::Gone] => return Err(LeaseFailure::NotFound),
            _ => {}
        }
        tokio::select! {
            () = sleep(RETRY) => {}
            () = ports.status.progress.wait_stopping() => return Err(LeaseFailure::NotPrimary),
        }
    }
}

/// Returns the longest prefix of `ids` that may be renewed, or the error if the first lease may
/// not.
fn permitted(
    ids: &[LeaseId],
    permit: impl Fn(LeaseId) -> Result<(), Failure>,
) -> Result<&[LeaseId], Failure> {
    for (at, id) in ids.iter().enumerate() {
        match permit(*id) {
            Ok(()) => {}
            Err(refusal) if at == 0 => return Err(refusal),
            Err(_) => return Ok(&ids[..at]),
        }
    }
    Ok(ids)
}

/// Renews leases locally and returns the result for each. Fails unless this member is the primary
/// lessor. The caller must have waited until the committed entries are applied.
pub async fn renew_here(ports: &Leases, ids: &[LeaseId]) -> Result<Vec<Renewed>, LeaseFailure> {
    let (renewals, shared, clock) = (&ports.renewals, &ports.status.shared, &ports.status.clock);
    let mut all = Vec::with_capacity(ids.len());
    for step in ids.chunks(STEP) {
        if !all.is_empty() {
            tokio::task::yield_now().await;
        }
        let begun = all.len();
        let checkpointed = renewals.renew(shared, step, clock.now_ms(), &mut all)?;
        if !checkpointed.is_empty() {
            // This path is rare, so it is boxed to keep the future of every renewal small.
            Box::pin(clear_checkpoints(ports, &checkpointed)).await?;
            all.truncate(begun);
            renewals.renew(shared, step, clock.now_ms(), &mut all)?;
        }
    }
    let asked_ms = clock.now_ms();
    if renewals.confirmation(&all, asked_ms) == Confirmation::Quorum {
        if !ports.reader.is_confirmed_leader().await {
            return Err(LeaseFailure::NotPrimary);
        }
        renewals.confirm(shared, ids, (asked_ms, clock.now_ms()), &mut all);
    }
    count(ports, &all);
    Ok(all)
}

/// Clears the checkpoints of leases before their renewal. A new leader would otherwise restore the
/// shorter remaining time.
async fn clear_checkpoints(ports: &Leases, ids: &[LeaseId]) -> Result<(), Failure> {
    let cleared = ids.iter().map(|id| LeaseCheckpoint { id: id.0, remaining_ttl: 0 });
    let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints: cleared.collect() });
    ports.proposer.propose(InternalRaftRequest { lease_checkpoint, ..Default::default() }).await?;
    Ok(())
}
