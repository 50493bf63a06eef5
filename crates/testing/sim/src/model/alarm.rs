//! The NOSPACE alarm. While any member has raised it, requests that need space are refused.
//!
//! The model does not know sizes, so raising the alarm is a request like any other.

use std::collections::BTreeSet;

use api::{
    error::Error,
    etcdserverpb::{
        AlarmRequest, AlarmType, InternalRaftRequest, PutRequest, RequestOp, TxnRequest,
        alarm_request::AlarmAction, request_op::Request,
    },
};

/// The members that have raised the alarm.
#[derive(Clone, Debug, Default)]
pub(crate) struct NoSpace(BTreeSet<u64>);

impl NoSpace {
    pub(crate) fn admit(&self, request: &InternalRaftRequest) -> Result<(), Error> {
        if !self.0.is_empty() && needs_space(request) { Err(Error::NoSpace) } else { Ok(()) }
    }

    pub(crate) fn change(&mut self, request: &AlarmRequest) {
        match (request.alarm(), request.action()) {
            (AlarmType::Nospace, AlarmAction::Activate) => self.0.insert(request.member_id),
            (AlarmType::Nospace, AlarmAction::Deactivate) => self.0.remove(&request.member_id),
            _ => false,
        };
    }
}

/// Whether a request is a put or a lease grant, or a transaction with a put in any branch.
fn needs_space(request: &InternalRaftRequest) -> bool {
    request.put.is_some()
        || request.lease_grant.is_some()
        || request.txn.as_ref().is_some_and(has_put)
}

fn has_put(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
        Some(Request::RequestPut(_)) => true,
        Some(Request::RequestTxn(inner)) => has_put(inner),
        _ => false,
    })
}

/// Returns the bytes that a request counts against the quota.
pub fn space_cost(request: &InternalRaftRequest) -> u64 {
    let lease = request.lease_grant.as_ref().map_or(0, |_| 64);
    lease + request.put.as_ref().map_or(0, put_cost) + request.txn.as_ref().map_or(0, txn_cost)
}

fn put_cost(put: &PutRequest) -> u64 {
    (256 + put.key.len() + put.value.len()) as u64
}

fn txn_cost(txn: &TxnRequest) -> u64 {
    let cost = |op: &RequestOp| match &op.request {
        Some(Request::RequestPut(put)) => put_cost(put),
        Some(Request::RequestTxn(inner)) => txn_cost(inner),
        _ => 0,
    };
    u64::max(txn.success.iter().map(cost).sum(), txn.failure.iter().map(cost).sum())
}
