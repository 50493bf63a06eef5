//! Renews leases in batches. A keep-alive stream or a forwarding member passes all of its renewals
//! at once, so that leadership is confirmed only once for all of them.

use std::time::Duration;

use api::{
    error::Error,
    etcdserverpb::{InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest},
    ids::LeaseId,
};
use member_core::renewals::{Confirmation, Renewed};
use tokio::time::{Instant, sleep};

use super::{failure::LeaseFailure, forward};
use crate::{common::RpcError, handle::Handle};

/// The pause between two attempts to reach the leader.
pub(super) const RETRY: Duration = Duration::from_millis(50);
/// The number of leases that are renewed before the task yields.
const STEP: usize = 1024;

/// Renews leases locally or at the leader. Returns the results for a non-empty prefix of `ids`.
/// `permit` is checked before each attempt.
pub async fn renew(
    handle: &Handle,
    ids: &[LeaseId],
    permit: impl Fn(LeaseId) -> Result<(), RpcError>,
) -> Result<Vec<Renewed>, RpcError> {
    let deadline = Instant::now() + handle.limits().request_timeout;

    if handle.status.leads() && handle.reader.ensure_leadership().await {
        // A grant or a revocation may be committed but not applied yet.
        let caught_up = handle.status.catch_up().await;
        if handle.limits().slow_keep_alive {
            caught_up?;
        }
        match renew_here(handle, permitted(ids, &permit)?).await {
            Ok(renewed) => return Ok(renewed),
            Err(LeaseFailure::Failed(failure)) => return Err(failure),
            Err(LeaseFailure::NotPrimary | LeaseFailure::NotFound) => {}
        }
    }

    while Instant::now() < deadline {
        let leader = handle.status.wait_leader(deadline).await?;
        let permitted = permitted(ids, &permit)?;
        let renewed = if leader.id == handle.member() {
            let _still_behind = handle.status.catch_up().await;
            renew_here(handle, permitted).await.ok()
        } else {
            forward::renew(handle, permitted).await
        };

        if let Some(renewed) = renewed {
            return Ok(renewed);
        }
        if !handle.progress().runs_after(sleep(RETRY)).await {
            return Err(Error::Stopped.into());
        }
    }
    Err(Error::Timeout.into())
}

/// The fast path, which most renewals take. It applies if this member leads, has applied all
/// committed entries, needs no confirmation from a quorum, and authentication is disabled.
pub fn renew_at_once(handle: &Handle, ids: &[LeaseId]) -> Option<Vec<Renewed>> {
    let progress = &handle.progress();
    let now_ms = handle.status.clock.now_ms();
    let is_ready = handle.status.leads()
        && !handle.status.events.is_tick_late(now_ms)
        && progress.applied() >= progress.committed()
        && !handle.shared().auth().is_enabled();
    if !is_ready || ids.len() > STEP {
        return None;
    }
    let mut all = Vec::with_capacity(ids.len());
    let checkpointed = handle.renewals.renew(handle.shared(), ids, now_ms, &mut all).ok()?;
    (checkpointed.is_empty() && is_trusted(handle, &all, now_ms)).then(|| {
        complete(handle, &all, now_ms);
        all
    })
}

fn is_trusted(handle: &Handle, renewed: &[Renewed], now_ms: u64) -> bool {
    handle.renewals.confirmation(renewed, now_ms) == Confirmation::NotNeeded
}

/// Counts renewals whose results are final, and prepares for the next ones.
fn complete(handle: &Handle, renewed: &[Renewed], now_ms: u64) {
    let alive = renewed.iter().filter(|renewed| matches!(renewed, Renewed::Alive(_))).count();
    handle.observers().metrics.leases.renewed.inc_by(alive as u64);
    if handle.renewals.keep_trust(now_ms) {
        handle.tasks().spawn(executor::guard_task(extend_trust(handle.clone())));
    }
}

/// Confirms the leadership before each trust ends, for as long as renewals are expected.
async fn extend_trust(handle: Handle) {
    let clock = &handle.status.clock;
    while let Some(due_ms) = handle.renewals.next_round_ms(clock.now_ms()) {
        let pause = Duration::from_millis(due_ms.saturating_sub(clock.now_ms()));
        let runs = handle.progress().runs_after(sleep(pause)).await;
        let asked_ms = clock.now_ms();
        if !(runs && handle.status.leads() && handle.reader.is_confirmed_leader().await) {
            return handle.renewals.stop_extending();
        }
        handle.renewals.trust(asked_ms);
    }
}

/// Renews one lease locally, if this member is the primary lessor, and returns its TTL.
pub async fn renew_one_here(handle: &Handle, id: LeaseId) -> Result<i64, LeaseFailure> {
    loop {
        match renew_here(handle, &[id]).await?[..] {
            [Renewed::Alive(ttl)] => return Ok(ttl),
            [Renewed::Gone] => return Err(LeaseFailure::NotFound),
            _ => {}
        }
        if !handle.progress().runs_after(sleep(RETRY)).await {
            return Err(LeaseFailure::NotPrimary);
        }
    }
}

/// Returns the longest prefix of `ids` that may be renewed, or the error if the first lease may
/// not.
fn permitted(
    ids: &[LeaseId],
    permit: impl Fn(LeaseId) -> Result<(), RpcError>,
) -> Result<&[LeaseId], RpcError> {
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
pub async fn renew_here(handle: &Handle, ids: &[LeaseId]) -> Result<Vec<Renewed>, LeaseFailure> {
    let renewals = &handle.renewals;
    let shared = &handle.shared();
    let clock = &handle.status.clock;

    let mut all = Vec::with_capacity(ids.len());
    for step in ids.chunks(STEP) {
        if !all.is_empty() {
            tokio::task::yield_now().await;
        }

        let begun = all.len();
        let checkpointed = renewals.renew(shared, step, clock.now_ms(), &mut all)?;
        if !checkpointed.is_empty() {
            // This path is rare, so it is boxed to keep the future of every renewal small.
            Box::pin(clear_checkpoints(handle, &checkpointed)).await?;
            all.truncate(begun);
            renewals.renew(shared, step, clock.now_ms(), &mut all)?;
        }
    }

    let asked_ms = clock.now_ms();
    if !is_trusted(handle, &all, asked_ms) {
        if !handle.reader.is_confirmed_leader().await {
            return Err(LeaseFailure::NotPrimary);
        }
        renewals.confirm(shared, ids, (asked_ms, clock.now_ms()), &mut all);
    }

    complete(handle, &all, asked_ms);
    Ok(all)
}

/// Clears the checkpoints of leases before their renewal. A new leader would otherwise restore the
/// shorter remaining time.
async fn clear_checkpoints(handle: &Handle, ids: &[LeaseId]) -> Result<(), RpcError> {
    let cleared = ids.iter().map(|id| LeaseCheckpoint { id: id.0, remaining_ttl: 0 });
    let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints: cleared.collect() });
    handle.proposer.propose(InternalRaftRequest { lease_checkpoint, ..Default::default() }).await?;
    Ok(())
}
