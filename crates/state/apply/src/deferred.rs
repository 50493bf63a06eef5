//! The reads that affect only a response: the ranges of a transaction, and previous values.
//!
//! They never decide what is written, and only the member that responds needs them. The state
//! machine performs the short ones. It leaves the others in an [`Unfinished`] response, which the
//! caller completes on another thread at the same revision.

use std::sync::Arc;

use api::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse, response_op::Response as Op,
};
use mvcc::{Meter, Pin, RangeQuery, RangeResult, ReadError, Store, WriteTxn};

use crate::outcome::{Response, Unfinished};

/// The reads for the response to one entry.
pub(crate) struct Reads {
    meter: Meter,
    /// The number of ranges, puts and deletions that have begun.
    operations: usize,
    positions: Vec<usize>,
    queries: Vec<RangeQuery>,
}

impl Reads {
    /// Performs reads within the allowance of `meter`, and defers the others.
    pub(crate) fn new(meter: Meter) -> Reads {
        Reads { meter, operations: 0, positions: Vec::new(), queries: Vec::new() }
    }

    /// Begins a range, a put or a deletion, and reads `query` for its response. The result is empty
    /// if there is no query or it is deferred.
    pub(crate) fn next(
        &mut self,
        txn: &WriteTxn<'_>,
        query: Option<RangeQuery>,
    ) -> Result<RangeResult, ReadError> {
        self.operations += 1;
        if let Some(query) = query {
            match txn.range_within(&query, &mut self.meter) {
                Ok(Some(result)) => return Ok(result),
                Ok(None) => {}
                // The caller gets this error when it runs the read, and then knows that the write
                // was applied.
                Err(ReadError::Storage(_)) if self.meter.is_trial() => {}
                Err(error) => return Err(error),
            }
            self.positions.push(self.operations - 1);
            self.queries.push(txn.for_later(query));
        }
        Ok(RangeResult { revision: txn.revision(), ..RangeResult::default() })
    }

    /// Returns `response`, which is unfinished if any read was deferred.
    pub(crate) fn respond(self, store: &Store, response: Response) -> Response {
        let Reads { positions, mut queries, .. } = self;
        let oldest =
            |query: &RangeQuery| query.revision - i64::from(query.changes_visible.is_some());
        let Some(oldest) = queries.iter().map(oldest).min() else { return response };
        let pin = store.pin(oldest).ok();
        for query in &mut queries {
            query.pinned = true;
        }
        Response::Unfinished(Box::new(Unfinished::new(response, positions, queries, pin)))
    }
}

impl Response {
    /// Returns the response without its deferred reads, which describes the write completely.
    pub fn written(&self) -> &Response {
        match self {
            Response::Unfinished(unfinished) => &unfinished.response,
            finished => finished,
        }
    }
}

impl Unfinished {
    /// `positions` holds the position of each query among the ranges, puts and deletions of
    /// `response`.
    pub(crate) fn new(
        response: Response,
        positions: Vec<usize>,
        queries: Vec<RangeQuery>,
        pin: Option<Pin>,
    ) -> Unfinished {
        Unfinished { response, positions, queries, pin: pin.map(Arc::new) }
    }

    pub fn queries(&self) -> &[RangeQuery] {
        &self.queries
    }

    /// Returns the position of each query among the ranges, puts and deletions of the response.
    pub fn positions(&self) -> &[usize] {
        &self.positions
    }

    /// Returns the pin that keeps the queries' revisions readable, if the response is to a write.
    pub fn pin(&self) -> Option<Arc<Pin>> {
        self.pin.clone()
    }

    /// Completes the response with the results of [`Unfinished::queries`], in the same order.
    pub fn finish(self, results: Vec<RangeResult>) -> Response {
        assert_eq!(results.len(), self.positions.len(), "apply: every deferred read has a result");
        let mut results = self.positions.into_iter().zip(results).peekable();
        let mut position = 0;
        let mut next = || {
            position += 1;
            results.next_if(|(at, _)| *at + 1 == position).map(|(_, result)| result)
        };
        let mut response = self.response;
        match &mut response {
            Response::Put(put) => fill_put(put, next()),
            Response::DeleteRange(delete) => fill_deletion(delete, next()),
            Response::Txn(txn) => fill_txn(txn, &mut next),
            other => unreachable!("apply: {other:?} has no deferred reads"),
        }
        response
    }

    /// Performs the reads on this thread, and completes the response.
    pub fn read(self, store: &Store) -> Result<Response, ReadError> {
        let results = self.queries.iter().map(|query| store.range(query));
        let results = results.collect::<Result<_, _>>()?;
        Ok(self.finish(results))
    }
}

fn fill_txn(txn: &mut TxnResponse, next: &mut dyn FnMut() -> Option<RangeResult>) {
    for op in txn.responses.iter_mut().filter_map(|op| op.response.as_mut()) {
        match op {
            Op::ResponseRange(range) => fill_range(range, next()),
            Op::ResponsePut(put) => fill_put(put, next()),
            Op::ResponseDeleteRange(delete) => fill_deletion(delete, next()),
            Op::ResponseTxn(inner) => fill_txn(inner, next),
        }
    }
}

fn fill_range(range: &mut RangeResponse, result: Option<RangeResult>) {
    if let Some(RangeResult { kvs, count, more, .. }) = result {
        range.kvs = kvs;
        range.count = count;
        range.more = more;
    }
}

fn fill_put(put: &mut PutResponse, result: Option<RangeResult>) {
    if let Some(mut result) = result {
        put.prev_kv = result.kvs.pop();
    }
}

fn fill_deletion(delete: &mut DeleteRangeResponse, result: Option<RangeResult>) {
    if let Some(result) = result {
        delete.prev_kvs = result.kvs;
    }
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::{
        RequestOp,
        range_request::{SortOrder, SortTarget},
    };
    use mvcc::Compaction;

    use super::*;
    use crate::harness::{Member, compaction, del, get, get_at, get_with, put, put_with, then};

    fn member(defers: bool) -> Member {
        let mut member = Member::new();
        for key in ["a", "b", "c", "d", "b"] {
            member.result(put(key, key)).unwrap();
        }
        if defers {
            member.machine.defer_reads_above(0, 0);
        }
        member
    }

    /// Returns requests whose reads come before, between and after their writes.
    fn requests() -> Vec<RequestOp> {
        let newest = get_with("a", "z", |range| {
            range.set_sort_target(SortTarget::Mod);
            range.set_sort_order(SortOrder::Descend);
            range.limit = 1;
        });
        let count = get_with("a", "z", |range| range.count_only = true);
        let put_prev = |key| put_with(key, "new", |put| put.prev_kv = true);
        let inner = then(vec![put_prev("e"), count.clone(), newest.clone()]);
        let mixed = vec![
            get("a", "z"),
            put_prev("a"),
            newest,
            del("b", "d"),
            count,
            RequestOp::default(),
            inner,
            get_with("a", "z", |range| range.limit = 2),
            get_at("b", 3),
            put("f", "last"),
            get("a", "z"),
        ];
        let reads = then(vec![then(vec![get("a", "z")])]);
        vec![then(mixed), reads, put_prev("b"), del("a", "z"), del("x", "")]
    }

    fn compact_fully(member: &Member) -> Compaction {
        let store = &member.shared.store;
        let step = |_, _| store.compaction_step(1000, &mut Vec::new()).unwrap();
        (0..10).fold(Compaction::More, step)
    }

    #[test]
    fn deferred_reads_are_unaffected_by_later_writes_and_compactions() {
        for request in requests() {
            let expected = member(false).result(request.clone()).unwrap();
            let mut member = member(true);
            let Response::Unfinished(unfinished) = member.result(request).unwrap() else {
                panic!("nothing was deferred for {expected:?}");
            };
            member.result(put("a", "later")).unwrap();
            member.result(del("b", "z")).unwrap();
            member.request(compaction(member.shared.store.revision())).result.unwrap();
            member.flush();
            assert_eq!(compact_fully(&member), Compaction::More);
            assert_eq!(unfinished.read(&member.shared.store).unwrap(), expected);
            assert_eq!(compact_fully(&member), Compaction::Done);
        }
    }

    #[test]
    fn deferring_does_not_change_what_is_written() {
        for request in requests() {
            let mut eager = member(false);
            let mut deferring = member(true);
            eager.result(request.clone()).unwrap();
            deferring.result(request).unwrap();
            assert_eq!(eager.hash_kv(), deferring.hash_kv());
        }
    }
}
