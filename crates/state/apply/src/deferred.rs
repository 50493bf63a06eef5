//! The reads that only shape a response: the ranges of a transaction, and previous values.
//!
//! They never decide what is written, and only the member that responds needs them. The state machine
//! performs them while they are short. It leaves the others in an [`Unfinished`] response, which the
//! caller completes on another thread from the same revision.

use std::sync::Arc;

use api::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse, response_op::Response as Op,
};
use mvcc::{Meter, Pin, RangeAnswer, RangeQuery, ReadError, Store, WriteTxn};

use crate::outcome::{Response, Unfinished};

/// The reads for the response to one entry.
pub(crate) struct Reads {
    meter: Meter,
    /// The number of ranges, puts and deletions that have begun.
    operations: usize,
    places: Vec<usize>,
    queries: Vec<RangeQuery>,
}

impl Reads {
    /// Performs reads within the allowance of `meter`, and defers the others.
    pub(crate) fn new(meter: Meter) -> Reads {
        Reads { meter, operations: 0, places: Vec::new(), queries: Vec::new() }
    }

    /// Begins a range, a put or a deletion, and reads `query` for its response. The answer is empty if
    /// there is no query or it is deferred.
    pub(crate) fn next(
        &mut self,
        txn: &WriteTxn<'_>,
        query: Option<RangeQuery>,
    ) -> Result<RangeAnswer, ReadError> {
        self.operations += 1;
        if let Some(query) = query {
            match txn.range_within(&query, &mut self.meter) {
                Ok(Some(answer)) => return Ok(answer),
                Ok(None) => {}
                // The caller meets this error again, and then knows that the write has been applied.
                Err(ReadError::Storage(_)) if self.meter.is_trial() => {}
                Err(error) => return Err(error),
            }
            self.places.push(self.operations - 1);
            self.queries.push(txn.for_later(query));
        }
        Ok(RangeAnswer { revision: txn.revision(), ..RangeAnswer::default() })
    }

    /// Returns `response`, which is unfinished if any read was deferred.
    pub(crate) fn respond(self, store: &Store, response: Response) -> Response {
        let Reads { places, mut queries, .. } = self;
        let oldest =
            |query: &RangeQuery| query.revision - i64::from(query.changes_visible.is_some());
        let Some(oldest) = queries.iter().map(oldest).min() else { return response };
        let pin = store.pin(oldest);
        for query in &mut queries {
            query.pinned = Some(pin.generation());
        }
        Response::Unfinished(Box::new(Unfinished::new(response, places, queries, Some(pin))))
    }
}

impl Response {
    /// Returns what the response says about the write, which is complete even if its reads are not.
    pub fn written(&self) -> &Response {
        match self {
            Response::Unfinished(unfinished) => &unfinished.response,
            finished => finished,
        }
    }
}

impl Unfinished {
    /// `places` holds the position of each query among the ranges, puts and deletions of `response`.
    pub(crate) fn new(
        response: Response,
        places: Vec<usize>,
        queries: Vec<RangeQuery>,
        pin: Option<Pin>,
    ) -> Unfinished {
        Unfinished { response, places, queries, pin: pin.map(Arc::new) }
    }

    /// Returns the reads that the response still needs.
    pub fn queries(&self) -> &[RangeQuery] {
        &self.queries
    }

    /// Returns what keeps the revisions of the queries readable, if they belong to a write.
    pub fn pin(&self) -> Option<Arc<Pin>> {
        self.pin.clone()
    }

    /// Completes the response with the answers to [`Unfinished::queries`], in the same order.
    pub fn finish(self, answers: Vec<RangeAnswer>) -> Response {
        assert_eq!(answers.len(), self.places.len(), "apply: every deferred read has an answer");
        let mut answers = self.places.into_iter().zip(answers).peekable();
        let mut place = 0;
        let mut next = || {
            place += 1;
            answers.next_if(|(at, _)| *at + 1 == place).map(|(_, answer)| answer)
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
        let answers = self.queries.iter().map(|query| store.range(query));
        let answers = answers.collect::<Result<_, _>>()?;
        Ok(self.finish(answers))
    }
}

fn fill_txn(txn: &mut TxnResponse, next: &mut dyn FnMut() -> Option<RangeAnswer>) {
    for op in txn.responses.iter_mut().filter_map(|op| op.response.as_mut()) {
        match op {
            Op::ResponseRange(range) => fill_range(range, next()),
            Op::ResponsePut(put) => fill_put(put, next()),
            Op::ResponseDeleteRange(delete) => fill_deletion(delete, next()),
            Op::ResponseTxn(inner) => fill_txn(inner, next),
        }
    }
}

fn fill_range(range: &mut RangeResponse, answer: Option<RangeAnswer>) {
    if let Some(RangeAnswer { kvs, count, more, .. }) = answer {
        (range.kvs, range.count, range.more) = (kvs, count, more);
    }
}

fn fill_put(put: &mut PutResponse, answer: Option<RangeAnswer>) {
    if let Some(mut answer) = answer {
        put.prev_kv = answer.kvs.pop();
    }
}

fn fill_deletion(delete: &mut DeleteRangeResponse, answer: Option<RangeAnswer>) {
    if let Some(answer) = answer {
        delete.prev_kvs = answer.kvs;
    }
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::{
        RequestOp,
        range_request::{SortOrder, SortTarget},
        request_op::Request,
    };
    use mvcc::Compaction;

    use super::*;
    use crate::harness::{Member, del, get, get_at, get_with, put, put_with, txn};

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

    fn del_prev(key: &str, end: &str) -> RequestOp {
        let mut op = del(key, end);
        if let Some(Request::RequestDeleteRange(delete)) = &mut op.request {
            delete.prev_kv = true;
        }
        op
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
        let inner = txn(vec![], vec![put_prev("e"), count.clone(), newest.clone()], vec![]);
        let mixed = vec![
            get("a", "z"),
            put_prev("a"),
            newest,
            del_prev("b", "d"),
            count,
            RequestOp::default(),
            inner,
            get_with("a", "z", |range| range.limit = 2),
            get_at("b", 3),
            put("f", "last"),
            get("a", "z"),
        ];
        let reads = txn(vec![], vec![txn(vec![], vec![get("a", "z")], vec![])], vec![]);
        vec![
            txn(vec![], mixed, vec![]),
            reads,
            put_prev("b"),
            del_prev("a", "z"),
            del_prev("x", ""),
        ]
    }

    fn compact_fully(member: &Member) -> Compaction {
        let store = member.shared.store();
        let step = |_, _| store.compaction_step(1000, &mut Vec::new()).unwrap();
        (0..10).fold(Compaction::More, step)
    }

    #[test]
    fn deferred_reads_see_their_place_in_the_entry_despite_later_writes_and_compactions() {
        for request in requests() {
            let expected = member(false).result(request.clone()).unwrap();
            let mut member = member(true);
            let Response::Unfinished(unfinished) = member.result(request).unwrap() else {
                panic!("nothing was deferred for {expected:?}");
            };
            member.result(put("a", "later")).unwrap();
            member.result(del("b", "z")).unwrap();
            let compaction = Some(api::etcdserverpb::CompactionRequest {
                revision: member.shared.store().revision(),
                physical: false,
            });
            let request =
                api::etcdserverpb::InternalRaftRequest { compaction, ..Default::default() };
            member.request(request).result.unwrap();
            member.flush();
            assert_eq!(compact_fully(&member), Compaction::More);
            assert_eq!(unfinished.read(member.shared.store()).unwrap(), expected);
            assert_eq!(compact_fully(&member), Compaction::Done);
        }
    }

    #[test]
    fn deferring_does_not_change_what_is_written() {
        for request in requests() {
            let (mut eager, mut deferring) = (member(false), member(true));
            eager.result(request.clone()).unwrap();
            deferring.result(request).unwrap();
            assert_eq!(eager.hash_kv(), deferring.hash_kv());
        }
    }
}
