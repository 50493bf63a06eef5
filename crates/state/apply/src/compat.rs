//! Keeps the entries that this member proposes from having another effect in etcd 3.5 and 3.6
//! (`docs/internals/replication.md`, "Entries that older etcd releases apply differently").
//!
//! These releases apply some entries that this state machine rejects. [`Rewrite`] gives a
//! transaction an equivalent form that they reject too, wherever it lands in the Raft log.
//! [`check`] keeps the remaining requests out of the Raft log.

use ::auth::Identity;
use api::{
    error::{Code, Error},
    etcdserverpb::{
        AlarmType, InternalRaftRequest, PutRequest, RequestOp, TxnRequest,
        alarm_request::AlarmAction, request_op::Request, response_op::Response as OpResponse,
    },
    range::KeyRange,
    release::Capability,
};

use crate::{ApplyError, Response, Shared, kv::needs_previous, machine, validate::TXN_DEPTH_MAX};

/// The difference between a client's transaction and the one that is proposed for it.
#[derive(Debug)]
pub struct Rewrite {
    /// The positions of the ranges that name a revision, in the success and the failure branch.
    /// Each moves into a nested transaction, because etcd removes the top-level ranges on members
    /// where no client waits, and then does not notice that a revision is compacted or in the
    /// future.
    ranges: [Vec<usize>; 2],
    /// Whether the transaction is nested in one whose failure branch, which never runs, has a put.
    /// During a NOSPACE alarm, etcd rejects only the transactions that have a top-level put.
    is_nested: bool,
}

impl Rewrite {
    /// Rewrites a transaction. Returns `None` if it needs no change, as nearly all do.
    pub fn apply(txn: &mut TxnRequest) -> Option<Rewrite> {
        let ranges = [&mut txn.success, &mut txn.failure].map(|ops| {
            let found = ops.iter_mut().enumerate().filter(|(_, op)| names_revision(op));
            let nested = found.map(|(position, op)| {
                *op = nest(TxnRequest { success: vec![std::mem::take(op)], ..Default::default() });
                position
            });
            nested.collect::<Vec<_>>()
        });
        // The sender needs the permission for this key in any case.
        let key = hidden_put(txn).filter(|_| depth(txn) < TXN_DEPTH_MAX).map(|put| put.key.clone());
        let is_nested = key.is_some();
        if let Some(key) = key {
            let request = Some(Request::RequestPut(PutRequest { key, ..Default::default() }));
            let success = vec![nest(std::mem::take(txn))];
            *txn = TxnRequest { compare: vec![], success, failure: vec![RequestOp { request }] };
        }
        (is_nested || ranges.iter().any(|found| !found.is_empty()))
            .then_some(Rewrite { ranges, is_nested })
    }

    /// Turns the response to the rewritten transaction into the response to the original.
    pub fn undo(&self, response: &mut Response) {
        let txn = match response {
            Response::Txn(txn) => txn,
            Response::Unfinished(unfinished) => return self.undo(&mut unfinished.response),
            _ => return,
        };
        if self.is_nested
            && let Some(OpResponse::ResponseTxn(inner)) =
                txn.responses.pop().and_then(|op| op.response)
        {
            txn.succeeded = inner.succeeded;
            txn.responses = inner.responses;
        }
        for &position in &self.ranges[usize::from(!txn.succeeded)] {
            let op = &mut txn.responses[position];
            if let Some(OpResponse::ResponseTxn(inner)) = &mut op.response {
                *op = inner.responses.remove(0);
            }
        }
    }
}

/// Returns whether etcd before 3.7 may treat a proposed transaction differently, whoever sent it.
pub fn is_ambiguous(txn: &TxnRequest) -> bool {
    ops(txn).any(names_revision) || hidden_put(txn).is_some() || may_crash_etcd(txn)
}

/// Returns whether the cluster may have members that run etcd 3.5 or 3.6.
pub fn has_older_members(shared: &Shared) -> bool {
    shared.membership().cluster_version().is_some_and(|it| !it.has(Capability::SameApplyRules))
}

/// Returns whether a transaction can make any etcd release panic, including 3.7.
pub fn may_crash_etcd(txn: &TxnRequest) -> bool {
    keeps_deleted(txn, &mut Vec::new())
}

/// Rejects a request that must not be proposed while the cluster [has older
/// members](has_older_members).
///
/// They skip some checks of permissions and alarms, so those are made here first. An entry carries
/// the auth revision of `who`, and is rejected if permissions change before it is applied. The
/// other rejected requests would make them panic, again at every restart.
pub fn check(
    shared: &Shared,
    who: &Identity,
    request: &InternalRaftRequest,
) -> Result<(), ApplyError> {
    machine::admit(request, shared, || who.clone())?;
    if request.txn.as_ref().is_some_and(may_crash_etcd) {
        return Err(Error::KeyNotFound.into());
    }
    if let Some(alarm) = &request.alarm
        && alarm.action() == AlarmAction::Activate
        && AlarmType::try_from(alarm.alarm).is_err()
    {
        let message = format!("etcdserver: unknown alarm type {}", alarm.alarm);
        return Err(ApplyError::new(Code::InvalidArgument, message.into()));
    }
    Ok(())
}

fn ops(txn: &TxnRequest) -> impl Iterator<Item = &RequestOp> {
    txn.success.iter().chain(&txn.failure)
}

fn nested(txn: &TxnRequest) -> impl Iterator<Item = &TxnRequest> {
    ops(txn).filter_map(|op| match &op.request {
        Some(Request::RequestTxn(inner)) => Some(inner),
        _ => None,
    })
}

fn nest(txn: TxnRequest) -> RequestOp {
    RequestOp { request: Some(Request::RequestTxn(txn)) }
}

fn depth(txn: &TxnRequest) -> usize {
    1 + nested(txn).map(depth).max().unwrap_or(0)
}

fn names_revision(op: &RequestOp) -> bool {
    matches!(&op.request, Some(Request::RequestRange(range)) if range.revision != 0)
}

fn top_level_put(txn: &TxnRequest) -> Option<&PutRequest> {
    ops(txn).find_map(|op| match &op.request {
        Some(Request::RequestPut(put)) => Some(put),
        _ => None,
    })
}

/// Returns a nested put of a transaction that has no top-level put.
fn hidden_put(txn: &TxnRequest) -> Option<&PutRequest> {
    if top_level_put(txn).is_some() {
        return None;
    }
    nested(txn).find_map(|inner| top_level_put(inner).or_else(|| hidden_put(inner)))
}

/// Returns whether, on some path, a put keeps the value or the lease of a key that the transaction
/// has deleted. `deleted` holds the ranges that may have been deleted so far.
fn keeps_deleted(txn: &TxnRequest, deleted: &mut Vec<KeyRange>) -> bool {
    let before = deleted.len();
    let mut in_branches = Vec::new();
    for branch in [&txn.success, &txn.failure] {
        for op in branch {
            match &op.request {
                Some(Request::RequestDeleteRange(delete)) => {
                    deleted.push(KeyRange::new(delete.key.clone(), delete.range_end.clone()));
                }
                Some(Request::RequestPut(put))
                    if needs_previous(put) && deleted.iter().any(|it| it.contains(&put.key)) =>
                {
                    return true;
                }
                Some(Request::RequestTxn(inner)) if keeps_deleted(inner, deleted) => return true,
                _ => {}
            }
        }
        in_branches.extend(deleted.drain(before..));
    }
    deleted.append(&mut in_branches);
    false
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::harness::{Member, del, exists, get, get_at, put, put_with, then, txn, txn_request};

    fn member(defers: bool) -> Member {
        let mut member = Member::new();
        for value in ["1", "2", "3"] {
            member.result(put("a", value)).unwrap();
        }
        if defers {
            member.machine.defer_reads_above(0, 0);
        }
        member
    }

    fn only(op: RequestOp) -> RequestOp {
        then(vec![op])
    }

    #[test]
    fn a_rewritten_transaction_is_unambiguous_and_has_the_same_effect_and_response() {
        let mut requests = Vec::new();
        for (key, revision) in [("a", 2), ("x", 2), ("a", 99), ("x", 99)] {
            for write in [put("b", "1"), only(put("b", "1")), only(only(put("b", "1")))] {
                let success = vec![get("a", ""), write.clone(), get_at("a", revision)];
                requests.push(txn(vec![exists(key)], success, vec![get_at("a", 3), write]));
            }
        }
        for (request, defers) in requests.iter().flat_map(|it| [(it, false), (it, true)]) {
            let mut plain = member(false);
            let mut member = member(defers);
            let mut rewritten = txn_request(request.clone());
            assert!(is_ambiguous(&rewritten));
            let rewrite = Rewrite::apply(&mut rewritten).unwrap();
            assert!(!is_ambiguous(&rewritten));
            let result = member.result(nest(rewritten)).map(|mut response| {
                rewrite.undo(&mut response);
                match response {
                    Response::Unfinished(rest) => rest.read(&member.shared.store).unwrap(),
                    response => response,
                }
            });
            assert_eq!(result, plain.result(request.clone()));
            assert_eq!(member.hash_kv(), plain.hash_kv());
        }
    }

    #[test]
    fn an_ordinary_transaction_is_proposed_unchanged() {
        let mut request = txn_request(txn(vec![], vec![put("a", "1")], vec![get("a", "")]));
        assert!(Rewrite::apply(&mut request).is_none());
    }

    #[test]
    fn the_deepest_transactions_can_still_be_decoded() {
        for levels in [TXN_DEPTH_MAX - 1, TXN_DEPTH_MAX] {
            let mut deep = txn_request((0..levels).fold(put("a", "1"), |op, _| only(op)));
            Rewrite::apply(&mut deep);
            let data = InternalRaftRequest { txn: Some(deep), ..Default::default() };
            InternalRaftRequest::decode(&data.encode_to_vec()[..]).unwrap();
        }
    }

    #[test]
    fn only_a_deletion_on_the_same_path_counts_for_a_put_that_keeps_the_value() {
        let keep = put_with("b", "", |put| put.ignore_value = true);
        let delete = del("a", "\0");
        for (success, failure, expected) in [
            (vec![delete.clone(), keep.clone()], vec![], true),
            (vec![], vec![only(delete.clone()), only(keep.clone())], true),
            (vec![keep.clone(), delete.clone()], vec![], false),
            (vec![delete.clone()], vec![keep], false),
            (vec![delete, put("b", "1")], vec![], false),
        ] {
            let request = txn_request(txn(vec![], success, failure));
            assert_eq!(keeps_deleted(&request, &mut Vec::new()), expected, "{request:?}");
        }
    }
}
