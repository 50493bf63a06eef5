//! Renewals on their way to the leader from a member that does not lead: all that wait go together.
//!
//! A leader that runs etcd takes one at a time; then some go beside each other.

use api::ids::{LeaseId, MemberId};
use executor::JobBatch;
use futures_util::{StreamExt as _, stream};
use member_core::renewals::Renewed;
use membership::Member;
use tokio::time::Instant;

use super::Leases;
use crate::{
    peers::client::lease::{LeaseError, RENEWALS_MAX},
    status::leadership::time_left,
};

/// Renewals that go beside each other to a leader that takes one at a time.
const SINGLE_AT_ONCE: usize = 16;
/// Tries that fit into the time of a request.
const TRIES: u32 = 3;

/// Has the leader renew leases. Returns what became of the first ones, as many as go together; `None` when it
/// must be tried again, perhaps elsewhere.
pub(super) async fn renew(ports: &Leases, ids: &[LeaseId]) -> Option<Vec<Renewed>> {
    let ids = ids[..ids.len().min(RENEWALS_MAX)].to_vec();
    let (answered, must_send) = ports.forwards.add(ids);
    if must_send {
        ports.tasks.spawn(run(ports.clone()));
    }
    answered.await.ok().flatten()
}

/// Sends what waits until nothing does.
async fn run(ports: Leases) {
    loop {
        let parts = ports.forwards.take();
        if parts.is_empty() {
            return;
        }
        let all: Vec<LeaseId> = parts.iter().flat_map(|part| &part.ids).copied().collect();
        let renewed = ask(&ports, &all).await.filter(|renewed| renewed.len() == all.len());
        let mut rest = renewed.as_deref();
        let mut batch = JobBatch::default();
        for part in parts {
            let own = rest.map(|renewed| {
                let (own, others) = renewed.split_at(part.ids.len());
                rest = Some(others);
                own.to_vec()
            });
            batch.add(part.home, (part.answer, own));
        }
        batch.deliver(|(answer, own)| {
            let _gone = answer.send(own);
        });
    }
}

/// Asks the present leader, for as long as it is that.
async fn ask(ports: &Leases, ids: &[LeaseId]) -> Option<Vec<Renewed>> {
    let mut leaders = ports.status.progress().watch_leader();
    let leader = MemberId(*leaders.borrow_and_update());
    let leader = ports.status.shared().membership().member(leader).cloned()?;
    if leader.id == ports.status.member() {
        return None;
    }
    tokio::select! {
        renewed = ask_member(ports, &leader, ids) => renewed,
        _another = leaders.changed() => None,
        () = ports.status.progress().wait_stopping() => None,
    }
}

async fn ask_member(ports: &Leases, leader: &Member, ids: &[LeaseId]) -> Option<Vec<Renewed>> {
    let limit = ports.status.limits().request_timeout / TRIES;
    let deadline = Instant::now() + limit;
    let (forwards, term) = (&ports.forwards, ports.status.progress().term());
    for url in &leader.peer_urls {
        if ids.len() > 1 && !forwards.is_single(leader.id, term) {
            match ports.peers.renew_all(url, ids, limit).await {
                Ok(Some(renewed)) => return Some(renewed),
                Ok(None) => forwards.set_single(leader.id, term),
                Err(error) => {
                    tracing::debug!(%url, %error, "failed to renew leases at the leader");
                    continue;
                }
            }
        }
        let each = stream::iter(ids.to_vec()).map(|id| async move {
            match ports.peers.renew(url, id.0, time_left(deadline)).await {
                Ok(ttl) => Some(Renewed::Alive(ttl)),
                Err(LeaseError::NotFound) => Some(Renewed::Gone),
                Err(LeaseError::Retry(error)) => {
                    tracing::debug!(%url, %error, "failed to renew a lease at the leader");
                    None
                }
            }
        });
        let each: Vec<Option<Renewed>> = each.buffered(SINGLE_AT_ONCE).collect().await;
        if each.iter().any(Option::is_some) {
            return Some(each.into_iter().map(|one| one.unwrap_or(Renewed::Undecided)).collect());
        }
    }
    None
}
