//! Decides whether, and when, a client's write is proposed.
//!
//! `Admission::admit` has every check, in order. All of them act before the proposal, so a refused
//! write has no effect, and the state machine never depends on them. The decisions use the
//! proposer's and this module's own state, and never a metric. A refusal is reported when its call
//! ends (`calls/refusals.rs`).

mod deletion;
mod demand;
mod quotas;
mod rules;
mod turns;

use std::sync::Arc;

use api::{
    error::Error,
    etcdserverpb::{PutRequest, TxnRequest, request_op::Request as Op},
};
use apply::{compat, quota, txn::comparison_passes, validate};
use auth::Identity;

pub(crate) use self::quotas::PrefixQuotas;
use self::{demand::Demand, quotas::Reserved, turns::WriteTurn};
use crate::{
    auth::{Authenticator, Caller},
    calls::CallKind,
    common::{Proposal, RpcError},
    disk::StoreHandle,
    proposals::{Outcome, Proposer},
    reads::{RangeReaders, Reader},
    status::MemberStatus,
    telemetry::{audit::Audit, outcomes::Attempt},
};

/// The port through which the writes of clients reach Raft.
pub struct Admission {
    status: Arc<MemberStatus>,
    auth: Arc<Authenticator>,
    proposer: Arc<Proposer>,
    reader: Arc<Reader>,
    lists: Arc<RangeReaders>,
    store: StoreHandle,
    audit: Arc<Audit>,
    pub(crate) quotas: PrefixQuotas,
}

/// A write that may be proposed, and what it holds until it has been applied.
struct Admitted<'a> {
    who: Identity,
    turn: WriteTurn<'a>,
    reserved: Option<Box<Reserved<'a>>>,
}

impl Admission {
    pub(crate) fn new(
        auth: Arc<Authenticator>,
        proposer: Arc<Proposer>,
        reader: Arc<Reader>,
        lists: Arc<RangeReaders>,
        store: StoreHandle,
    ) -> Admission {
        let status = proposer.status.clone();
        Admission {
            quotas: PrefixQuotas::new(store.clone(), reader.clone()),
            audit: store.observers.audit.clone(),
            status,
            auth,
            proposer,
            reader,
            lists,
            store,
        }
    }

    /// Admits a client's request, proposes it and waits for its result. The entry carries the
    /// user's name, and the state machine checks the permissions.
    pub fn propose(
        &self,
        caller: &Caller,
        request: impl Into<Proposal>,
    ) -> impl Future<Output = Outcome> + Send {
        // Converting outside the future keeps a large request out of it.
        let proposal = request.into();
        async move {
            let mut attempt = self.store.observers.outcomes.write();
            let Admitted { who, mut turn, reserved } = self
                .admit(caller, &proposal, &mut attempt)
                .await
                .inspect_err(|failure| attempt.end(Some(failure)))?;

            turn.begin();
            attempt.proposed();
            let outcome = self.proposer.propose_for(who, proposal).await;
            drop(reserved);
            turn.end(outcome.is_ok());
            attempt.end(outcome.as_ref().err());
            outcome
        }
    }

    /// Refuses a write, or waits until it may be proposed. The first four steps are in etcd's
    /// order, so that a request with several faults gets the same error.
    async fn admit(
        &self,
        caller: &Caller,
        write: &Proposal,
        attempt: &mut Attempt<'_>,
    ) -> Result<Admitted<'_>, RpcError> {
        let shared = &self.status.shared;

        // 1. It fits into the backend's quota and on the disk, and needs no corrupt page.
        self.store.check_quota(backend_cost(write)).await?;
        let corrupt = &self.store.corrupt_rows;
        if corrupt.blocks_revisions() && may_change_keys(write)
            || corrupt.blocks_large_rows() && may_need_large_row(write)
        {
            return Err(Error::Corrupt.into());
        }

        // 2. It is well formed.
        self.validate(write)?;

        // 3. The WAL, the state machine and the backend keep up.
        self.proposer.check_pressure_on(write)?;

        // 4. Its credentials are valid.
        let mut who = self.auth.identify(caller).await?;
        if who.is_none() && is_of_lease(write) && shared.auth().is_enabled() {
            return Err(Error::UserEmpty.into());
        }
        let anonymous = Identity::anonymous();
        self.store.observers.note_subjects(write);

        // 5. Its work in log order is bounded, and the values that it compares or copies are in
        //    memory.
        let estimate = |may_wait| {
            Demand::of(write, &self.status, who.as_ref().unwrap_or(&anonymous), may_wait)
        };
        let mut demand = estimate(false)?;
        if !demand.missing.is_empty() {
            self.lists.loader.values(&shared.store, demand.missing).await;
            demand = estimate(true)?;
        }
        if demand.is_long() {
            attempt.ignore();
        }

        // 6. The memory budget has capacity for its entry.
        demand.reserve_memory()?;

        // 7. It fits into the quotas of its prefixes. Boxing keeps the futures of other writes
        //    small.
        let reserved = match self.quotas.may_limit(write) {
            true => {
                let who = who.as_ref().unwrap_or(&anonymous);
                attempt.excluding(Box::pin(self.quotas.reserve(write, who))).await?
            }
            false => None,
        };

        // 8. It is its turn in the fair queue, and the writes before it have left memory for
        //    applying it.
        let turn = self.proposer.take_turn(&demand).await?;
        demand.check_growth(&self.status).or_else(|refusal| {
            // A user who may not use these keys learns nothing about their size.
            compat::check(shared, who.as_ref().unwrap_or(&anonymous), &write.to_request())?;
            // The index keeps old revisions in memory until they are compacted.
            if !refusal.is_overload() {
                self.store.need_compaction();
            }
            Err(refusal)
        })?;

        // 9. Its identity is still current, because users or roles may have changed during the
        //    waits.
        if who.as_ref().is_some_and(|who| who.revision != shared.auth().revision()) {
            who = self.auth.identify(caller).await?;
        }
        let mut who = who.unwrap_or_default();

        // 10. Members that run etcd will apply it as this member does.
        if compat::has_older_members(shared)
            || matches!(write, Proposal::Txn(txn) if compat::may_crash_etcd(txn))
        {
            who = Box::pin(self.check_for_older_members(caller, who, write)).await?;
        }

        // 11. The audit log can record it, if it must.
        self.audit.admit_proposal()?;

        Ok(Admitted { who, turn, reserved })
    }

    /// Refuses a call to any method, before its request is decoded, if it must be audited and
    /// cannot be.
    pub fn admit_call(&self, kind: CallKind) -> Result<(), RpcError> {
        self.audit.admit(kind)
    }

    /// Notes that a client reads, so that long writes leave time for others.
    pub fn note_read(&self) {
        self.proposer.apply_load.note_other();
    }

    fn validate(&self, write: &Proposal) -> Result<(), Error> {
        match write {
            Proposal::Put(put) => validate::check_put(put),
            Proposal::DeleteRange(delete) => validate::check_delete_range(delete),
            Proposal::Txn(txn) => validate::check_txn(txn, self.status.limits.txn_ops_max),
            Proposal::Other(_) => Ok(()),
        }
    }

    /// Rejects a request that members with an older etcd release would apply although this one
    /// would not. Returns the identity with which the request has passed.
    async fn check_for_older_members(
        &self,
        caller: &Caller,
        mut who: Identity,
        write: &Proposal,
    ) -> Result<Identity, RpcError> {
        let shared = &self.status.shared;
        let request = write.to_request();
        if compat::check(shared, &who, &request).is_err() {
            // This member may be behind.
            self.reader.linearizable().await?;
            who = self.auth.identify(caller).await?.unwrap_or_default();
            compat::check(shared, &who, &request)?;
        }
        Ok(who)
    }
}

/// Admits and runs a write of the v2 API that adds `bytes`. Only steps 1, 3, 6 and 8 of
/// [`Admission::admit`] apply to it.
pub(crate) async fn propose_v2(
    store: &StoreHandle,
    bytes: usize,
    through_raft: impl Future<Output = Outcome>,
) -> Outcome {
    let proposer = &store.proposer;
    let demand = Demand::of_bytes(bytes);
    let admitted = async {
        store.check_quota(bytes as u64).await?;
        proposer.check_pressure()?;
        demand.reserve_memory()?;
        proposer.take_turn(&demand).await
    };
    // The record of a v2 call ends with an HTTP status, which does not name the limit.
    let report = |failure: &RpcError| _ = crate::calls::note(|call| call.failed(failure));
    let mut attempt = store.observers.outcomes.write();
    let mut turn =
        admitted.await.inspect_err(report).inspect_err(|failure| attempt.end(Some(failure)))?;

    turn.begin();
    attempt.proposed();
    let outcome = through_raft.await;
    turn.end(outcome.is_ok());
    attempt.end(outcome.as_ref().err());
    outcome
}

/// Returns the bytes that a write needs in the backend's quota.
fn backend_cost(write: &Proposal) -> u64 {
    match write {
        Proposal::Put(put) => quota::put_cost(put),
        Proposal::Txn(txn) => quota::txn_cost(txn),
        Proposal::Other(request) if request.lease_grant.is_some() => quota::LEASE_COST,
        Proposal::DeleteRange(_) | Proposal::Other(_) => 0,
    }
}

fn may_change_keys(write: &Proposal) -> bool {
    !matches!(write, Proposal::Other(_)) || write.revokes()
}

/// Returns whether applying a write may store a large row, or depend on the value of one.
fn may_need_large_row(write: &Proposal) -> bool {
    match write {
        Proposal::Put(put) => may_be_large(put),
        Proposal::Txn(txn) => {
            has_large_put(txn) || comparison_passes(txn).any(|(_, reads_values)| reads_values)
        }
        Proposal::DeleteRange(_) | Proposal::Other(_) => false,
    }
}

/// A put's cost exceeds the size of its row. A value that it keeps may have any size.
fn may_be_large(put: &PutRequest) -> bool {
    put.ignore_value || quota::put_cost(put) > thresholds::WHOLE_BYTES_MAX as u64
}

fn has_large_put(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
        Some(Op::RequestPut(put)) => may_be_large(put),
        Some(Op::RequestTxn(inner)) => has_large_put(inner),
        _ => false,
    })
}

/// Returns whether a write grants or revokes a lease. The state machine does not require a user for
/// that.
fn is_of_lease(write: &Proposal) -> bool {
    write.revokes() || matches!(write, Proposal::Other(request) if request.lease_grant.is_some())
}
