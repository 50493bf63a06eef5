//! `txn-put`, `txn-k8s`, `txn-mixed`: transactions.

use crate::{
    args::load::{PutArgs, TxnMixedArgs, TxnPutArgs},
    grpc::{CallError, Keep, Method, frame_into},
    load::{Call, KeySpace, Recorder, Requests, Source, Values},
    verbs::kv::bounds,
};
use anyhow::{Result, ensure};
use api::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
    request_op::Request, response_op::Response,
};
use bytes::{Bytes, BytesMut};
use client::kv::written_at;
use prost::Message as _;
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};

pub(super) fn put(key: Bytes, value: Bytes) -> RequestOp {
    put_with_lease(key, value, 0)
}

/// Returns a put. A lease of 0 means no lease.
pub(super) fn put_with_lease(key: Bytes, value: Bytes, lease: i64) -> RequestOp {
    let put = PutRequest { key, value, lease, ..PutRequest::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

/// Returns a delete. An empty `range_end` selects one key.
pub(super) fn delete(key: Bytes, range_end: Bytes) -> RequestOp {
    let delete = DeleteRangeRequest { key, range_end, prev_kv: false };
    RequestOp { request: Some(Request::RequestDeleteRange(delete)) }
}

/// Returns a read. An empty `range_end` selects one key.
pub(super) fn range(key: Bytes, range_end: Bytes) -> RequestOp {
    let range = RangeRequest { key, range_end, ..RangeRequest::default() };
    RequestOp { request: Some(Request::RequestRange(range)) }
}

/// Transactions of several puts. They use consecutive keys, because etcd rejects duplicate keys.
#[derive(Debug)]
pub(crate) struct Puts {
    source: Source,
    ops: u64,
}

impl Puts {
    pub(crate) fn new(args: &TxnPutArgs) -> Result<Self> {
        let ops = args.txn_ops as u64;
        ensure!(ops > 0, "--txn-ops must be greater than zero");
        ensure!(ops <= args.put.keys.key_space_size, "--txn-ops must not exceed --key-space-size");
        let source = args.put.source()?;
        if args.put.keys.sequential {
            return Ok(Self::filling(source.space, source.values, ops));
        }
        Ok(Self { source, ops })
    }

    /// Returns transactions that write every key of `space` in order, `ops` at a time.
    pub(crate) fn filling(space: KeySpace, values: Values, ops: u64) -> Self {
        Self { source: Source::filling(space, values, ops), ops }
    }

    /// Begins a fill at key `first`.
    pub(crate) fn starting_at(mut self, first: u64) -> Self {
        self.source.picker.first = first;
        self
    }
}

impl Requests for Puts {
    fn next(&mut self, message: &mut BytesMut) -> Call {
        let Source { space, picker, values } = &mut self.source;
        let ticket = picker.pick();
        let keys = (0..self.ops).map(|i| (ticket + i) % space.len());
        let success = keys.map(|number| put(space.key(number), values.next())).collect();
        frame_into(&TxnRequest { success, ..TxnRequest::default() }, message);
        Call { method: Method::Txn, ticket }
    }
}

/// Updates as Kubernetes makes them: put the key if it still has the last seen revision, and get it
/// otherwise. A key that has not been seen is assumed to be absent, as in a create.
#[derive(Debug)]
pub(crate) struct Updates {
    source: Source,
    /// The last seen revision of each key.
    seen: Vec<i64>,
}

impl Updates {
    pub(crate) fn new(args: &PutArgs) -> Result<Self> {
        let source = args.source()?;
        Ok(Self { seen: vec![0; usize::try_from(source.space.len())?], source })
    }
}

impl Requests for Updates {
    fn next(&mut self, message: &mut BytesMut) -> Call {
        let Source { space, picker, values } = &mut self.source;
        let ticket = picker.pick();
        let key = space.key(ticket);
        let txn = TxnRequest {
            compare: vec![written_at(key.clone(), self.seen[ticket as usize])],
            success: vec![put(key.clone(), values.next())],
            failure: vec![range(key, Bytes::new())],
        };
        frame_into(&txn, message);
        Call { method: Method::Txn, ticket }
    }

    fn keep(&self) -> Keep {
        Keep::Message
    }

    fn responded(
        &mut self,
        ticket: u64,
        response: Bytes,
        recorder: &mut Recorder,
    ) -> Result<(), CallError> {
        let broken =
            |what: &str| CallError::Transport(format!("invalid transaction response: {what}"));
        let response = TxnResponse::decode(response).map_err(|error| broken(&error.to_string()))?;
        let revision = if response.succeeded {
            response.header.ok_or_else(|| broken("no header"))?.revision
        } else {
            recorder.count("conflicts", 1);
            let first = response.responses.into_iter().next().and_then(|op| op.response);
            let Some(Response::ResponseRange(found)) = first else {
                return Err(broken("no range"));
            };
            match found.kvs.first() {
                Some(kv) => kv.decode().map_err(|error| broken(&error.to_string()))?.mod_revision,
                None => 0,
            }
        };
        // The responses to two updates of one key may arrive in either order.
        let seen = &mut self.seen[ticket as usize];
        *seen = revision.max(*seen);
        Ok(())
    }
}

/// A random mix of read and write transactions.
#[derive(Debug)]
pub(crate) struct Mixed {
    source: Source,
    span: u64,
    read_share: f64,
    rng: SmallRng,
}

impl Mixed {
    pub(crate) fn new(args: &TxnMixedArgs) -> Result<Self> {
        ensure!(args.span > 0, "--span must be greater than zero");
        Ok(Self {
            source: args.put.source()?,
            span: args.span,
            read_share: args.rw_ratio / (1.0 + args.rw_ratio),
            rng: SmallRng::seed_from_u64(args.put.load.seed),
        })
    }
}

impl Requests for Mixed {
    fn next(&mut self, message: &mut BytesMut) -> Call {
        let Source { space, picker, values } = &mut self.source;
        let ticket = picker.pick();
        let op = if self.rng.random_bool(self.read_share) {
            let (key, end) = bounds(space, ticket, self.span);
            range(key, end)
        } else {
            put(space.key(ticket), values.next())
        };
        frame_into(&TxnRequest { success: vec![op], ..TxnRequest::default() }, message);
        Call { method: Method::Txn, ticket }
    }
}

#[cfg(test)]
mod tests;
