//! Draws invalid requests, each of which must fail with a specific error.

use api::etcdserverpb::{self as pb, request_op::Request};
use bytes::Bytes;
use rand::RngExt;

use super::Generator;
use crate::{
    differential::op::Op,
    requests::{op, put_op, put_request, range, success},
};

impl Generator {
    pub(super) fn fault(&mut self) -> Op {
        match self.rng.random_range(0..60) {
            0..5 => self.without_key(),
            5..10 => Op::Txn(self.overlapping()),
            10..14 => Op::Txn(self.crowded()),
            14..17 => self.unknown_lease(),
            17..21 => self.ignoring(),
            21..24 => Op::Txn(success(vec![pb::RequestOp { request: None }])),
            // Large requests are slow, so they are rare.
            24 => self.large(1_573_500),
            25 => self.large(2_097_200),
            26 => self.large(1_570_000),
            27..33 => {
                let mut range = self.range(false);
                range.revision = self.extreme();
                Op::Range(range)
            }
            33..36 => {
                // 3.5 accepts an unknown sort order and 3.6 rejects it, which is a known
                // difference.
                let mut range = self.range(false);
                range.sort_order = [3, -1, i32::MAX][self.rng.random_range(0..3)];
                Op::Range(range)
            }
            36..42 => Op::Txn(self.failing_inside()),
            42..48 => {
                let mut txn = self.txn();
                let mut compare = self.compare();
                compare.key = Bytes::new();
                txn.compare.push(compare);
                Op::Txn(txn)
            }
            _ => Op::LeaseRevoke(pb::LeaseRevokeRequest { id: self.extreme() }),
        }
    }

    fn without_key(&mut self) -> Op {
        match self.rng.random_range(0..4) {
            0 => Op::Put(pb::PutRequest { key: Bytes::new(), ..self.put() }),
            1 => {
                Op::DeleteRange(pb::DeleteRangeRequest { key: Bytes::new(), ..self.delete_range() })
            }
            2 => Op::Range(pb::RangeRequest { key: Bytes::new(), ..self.range(false) }),
            _ => {
                let put = pb::PutRequest { key: Bytes::new(), ..self.put() };
                Op::Txn(success(vec![put_op(put)]))
            }
        }
    }

    /// Returns a transaction that changes one key twice.
    fn overlapping(&mut self) -> pb::TxnRequest {
        let key = self.key();
        let put =
            put_op(pb::PutRequest { key: key.clone(), value: self.value(), ..Default::default() });
        let delete = pb::DeleteRangeRequest { key, ..Default::default() };
        let delete = op(Request::RequestDeleteRange(delete));
        let nested = op(Request::RequestTxn(success(vec![put.clone()])));
        let ops = match self.rng.random_range(0..5) {
            0 => vec![put.clone(), put],
            1 => vec![put, delete],
            2 => vec![delete, nested],
            3 => vec![nested.clone(), nested],
            _ => vec![nested, put],
        };
        if self.rng.random() {
            pb::TxnRequest { failure: ops, ..Default::default() }
        } else {
            success(ops)
        }
    }

    /// Returns a transaction just below, at or above the limit of 128 operations.
    fn crowded(&mut self) -> pb::TxnRequest {
        let count = self.rng.random_range(127..130);
        let ranges = |count| vec![range("a/001"); count];
        match self.rng.random_range(0..4) {
            0 => success(ranges(count)),
            1 => pb::TxnRequest { failure: ranges(count), ..Default::default() },
            2 => pb::TxnRequest {
                compare: (0..count).map(|_| self.compare()).collect(),
                ..Default::default()
            },
            _ => success(vec![op(Request::RequestTxn(success(ranges(count - 1))))]),
        }
    }

    fn unknown_lease(&mut self) -> Op {
        let lease = 4_242_424_242;
        Op::Put(pb::PutRequest { lease, ignore_lease: false, ..self.put() })
    }

    fn ignoring(&mut self) -> Op {
        let put = pb::PutRequest { key: self.key(), ..Default::default() };
        Op::Put(match self.rng.random_range(0..3) {
            0 => pb::PutRequest { ignore_value: true, value: "v".into(), ..put },
            1 => pb::PutRequest { ignore_lease: true, lease: self.extreme(), ..put },
            _ => {
                let key = format!("never/{}", self.rng.random_range(0..1000)).into();
                pb::PutRequest { ignore_value: true, ignore_lease: true, key, ..put }
            }
        })
    }

    fn large(&mut self, size: usize) -> Op {
        let key = self.key();
        Op::Put(pb::PutRequest { key, value: vec![b'L'; size].into(), ..Default::default() })
    }

    /// Returns a transaction in which an operation of either branch fails, so that it must have no
    /// effect.
    fn failing_inside(&mut self) -> pb::TxnRequest {
        let mut txn = self.txn();
        let request = match self.rng.random_range(0..3) {
            0 => {
                let mut range = self.range(false);
                range.revision = self.revision + 1;
                op(Request::RequestRange(range))
            }
            1 => {
                put_op(pb::PutRequest { lease: 4_242_424_242, ..put_request("unknown lease", "") })
            }
            _ => put_op(pb::PutRequest { ignore_value: true, ..put_request("never there", "") }),
        };
        // Puts are added to both branches, so neither may have an open-ended deletion.
        if super::deletes_to_the_end(&txn) {
            txn = pb::TxnRequest { compare: txn.compare, ..Default::default() };
        }
        txn.success.push(request.clone());
        txn.failure.insert(0, request);
        txn
    }
}
