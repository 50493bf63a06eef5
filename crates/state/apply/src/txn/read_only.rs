//! Read-only transactions, which services run at one revision outside the apply thread.

use api::{
    etcdserverpb::{
        Compare, RangeResponse, ResponseOp, TxnRequest, TxnResponse, compare::CompareTarget,
        request_op::Request, response_op,
    },
    kv::KeyValue,
    range::KeyRange,
};
use mvcc::{RangeQuery, ReadError, Store};

use crate::{
    ApplyError, Response, Unfinished,
    compare::{self, Before, Comparisons},
    outcome::header,
};

/// Runs a transaction for which [`super::is_read_only`] holds, on this thread and at the current
/// revision. It starts again if that revision is compacted meanwhile.
pub fn read_only(store: &Store, request: &TxnRequest) -> Result<TxnResponse, ApplyError> {
    loop {
        let at = ReadOnly::at(store, store.revision());
        let read =
            at.all_hold(request).and_then(|succeeded| at.branch(request, succeeded)?.read(store));
        match read {
            Ok(Response::Txn(response)) => return Ok(response),
            Ok(other) => unreachable!("apply: a transaction returned {other:?}"),
            Err(_) if at.is_compacted() => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// The steps of a read-only transaction at one revision, for callers that schedule each of them.
pub struct ReadOnly<'s> {
    store: &'s Store,
    revision: i64,
    /// Whether keys-only ranges return leases.
    pub with_leases: bool,
}

impl<'s> ReadOnly<'s> {
    pub fn at(store: &'s Store, revision: i64) -> ReadOnly<'s> {
        ReadOnly { store, revision, with_leases: false }
    }

    /// Returns whether a compaction has removed the revision, so that the transaction must start
    /// again.
    fn is_compacted(&self) -> bool {
        self.store.compact_revision() > self.revision
    }

    pub fn all_hold(&self, request: &TxnRequest) -> Result<bool, ReadError> {
        Comparisons::new(request, self).all_hold(request)
    }

    pub fn holds(&self, compare: &Compare) -> Result<bool, ReadError> {
        compare::holds(compare, self)
    }

    /// Checks the ranges of the branch that the comparisons have chosen, and returns its response
    /// without reading any of them.
    pub fn branch(&self, request: &TxnRequest, succeeded: bool) -> Result<Unfinished, ReadError> {
        let ops = if succeeded { &request.success } else { &request.failure };
        let mut queries = Vec::with_capacity(ops.len());
        for op in ops {
            let Some(Request::RequestRange(range)) = &op.request else {
                panic!("apply: a read-only transaction contains an operation that is not a range");
            };
            self.check_revision(range.revision)?;
            let revision = if range.revision > 0 { range.revision } else { self.revision };
            let with_leases = self.with_leases;
            queries.push(RangeQuery { revision, with_leases, ..RangeQuery::from(range) });
        }
        let header = header(self.revision);
        let empty =
            response_op::Response::ResponseRange(RangeResponse { header, ..Default::default() });
        let responses = vec![ResponseOp { response: Some(empty) }; ops.len()];
        let response = Response::Txn(TxnResponse { header, succeeded, responses });
        Ok(Unfinished::new(response, (0..ops.len()).collect(), queries, None))
    }
}

impl Before for ReadOnly<'_> {
    fn all_keys(
        &self,
        range: &KeyRange,
        target: Option<CompareTarget>,
        test: &mut dyn FnMut(&KeyValue) -> bool,
    ) -> Result<bool, ReadError> {
        // Results without values come from the index alone, and have no leases.
        let whole = matches!(target, Some(CompareTarget::Value | CompareTarget::Lease));
        let query = RangeQuery {
            revision: self.revision,
            keys_only: !whole,
            ..RangeQuery::new(range.clone())
        };
        compare::all_in_pages(query, |page| self.store.range(page), test)
    }

    fn check_revision(&self, revision: i64) -> Result<(), ReadError> {
        if revision == 0 {
            return Ok(());
        }
        if revision > self.revision {
            return Err(ReadError::Future);
        }
        if revision < self.store.compact_revision() {
            return Err(ReadError::Compacted);
        }
        Ok(())
    }

    fn has_key(&self, _key: &[u8]) -> bool {
        unreachable!("only puts ask for keys, and a read-only transaction has none")
    }
}
