//! The NOSPACE alarm. While any member has raised it, requests that need space are refused.
//!
//! The model does not know sizes, so raising the alarm is a request like any other.

use std::collections::BTreeSet;

use api::{
    error::Error,
    etcdserverpb::{
        AlarmRequest, AlarmType, InternalRaftRequest, TxnRequest, alarm_request::AlarmAction,
        request_op::Request,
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
pub fn needs_space(request: &InternalRaftRequest) -> bool {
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
