//! Estimates the cost of a client's write, and makes it wait for its turn before it is proposed.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use api::{
    error::Error,
    etcdserverpb::{
        DeleteRangeRequest, PutRequest, TxnRequest, compare::CompareTarget,
        request_op::Request as Op,
    },
    ids::{LeaseId, RaftIndex},
    range::KeyRange,
};
use bytes::Bytes;
use member_core::fair::{
    self,
    admission::{WRITE_WINDOW_MIN, is_lease_object, is_long_write, rest_after_long_write},
};
use mvcc::{Meter, RangeQuery};
use prost::Message as _;

use super::{Proposal, Proposer};
use crate::{
    calls::{self, Need, Queue, Turn},
    failure::Failure,
    member_status::MemberStatus,
};

/// The memory of one decoded operation or comparison of a transaction.
const OP_BYTES: usize = 256;
/// The work of comparing a value and of deleting a key, in visited keys.
const VALUE_WORK: u64 = 4;
const DELETE_WORK: u64 = 8;
/// The bytes of stored values that take as long to read as one key takes to visit.
const BYTES_PER_KEY: usize = 200;
/// The ranges and values that are looked up for one request, and the bytes that may be read for that.
/// Further ones are assumed to be as large as they can be.
const LOOKUPS_MAX: usize = 256;
const LOOKUP_BYTES_MAX: usize = 4 << 20;
/// A write below this cost says how fast the cluster is, and is not worth holding back.
const SMALL_COST: u64 = WRITE_WINDOW_MIN / 32;
/// The interval at which a large write checks whether the backend has caught up.
const BACKEND_POLL: Duration = Duration::from_millis(2);

/// The estimated size of a write.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    bytes: usize,
    operations: usize,
    /// The work on ranges that must be done in log order, in visited keys.
    keys: u64,
    lookups: usize,
    lookup_bytes: usize,
    /// Whether the write takes no turn at all.
    is_exempt: bool,
    is_urgent: bool,
}

impl Demand {
    /// Returns the demand of a write of `bytes` that visits no ranges.
    pub(crate) fn of_bytes(bytes: usize) -> Demand {
        Demand { bytes, ..Demand::default() }
    }

    fn of(proposal: &Proposal, member: &MemberStatus) -> Demand {
        let mut demand = Demand::default();
        match proposal {
            Proposal::Put(put) => {
                demand.add_put(put, member);
                demand.is_urgent = is_lease_object(&put.key, demand.bytes);
            }
            Proposal::DeleteRange(delete) => demand.add_deletion(delete, member),
            Proposal::Txn(txn) => {
                demand.add_txn(txn, member);
                // Kubernetes compares the revision of the one object that it writes.
                if let ([compare], [only]) = (&txn.compare[..], &txn.success[..])
                    && let Some(Op::RequestPut(put)) = &only.request
                {
                    demand.is_urgent = demand.keys < VALUE_WORK
                        && put.key == compare.key
                        && is_lease_object(&put.key, demand.bytes);
                }
            }
            Proposal::Other(request) => {
                demand.bytes = request.encoded_len();
                // Health checks list the alarms.
                demand.is_exempt = request.alarm.is_some();
                if let Some(revoke) = &request.lease_revoke {
                    let keys = member.shared().lessor().lock().key_count(LeaseId(revoke.id));
                    demand.keys = DELETE_WORK * keys as u64;
                }
                // A revocation hands a lock to its next owner.
                demand.is_urgent = (demand.is_exempt || request.lease_revoke.is_some())
                    && !is_long_write(demand.keys);
            }
        }
        demand
    }

    /// Adds both branches, because the comparisons have not chosen one yet.
    fn add_txn(&mut self, txn: &TxnRequest, member: &MemberStatus) {
        self.operations += txn.compare.len() + txn.success.len() + txn.failure.len();
        for compare in &txn.compare {
            self.bytes += compare.encoded_len();
            let is_of_values = compare.target() == CompareTarget::Value;
            if is_of_values && compare.range_end.is_empty() {
                self.keys += (self.stored_bytes(&compare.key, member) / BYTES_PER_KEY) as u64;
            }
            let work = if is_of_values { VALUE_WORK } else { 1 };
            self.keys += work * self.keys_in(&compare.key, &compare.range_end, member);
        }
        for op in txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref()) {
            match op {
                Op::RequestRange(range) => self.bytes += range.key.len() + range.range_end.len(),
                Op::RequestPut(put) => self.add_put(put, member),
                Op::RequestDeleteRange(delete) => self.add_deletion(delete, member),
                Op::RequestTxn(inner) => self.add_txn(inner, member),
            }
        }
    }

    fn add_put(&mut self, put: &PutRequest, member: &MemberStatus) {
        let value =
            if put.ignore_value { self.stored_bytes(&put.key, member) } else { put.value.len() };
        self.bytes += put.key.len() + value;
    }

    /// Returns the size of a key's current version.
    fn stored_bytes(&mut self, key: &Bytes, member: &MemberStatus) -> usize {
        self.lookups += 1;
        if self.lookups > LOOKUPS_MAX || self.lookup_bytes > LOOKUP_BYTES_MAX {
            return member.limits().request_bytes_max;
        }
        let (query, mut meter) =
            (RangeQuery::new(KeyRange::Single(key.clone())), Meter::measure(usize::MAX));
        // The state machine reports a value that cannot be read.
        let _unreadable = member.shared().store().range_within(&query, &mut meter);
        self.lookup_bytes += meter.peak();
        meter.peak()
    }

    fn add_deletion(&mut self, delete: &DeleteRangeRequest, member: &MemberStatus) {
        self.bytes += delete.key.len() + delete.range_end.len();
        self.keys += DELETE_WORK * self.keys_in(&delete.key, &delete.range_end, member);
    }

    fn keys_in(&mut self, key: &Bytes, end: &Bytes, member: &MemberStatus) -> u64 {
        if end.is_empty() {
            return 0;
        }
        self.lookups += 1;
        if self.lookups > LOOKUPS_MAX {
            return member.shared().store().stats().keys as u64;
        }
        member.shared().store().keys_in(&KeyRange::new(key.clone(), end.clone())) as u64
    }

    fn cost(&self) -> u64 {
        fair::cost(self.bytes as u64, 0, self.keys) + self.operations as u64
    }
}

/// The turn of a write that may be proposed.
pub(crate) struct WriteTurn {
    turn: Option<Turn>,
    began: Instant,
    /// For a long write: the number of reads and the commit index when it began.
    long: Option<(u64, RaftIndex)>,
}

impl Proposer {
    /// Returns the demand of a proposal.
    pub(crate) fn demand(&self, proposal: &Proposal) -> Demand {
        Demand::of(proposal, &self.status)
    }

    /// Reserves the memory of the current call's write, and waits until it may be proposed. Returns
    /// `None` outside of a call, and if fair queuing is off.
    pub(crate) async fn take_turn(&self, demand: Demand) -> Result<Option<WriteTurn>, Failure> {
        let (cost, is_long) = (demand.cost(), is_long_write(demand.keys));
        let requested = calls::note(|call| {
            call.visited(demand.keys);
            // The request and the entry that is made of it exist at the same time.
            let need = if demand.is_urgent { Need::Urgent } else { Need::Ordinary };
            call.reserve(2 * demand.bytes + OP_BYTES * demand.operations, need)?;
            if demand.is_exempt {
                return Ok(None);
            }
            let queue = if is_long { Queue::LongWrite } else { Queue::Write };
            Ok::<_, Failure>(Turn::request(call.connection(), queue, cost, demand.is_urgent))
        });
        let Some(mut turn) = requested.transpose()?.flatten() else { return Ok(None) };
        if !turn.has_started() || (cost > SMALL_COST && self.is_backend_behind()) {
            // Boxing keeps the futures of writes that do not wait small.
            turn = Box::pin(self.wait_for_turn(turn)).await?;
        }
        let long = is_long.then(|| self.activity());
        Ok(Some(WriteTurn { turn: Some(turn), began: Instant::now(), long }))
    }

    /// Waits for as long as the member makes progress. Without that, the write times out as it would
    /// have after being proposed.
    async fn wait_for_turn(&self, turn: Turn) -> Result<Turn, Failure> {
        let client = calls::note(|call| call.client().clone()).expect("a call has taken the turn");
        let mut waiting = pin!(async {
            let turn = turn.wait(&client).await;
            while turn.cost() > SMALL_COST && self.is_backend_behind() {
                tokio::time::sleep(BACKEND_POLL).await;
            }
            turn
        });
        loop {
            let applied = self.status.progress().applied();
            match tokio::time::timeout(self.status.limits().request_timeout, &mut waiting).await {
                Ok(turn) => return self.check_pressure().map(|()| turn),
                Err(_) if self.status.progress().applied() > applied => {}
                Err(_) => return Err(Error::Timeout.into()),
            }
        }
    }

    fn is_backend_behind(&self) -> bool {
        self.window.pending_bytes() > self.status.limits().window_bytes_wait
    }

    fn activity(&self) -> (u64, RaftIndex) {
        (self.observers.metrics().ranges.get(), self.status.progress().committed())
    }

    /// Ends the turn of a write that has its outcome.
    pub(crate) fn end_turn(&self, turn: Option<WriteTurn>, succeeded: bool) {
        let Some(mut ended) = turn else { return };
        let (Some(turn), took) = (ended.turn.take(), ended.began.elapsed()) else { return };
        if let Some((reads, committed)) = ended.long {
            let now = self.activity();
            let has_others = now.0 > reads
                || now.1 > committed.next()
                || self.observers.metrics().proposals_pending.get() > 0;
            keep_for(turn, rest_after_long_write(took.as_micros() as u64, has_others));
        } else if succeeded && turn.cost() <= SMALL_COST {
            turn.observe_write(took);
        }
    }
}

impl Drop for WriteTurn {
    /// The entry of a cancelled write is still applied, so its turn lasts for the estimated time.
    fn drop(&mut self) {
        let Some(turn) = self.turn.take().filter(|turn| turn.cost() > SMALL_COST) else { return };
        let cost = turn.cost().min(WRITE_WINDOW_MIN << 10);
        keep_for(turn, cost + rest_after_long_write(cost, self.long.is_some()));
    }
}

/// Drops a turn after so many microseconds.
fn keep_for(turn: Turn, micros: u64) {
    if micros > 0 && tokio::runtime::Handle::try_current().is_ok() {
        executor::spawn(async move {
            tokio::time::sleep(Duration::from_micros(micros)).await;
            drop(turn);
        });
    }
}
