//! Transactions that can write: run by apply, all at one revision.

use api::{
    etcdserverpb::{
        RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest,
        TxnResponse, compare::CompareTarget, request_op::Request, response_op,
    },
    kv::KeyValue,
    range::KeyRange,
};
use mutants::{Mutant, is_on};
use mvcc::{RangeQuery, ReadError, WriteTxn};
use parking_lot::Mutex;

use super::{Plan, next};
use crate::{
    ApplyError, Response, Shared,
    compare::{self, Before},
    deferred::Reads,
    kv,
    outcome::{Effects, header},
};

/// Runs a transaction. Where nobody waits for the answer its ranges are left out: they change
/// nothing.
pub(crate) fn write(
    shared: &Shared,
    request: &TxnRequest,
    has_waiter: bool,
    mut reads: Reads,
    traces: &mut Effects,
) -> Result<Response, ApplyError> {
    let mut txn = shared.store().write(&mut traces.ops);
    let unchecked = is_on(Mutant::TxnCheckedWhereAwaited) && !has_waiter;
    let before = Unchanged(&txn, unchecked);
    let plan = Plan::choose(request, &before)?;
    plan.check(&before, &|put| kv::check_lease(shared.lessor(), put))?;
    let mut run =
        Run { txn: &mut txn, lessor: shared.lessor(), has_waiter, reads: &mut reads, unread: None };
    let mut response = run.execute(&plan);
    let unread = run.unread;
    response.header = header(txn.revision());
    traces.changes = txn.end();
    match unread {
        Some(error) => Err(error.into()),
        None => Ok(reads.respond(shared.store(), Response::Txn(response))),
    }
}

/// A write transaction in which nothing has been written yet; whether revisions go unchecked (a
/// mutant).
struct Unchanged<'t, 's>(&'t WriteTxn<'s>, bool);

impl Before for Unchanged<'_, '_> {
    fn all_keys(
        &self,
        range: &KeyRange,
        target: Option<CompareTarget>,
        test: &mut dyn FnMut(&KeyValue) -> bool,
    ) -> Result<bool, ReadError> {
        if target == Some(CompareTarget::Value) {
            let query = RangeQuery::new(range.clone());
            // This member would diverge from the others if it continued without the value.
            let all = compare::all_in_pages(query, |page| self.0.range(page), test);
            return Ok(all.unwrap_or_else(|error| {
                panic!("apply: a write depends on what is lost: {error}")
            }));
        }
        Ok(self.0.all_current(range, |meta| {
            test(&KeyValue {
                create_revision: meta.create_revision,
                mod_revision: meta.modified.main,
                version: meta.version,
                lease: meta.lease.0,
                ..KeyValue::default()
            })
        }))
    }

    fn check_revision(&self, revision: i64) -> Result<(), ReadError> {
        if self.1 { Ok(()) } else { self.0.check_revision(revision) }
    }

    fn has_key(&self, key: &[u8]) -> bool {
        self.0.key_meta(key).is_some()
    }
}

/// The execution of a plan.
struct Run<'r, 's> {
    txn: &'r mut WriteTxn<'s>,
    lessor: &'r Mutex<::lease::Lessor>,
    has_waiter: bool,
    reads: &'r mut Reads,
    /// Why a part of the answer cannot be read. All writes are made nevertheless.
    unread: Option<ReadError>,
}

impl Run<'_, '_> {
    /// Executes a plan. The answer's header is left empty: only the outermost has a revision.
    fn execute(&mut self, plan: &Plan<'_>) -> TxnResponse {
        let mut inner = plan.inner.iter();
        let responses = plan.ops.iter().map(|op| self.execute_op(op, &mut inner)).collect();
        let header = Some(ResponseHeader::default());
        TxnResponse { header, succeeded: plan.succeeded, responses }
    }

    fn execute_op<'p, 'a>(
        &mut self,
        op: &RequestOp,
        inner: &mut std::slice::Iter<'p, Plan<'a>>,
    ) -> ResponseOp {
        use response_op::Response as Answer;
        let response = op.request.as_ref().map(|request| match request {
            Request::RequestRange(range) => Answer::ResponseRange(self.range(range)),
            Request::RequestPut(put) => {
                let answer = kv::put_in(self.txn, self.lessor, put, self.reads);
                Answer::ResponsePut(self.read(answer))
            }
            Request::RequestDeleteRange(delete) => {
                let answer = kv::delete_in(self.txn, self.lessor, delete, self.reads);
                Answer::ResponseDeleteRange(self.read(answer))
            }
            Request::RequestTxn(_) => Answer::ResponseTxn(self.execute(next(inner))),
        });
        ResponseOp { response }
    }

    /// A part of the answer, or nothing in its place.
    ///
    /// # Panics
    /// When revisions are at fault: they were checked, and writes must not end halfway.
    fn read<T: Default>(&mut self, answer: Result<T, ReadError>) -> T {
        answer.unwrap_or_else(|error| {
            let is_storage = matches!(error, ReadError::Storage(_));
            assert!(is_storage, "apply: a range failed within a transaction: {error}");
            self.unread = Some(error);
            T::default()
        })
    }

    fn range(&mut self, request: &RangeRequest) -> RangeResponse {
        let query = self.has_waiter.then(|| RangeQuery::from(request));
        let answer = self.reads.next(self.txn, query).map(kv::range_response);
        self.read(answer)
    }
}
