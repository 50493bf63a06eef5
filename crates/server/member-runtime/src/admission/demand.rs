//! Estimates the memory and the work of a write, and refuses a transaction whose work in log order
//! is out of all proportion to the key space.

use api::{
    error::{Code, Error},
    etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest, request_op::Request as Op},
    ids::{LeaseId, Revision},
    range::KeyRange,
};
use apply::{Permit, txn::comparison_passes};
use auth::Identity;
use bytes::Bytes;
use member_core::fair::{
    self,
    admission::{
        COMPARED_BYTES_MAX, OVERLAP_MAX, VISITS_MAX, is_lease_object, is_long_write, overlap,
    },
    memory::SMALL_BYTES,
};
use mvcc::{Meter, RangeQuery, ReadError};
use prost::Message as _;

use crate::{
    calls::{self, Need},
    common::{Proposal, RpcError},
    status::MemberStatus,
};

/// The memory of one decoded operation or comparison of a transaction.
const OP_BYTES: usize = 256;
/// The memory by which a deletion enlarges the key index until it is compacted.
const TOMBSTONE_BYTES: usize = 64;
/// The memory outside the budget suffices to delete this many keys.
const FEW_KEYS: usize = 50_000;
/// The work of comparing a value and of deleting a key, in visited keys.
const VALUE_WORK: u64 = 4;
const DELETE_WORK: u64 = 8;
/// The bytes of stored values that take as long to read as one key takes to visit.
const BYTES_PER_KEY: usize = 200;
/// The values that are looked up for one request, and the bytes that may be read for that. Further
/// ones are assumed to be as large as they can be.
const LOOKUPS_MAX: usize = 256;
const LOOKUP_BYTES_MAX: usize = 4 << 20;

/// What a pass over a range does with each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    Revisions,
    Values,
    Deletion,
}

/// The estimated size of a write.
#[derive(Debug, Default)]
pub(super) struct Demand {
    bytes: usize,
    /// The part of `bytes` that is copied from stored values.
    copied: usize,
    operations: usize,
    /// The most keys that its ranges delete.
    deleted: usize,
    /// Whether it attaches a key to a lease.
    attaches: bool,
    /// The work that must be done in log order, in visited keys.
    keys: u64,
    /// Whether the write takes no turn at all.
    pub(super) is_exempt: bool,
    pub(super) is_urgent: bool,
    /// The stored values that it depends on, and that were not counted because they are not in
    /// memory.
    pub(super) missing: Vec<Revision>,
}

impl Demand {
    /// Returns the demand of a write of `bytes` that visits no ranges.
    pub(super) fn of_bytes(bytes: usize) -> Demand {
        Demand { bytes, ..Demand::default() }
    }

    /// Returns the demand of a write by `who`, or refuses it because it is too expensive or
    /// depends on a corrupt value.
    pub(super) fn of(
        write: &Proposal,
        member: &MemberStatus,
        who: &Identity,
        may_wait: bool,
    ) -> Result<Demand, RpcError> {
        let demand = Demand::default();
        let passes = Vec::new();
        let mut estimate = Estimate {
            member,
            may_wait,
            demand,
            passes,
            lookups: 0,
            lookup_bytes: 0,
            is_corrupt: false,
        };

        match write {
            Proposal::Put(put) => {
                estimate.add_put(put);
                estimate.demand.is_urgent = is_lease_object(&put.key, estimate.demand.bytes);
            }
            Proposal::DeleteRange(delete) => {
                estimate.add_deletion(delete);
                estimate.count_passes()?;
            }
            Proposal::Txn(txn) => {
                estimate.add_comparisons(txn);
                estimate.add_txn(txn);
                if let Err(refusal) = estimate.count_passes() {
                    // A user who may not use these ranges learns nothing about their size.
                    let auth = member.shared.auth();
                    let lessor = &member.shared.lessor;
                    if auth.is_enabled() {
                        Permit { auth: &auth, lessor, who }.txn(txn)?;
                    }
                    return Err(refusal);
                }

                // Kubernetes compares the revision of the one object that it writes.
                if let ([compare], [only]) = (&txn.compare[..], &txn.success[..])
                    && let Some(Op::RequestPut(put)) = &only.request
                {
                    estimate.demand.is_urgent = estimate.demand.keys < VALUE_WORK
                        && put.key == compare.key
                        && is_lease_object(&put.key, estimate.demand.bytes);
                }
            }
            Proposal::Other(request) => {
                let demand = &mut estimate.demand;
                demand.bytes = request.encoded_len();
                // Health checks list the alarms.
                demand.is_exempt = request.alarm.is_some();
                if let Some(revoke) = &request.lease_revoke {
                    let keys = member.shared.lessor.lock().key_count(LeaseId(revoke.id));
                    demand.keys = DELETE_WORK * keys as u64;
                }
                // A revocation hands a lock to its next owner.
                demand.is_urgent = (demand.is_exempt || write.revokes()) && !demand.is_long();
            }
        }

        if estimate.is_corrupt {
            return Err(Error::Corrupt.into());
        }
        Ok(estimate.demand)
    }

    /// Charges the write to the current call, and reserves its memory.
    pub(super) fn reserve_memory(&self) -> Result<(), RpcError> {
        let reserved = calls::note(|call| {
            call.visited(self.keys);
            let need = if self.is_urgent { Need::Urgent } else { Need::Ordinary };
            // The request and the entry that is made of it exist at the same time.
            let decoded = OP_BYTES * self.operations;
            call.connection.check_fits("the request", 2 * self.bytes + decoded)?;
            // A large request has waited for its memory before it was read.
            let is_reserved = self.bytes > SMALL_BYTES.max(decoded);
            if is_reserved { Ok(()) } else { call.reserve(self.bytes + decoded, need) }
        });
        reserved.unwrap_or(Ok(()))
    }

    /// Refuses a write whose copied values or tombstones would not fit once it is committed.
    pub(super) fn check_growth(&self, member: &MemberStatus) -> Result<(), RpcError> {
        let attaches = self.attaches && !self.is_urgent;
        let check = |call: &mut calls::Record| {
            let most = FEW_KEYS + call.connection.clients.spare_memory() / TOMBSTONE_BYTES;
            if self.deleted > most {
                return Err(call.connection.too_large(format!(
                    "etcdserver: the member has memory to delete only {most} keys at once; delete them in \
                     parts and compact after each, or give the member more memory"
                )));
            }
            // An expiry cannot be refused, so its memory must remain from the start.
            if attaches && member.shared.lessor.lock().attached > most {
                let text = "etcdserver: the member would lack the memory to delete more keys with leases when they \
                            expire; delete keys and compact, or give the member more memory";
                return Err(call.connection.too_large(text.into()));
            }
            call.reserve(self.copied, Need::Ordinary)
        };
        (attaches || self.is_long() || self.copied > SMALL_BYTES)
            .then(|| calls::note(check))
            .flatten()
            .unwrap_or(Ok(()))
    }

    pub(super) fn cost(&self) -> u64 {
        fair::cost(self.bytes as u64, 0, self.keys) + self.operations as u64
    }

    /// Returns the part of the cost that visits keys.
    pub(super) fn cost_of_visits(&self) -> u64 {
        fair::cost(0, 0, self.keys) - fair::CALL_COST
    }

    pub(super) fn is_long(&self) -> bool {
        is_long_write(self.keys)
    }
}

/// A demand that is being added up.
struct Estimate<'a> {
    member: &'a MemberStatus,
    /// Whether a lookup may wait for the disk.
    may_wait: bool,
    demand: Demand,
    /// The passes over ranges of more than one key.
    passes: Vec<(KeyRange, Pass)>,
    lookups: usize,
    lookup_bytes: usize,
    /// Whether a lookup has found a corrupt value, so that applying the write could end the member.
    is_corrupt: bool,
}

impl Estimate<'_> {
    fn add_comparisons(&mut self, txn: &TxnRequest) {
        for (range, reads_values) in comparison_passes(txn) {
            match range {
                KeyRange::Single(key) => {
                    self.demand.keys += (self.stored_bytes(&key) / BYTES_PER_KEY) as u64;
                }
                range if reads_values => self.passes.push((range, Pass::Values)),
                range => self.passes.push((range, Pass::Revisions)),
            }
        }
    }

    /// Adds both branches, because the comparisons have not chosen one yet.
    fn add_txn(&mut self, txn: &TxnRequest) {
        self.demand.operations += txn.compare.len() + txn.success.len() + txn.failure.len();
        self.demand.bytes += txn.compare.iter().map(|it| it.encoded_len()).sum::<usize>();
        for op in txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref()) {
            match op {
                // The state machine leaves long reads to the reader threads.
                Op::RequestRange(it) => self.demand.bytes += it.key.len() + it.range_end.len(),
                Op::RequestPut(put) => self.add_put(put),
                Op::RequestDeleteRange(delete) => self.add_deletion(delete),
                Op::RequestTxn(inner) => self.add_txn(inner),
            }
        }
    }

    fn add_put(&mut self, put: &PutRequest) {
        // This size is reserved, so an upper bound would refuse transactions that fit.
        let value = if put.ignore_value { self.look_up(&put.key) } else { put.value.len() };
        self.demand.bytes += put.key.len() + value;
        self.demand.attaches |= put.lease != 0;
        self.demand.copied += if put.ignore_value { value } else { 0 };
    }

    fn add_deletion(&mut self, delete: &DeleteRangeRequest) {
        self.demand.bytes += delete.key.len() + delete.range_end.len();
        if !delete.range_end.is_empty() {
            let range = KeyRange::new(delete.key.clone(), delete.range_end.clone());
            self.passes.push((range, Pass::Deletion));
        }
    }

    /// Returns the size of a key's current version, or an upper bound after many lookups.
    fn stored_bytes(&mut self, key: &Bytes) -> usize {
        self.lookups += 1;
        if self.lookups > LOOKUPS_MAX || self.lookup_bytes > LOOKUP_BYTES_MAX {
            return self.member.limits.request_bytes_max;
        }
        self.look_up(key)
    }

    fn look_up(&mut self, key: &Bytes) -> usize {
        let query = RangeQuery::new(KeyRange::Single(key.clone()));
        // The size of a large value is known without its pieces, but not whether they are intact.
        let mut meter = match self.lookup_bytes > LOOKUP_BYTES_MAX {
            true => Meter::measure(usize::MAX),
            false => Meter::up_to(usize::MAX),
        };
        if !self.may_wait {
            meter = meter.without_waiting();
        }

        let read = self.member.shared.store.range_within(&query, &mut meter);
        self.is_corrupt |= matches!(read, Err(ReadError::Storage(error)) if error.is_corruption());
        self.demand.missing.extend(meter.take_missing());
        self.lookup_bytes += meter.peak;
        meter.peak
    }

    /// Adds the work of the passes. Passes that hardly overlap are bounded by the size of the key
    /// space, and are never refused.
    fn count_passes(&mut self) -> Result<(), RpcError> {
        if self.passes.is_empty() {
            return Ok(());
        }

        let store = &self.member.shared.store;
        let is_repetitive = overlap(self.passes.iter().map(|(range, _)| range)) > OVERLAP_MAX;
        let mut visits = 0;
        let mut values = 0;
        let mut deleted = 0;
        for (range, pass) in &self.passes {
            visits += store.entries_in(range) as u64;
            if is_repetitive && visits > VISITS_MAX {
                return Err(too_expensive(&format!("visit more than {VISITS_MAX} keys")));
            }
            match pass {
                Pass::Revisions => {}
                Pass::Values => values += store.keys_in(range) as u64,
                Pass::Deletion => deleted += store.keys_in(range) as u64,
            }
        }

        // The index has no sizes of values, so the smaller of two upper bounds stands for them.
        let of_values = self.passes.iter().filter(|(_, pass)| *pass == Pass::Values);
        let depth = overlap(of_values.map(|(range, _)| range));
        let bytes = u64::min(
            values.saturating_mul(self.member.limits.request_bytes_max as u64),
            self.member.progress.db_counted().saturating_mul(depth as u64),
        );
        if depth > OVERLAP_MAX && bytes > COMPARED_BYTES_MAX {
            return Err(too_expensive(&format!("read more than {COMPARED_BYTES_MAX} bytes")));
        }

        self.demand.deleted = store.stats().keys.min(deleted as usize);
        self.demand.keys += visits + (VALUE_WORK - 1) * values + (DELETE_WORK - 1) * deleted;
        Ok(())
    }
}

fn too_expensive(work: &str) -> RpcError {
    let message = format!(
        "oxetcd: the transaction was refused because it would delay all other writes: more than \
         {OVERLAP_MAX} of the ranges that it compares or deletes overlap, and it may {work}; merge the \
         ranges or split the transaction"
    );
    RpcError::new(Code::ResourceExhausted, message.into())
}
