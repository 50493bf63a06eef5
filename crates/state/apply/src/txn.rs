//! Transactions (`docs/internals/spec/grpc.md`, section 4.4).
//!
//! A transaction runs in three steps. First its comparisons are evaluated on the state before it,
//! which yields a [`Plan`]. The comparisons of a nested transaction therefore do not see earlier
//! writes of the outer one. Then every operation of the plan is checked. Finally the plan is
//! executed, which cannot be rejected any more.

mod read_only;
mod write;

use api::{
    error::Error,
    etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op::Request},
};
use bytes::Bytes;
use mvcc::ReadError;

pub use crate::compare::comparison_passes;
pub use read_only::{ReadOnly, read_only};
pub(crate) use write::write;

use crate::{
    ApplyError,
    compare::{Before, Comparisons},
    kv::needs_previous,
    validate::overlap::Deletes,
};

/// Whether a transaction has only ranges. A nested transaction always counts as a write.
pub fn is_read_only(request: &TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure);
    ops.all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

/// Whether every operation is a serializable range, so that the transaction can be served from
/// local state. It is true for an empty transaction.
pub fn is_serializable(request: &TxnRequest) -> bool {
    let mut ops = request.success.iter().chain(&request.failure);
    ops.all(|op| match &op.request {
        Some(Request::RequestRange(range)) => range.serializable,
        _ => false,
    })
}

/// A transaction with its branch chosen.
pub(crate) struct Plan<'a> {
    pub(crate) succeeded: bool,
    /// The operations of the chosen branch.
    pub(crate) ops: &'a [RequestOp],
    /// The plans of the nested transactions in `ops`, in order.
    pub(crate) inner: Vec<Plan<'a>>,
}

impl<'a> Plan<'a> {
    /// Evaluates the comparisons of a transaction, and of the nested ones in its chosen branch.
    pub(crate) fn choose(
        request: &'a TxnRequest,
        before: &dyn Before,
    ) -> Result<Plan<'a>, ReadError> {
        Plan::choose_by(request, &mut Comparisons::new(request, before))
    }

    fn choose_by<'c>(
        request: &'a TxnRequest,
        comparisons: &mut Comparisons<'c>,
    ) -> Result<Plan<'a>, ReadError>
    where
        'a: 'c,
    {
        let succeeded = comparisons.all_hold(request)?;
        let ops = if succeeded { &request.success } else { &request.failure };
        let txns = ops.iter().filter_map(|op| match &op.request {
            Some(Request::RequestTxn(txn)) => Some(txn),
            _ => None,
        });
        let inner = txns.map(|txn| Plan::choose_by(txn, comparisons)).collect::<Result<_, _>>()?;
        Ok(Plan { succeeded, ops, inner })
    }

    /// Checks that every operation of the plan can run. `check_lease` fails if a put's lease does
    /// not exist.
    pub(crate) fn check(
        &self,
        before: &dyn Before,
        check_lease: &dyn Fn(&PutRequest) -> Result<(), Error>,
    ) -> Result<(), ApplyError> {
        Check { before, check_lease, deleted: Deletes::default(), deleted_from: None }.plan(self)
    }
}

/// Checks a plan in execution order.
struct Check<'c> {
    before: &'c dyn Before,
    check_lease: &'c dyn Fn(&PutRequest) -> Result<(), Error>,
    /// The ranges deleted so far. A put with `ignore_value` or `ignore_lease` must fail on such a
    /// key. If the delete is open-ended, etcd accepts the put and then panics.
    deleted: Deletes,
    /// The lowest start of an open-ended deletion so far. `deleted` omits those.
    deleted_from: Option<Bytes>,
}

impl Check<'_> {
    fn plan(&mut self, plan: &Plan<'_>) -> Result<(), ApplyError> {
        let mut inner = plan.inner.iter();
        for op in plan.ops {
            match &op.request {
                Some(Request::RequestRange(range)) => self.before.check_revision(range.revision)?,
                Some(Request::RequestPut(put)) => self.put(put)?,
                Some(Request::RequestDeleteRange(delete)) if delete.range_end == [0][..] => {
                    let earlier = self.deleted_from.take();
                    self.deleted_from = earlier.into_iter().chain([delete.key.clone()]).min();
                }
                Some(Request::RequestDeleteRange(delete)) => self.deleted.add_request(delete),
                Some(Request::RequestTxn(_)) => self.plan(next(&mut inner))?,
                None => {}
            }
        }
        Ok(())
    }

    fn put(&self, put: &PutRequest) -> Result<(), Error> {
        (self.check_lease)(put)?;
        if !needs_previous(put) {
            return Ok(());
        }
        let is_deleted = self.deleted.contains(&put.key)
            || self.deleted_from.as_ref().is_some_and(|from| put.key >= *from);
        if is_deleted || !self.before.has_key(&put.key) {
            return Err(Error::KeyNotFound);
        }
        Ok(())
    }
}

pub(crate) fn next<'p, 'a>(inner: &mut std::slice::Iter<'p, Plan<'a>>) -> &'p Plan<'a> {
    inner.next().expect("a plan holds one inner plan per inner transaction")
}

#[cfg(test)]
mod tests;
