//! Renewals, many at a time: a stream of them, or a member that forwards those of its clients, gives
//! all that it has, and what has to be known about the leader is found out once for all.

use api::{
    error::Error,
    etcdserverpb::{InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest},
    ids::LeaseId,
};
use member_core::renewals::Proof;
use tokio::time::{Instant, sleep};

use super::{Leases, RETRY, Renewed, Unanswered, forward, not_primary};
use crate::common::Failure;

/// Leases that are renewed before other tasks have their turn at the thread.
const STEP: usize = 1024;

/// Renews leases, in this member's memory or the leader's. Returns what became of some of them, the
/// first ones, at least of one. `permit` is asked before each try.
pub async fn renew(
    ports: &Leases,
    ids: &[LeaseId],
    permit: impl Fn(LeaseId) -> Result<(), Failure>,
) -> Result<Vec<Renewed>, Failure> {
    if ports.status.leads() {
        if !ports.reader.ensure_leadership().await {
            return Err(not_primary());
        }
        // A grant may be committed and not applied yet, or a revocation.
        let caught_up = ports.status.catch_up().await;
        if ports.status.limits().slow_keep_alive {
            caught_up?;
        }
        match renew_here(ports, permitted(ids, &permit)?).await {
            Ok(renewed) => return Ok(renewed),
            Err(Unanswered::Failed(failure)) => return Err(failure),
            Err(Unanswered::NotPrimary | Unanswered::NotFound) => {}
        }
    }
    let deadline = Instant::now() + ports.status.limits().request_timeout;
    while Instant::now() < deadline {
        let leader = ports.status.wait_leader(deadline).await?;
        let permitted = permitted(ids, &permit)?;
        let renewed = if leader.id == ports.status.member() {
            let _too_much_to_do = ports.status.catch_up().await;
            renew_here(ports, permitted).await.ok()
        } else {
            forward::renew(ports, permitted).await
        };
        if let Some(renewed) = renewed {
            return Ok(renewed);
        }
        tokio::select! {
            () = sleep(RETRY) => {}
            () = ports.status.progress().wait_stopping() => return Err(Error::Stopped.into()),
        }
    }
    Err(Error::Timeout.into())
}

/// Renews leases if nothing has to be waited for: this member leads, has applied everything and needs no
/// quorum, and callers need not say who they are. Most renewals are such.
pub fn renew_at_once(ports: &Leases, ids: &[LeaseId]) -> Option<Vec<Renewed>> {
    let (progress, now_ms) = (ports.status.progress(), ports.status.clock().now_ms());
    let is_ready = ports.status.leads()
        && !ports.status.events().is_tick_late(now_ms)
        && progress.applied() >= progress.committed()
        && !ports.status.shared().auth().is_enabled();
    if !is_ready || ids.len() > STEP {
        return None;
    }
    let mut all = Vec::with_capacity(ids.len());
    let checkpointed = ports.renewals.renew(ports.status.shared(), ids, now_ms, &mut all).ok()?;
    let proof = ports.renewals.proof(&all, now_ms);
    (checkpointed.is_empty() && proof == Proof::Given).then(|| {
        count(ports, &all);
        all
    })
}

fn count(ports: &Leases, renewed: &[Renewed]) {
    let alive = renewed.iter().filter(|renewed| matches!(renewed, Renewed::Alive(_))).count();
    ports.observers.metrics().leases.renewed.inc_by(alive as u64);
}

/// Renews one lease in this member's memory, if it is the primary; returns its time to live.
pub async fn renew_one_here(ports: &Leases, id: LeaseId) -> Result<i64, Unanswered> {
    loop {
        match renew_here(ports, &[id]).await?[..] {
            [Renewed::Alive(ttl)] => return Ok(ttl),
            [Renewed::Gone] => return Err(Unanswered::NotFound),
            _ => {}
        }
        tokio::select! {
            () = sleep(RETRY) => {}
            () = ports.status.progress().wait_stopping() => return Err(Unanswered::NotPrimary),
        }
    }
}

/// Those of the first leases that may be renewed; the refusal if the very first may not.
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

/// Renews leases in this member's memory, if it is the primary and has applied what is committed. Returns
/// what became of each.
pub async fn renew_here(ports: &Leases, ids: &[LeaseId]) -> Result<Vec<Renewed>, Unanswered> {
    let (renewals, shared, clock) = (&ports.renewals, ports.status.shared(), &ports.status.clock());
    let mut all = Vec::with_capacity(ids.len());
    for step in ids.chunks(STEP) {
        if !all.is_empty() {
            tokio::task::yield_now().await;
        }
        let begun = all.len();
        let checkpointed = renewals.renew(shared, step, clock.now_ms(), &mut all)?;
        if !checkpointed.is_empty() {
            // Rare: it is not to make the futures of all renewals larger.
            Box::pin(clear_checkpoints(ports, &checkpointed)).await?;
            all.truncate(begun);
            renewals.renew(shared, step, clock.now_ms(), &mut all)?;
        }
    }
    let asked_ms = clock.now_ms();
    if renewals.proof(&all, asked_ms) == Proof::Quorum {
        if !ports.reader.is_confirmed_leader().await {
            return Err(Unanswered::NotPrimary);
        }
        renewals.confirm(shared, ids, (asked_ms, clock.now_ms()), &mut all);
    }
    count(ports, &all);
    Ok(all)
}

/// A recorded remaining time would count after a change of leader: takes it off the record first.
async fn clear_checkpoints(ports: &Leases, ids: &[LeaseId]) -> Result<(), Failure> {
    let cleared = ids.iter().map(|id| LeaseCheckpoint { id: id.0, remaining_ttl: 0 });
    let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints: cleared.collect() });
    ports.proposer.propose(InternalRaftRequest { lease_checkpoint, ..Default::default() }).await?;
    Ok(())
}
