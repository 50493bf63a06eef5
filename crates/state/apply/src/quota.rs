//! The space quota: what a write costs, and whether it fits.
//!
//! Services check the quota before they propose. The state machine checks it again but only raises
//! the alarm, because sizes differ between members and must not decide whether an entry takes
//! effect.

use api::etcdserverpb::{InternalRaftRequest, PutRequest, RequestOp, TxnRequest, request_op};

/// The cost of a lease in bytes.
pub const LEASE_COST: u64 = 64;
/// The cost of a key in bytes, in addition to its name and value.
const KEY_OVERHEAD: u64 = 256;
const DEFAULT_BYTES: u64 = 2 << 30;

/// The size to which the backend may grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota(Option<u64>);

impl Quota {
    /// Interprets `--quota-backend-bytes`: a negative value disables the quota, and 0 selects the
    /// default of 2 GiB.
    pub fn new(bytes: i64) -> Quota {
        match u64::try_from(bytes) {
            Ok(0) => Quota(Some(DEFAULT_BYTES)),
            Ok(bytes) => Quota(Some(bytes)),
            Err(_) => Quota(None),
        }
    }

    pub fn bytes(self) -> Option<u64> {
        self.0
    }

    /// Returns whether a write of this cost fits in a backend of `size_in_use` bytes. A cost of 0
    /// always fits.
    pub fn fits(self, cost: u64, size_in_use: u64) -> bool {
        cost == 0 || self.0.is_none_or(|quota| size_in_use.saturating_add(cost) < quota)
    }
}

/// Returns the cost of a put in bytes.
pub fn put_cost(request: &PutRequest) -> u64 {
    KEY_OVERHEAD + request.key.len() as u64 + request.value.len() as u64
}

/// Returns the cost of a transaction, which is that of the puts in its more expensive branch.
pub fn txn_cost(request: &TxnRequest) -> u64 {
    let branch = |ops: &[RequestOp]| -> u64 { ops.iter().map(op_cost).sum() };
    branch(&request.success).max(branch(&request.failure))
}

/// Returns the cost of a Raft request in bytes.
pub(crate) fn cost(request: &InternalRaftRequest) -> u64 {
    if let Some(put) = &request.put {
        put_cost(put)
    } else if let Some(txn) = &request.txn {
        txn_cost(txn)
    } else if request.lease_grant.is_some() {
        LEASE_COST
    } else {
        0
    }
}

fn op_cost(op: &RequestOp) -> u64 {
    match &op.request {
        Some(request_op::Request::RequestPut(put)) => put_cost(put),
        Some(request_op::Request::RequestTxn(txn)) => txn_cost(txn),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::{del, put, txn, txn_request};

    #[test]
    fn a_transaction_costs_as_much_as_its_more_expensive_branch() {
        let inner = txn(vec![], vec![], vec![put("key", "12345")]);
        let outer = txn(vec![], vec![put("key", "1"), inner], vec![put("key", "12"), del("", "")]);
        let single = PutRequest { key: "key".into(), value: "12".into(), ..PutRequest::default() };
        assert_eq!(put_cost(&single), 261);
        assert_eq!(txn_cost(&txn_request(outer)), 260 + 264);
        assert_eq!(txn_cost(&TxnRequest::default()), 0);
    }

    #[test]
    fn the_quota_is_reached_at_equality() {
        let quota = Quota::new(1000);
        assert!(quota.fits(100, 899) && !quota.fits(100, 900));
        assert!(quota.fits(0, u64::MAX) && !quota.fits(1, u64::MAX));
        assert!(Quota::new(-1).fits(1, u64::MAX));
        assert_eq!(Quota::new(0).bytes(), Some(2_147_483_648));
    }
}
