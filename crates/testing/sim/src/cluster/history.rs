//! The record of a run: the clients' requests and responses, and the committed Raft log.

mod check;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use crate::model::Caller;
use api::{
    etcdserverpb::{InternalRaftRequest, RangeRequest},
    raftpb::Entry,
};
use apply::Response;
use backend::{Bucket, Op};
use mvcc::RangeResult;

use super::{client::Claim, clocks::Clocks};
use crate::{
    tally::ran,
    verdict::{Check, RunError, fail},
};

pub(super) enum Call {
    /// A write, which goes through Raft.
    Change(Box<InternalRaftRequest>),
    /// A linearizable read.
    Read(RangeRequest),
    /// A serializable read.
    LocalRead(RangeRequest),
    /// A renewal of this lease.
    Renewal(i64),
}

/// A renewal at a member that had applied the Raft log up to `position`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Renewal {
    pub(super) lease: i64,
    pub(super) at_us: u64,
    pub(super) position: u64,
}

/// A lessor's decision that a lease has expired.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expiry {
    pub(super) lease: i64,
    pub(super) member: u64,
    pub(super) decided_us: u64,
    /// The member's applied index at the decision. It knew of no later grant.
    pub(super) applied: u64,
    /// When the revocation was proposed.
    pub(super) proposed_us: u64,
}

pub(super) enum Reply {
    Changed(Box<Result<Response, apply::ApplyError>>),
    /// The result of a read at a member that had applied the Raft log up to `position`.
    Read {
        position: u64,
        response: Result<RangeResult, String>,
    },
    Renewed(Renewal),
    /// The lease does not exist at a member that had applied the Raft log up to `position`.
    Gone {
        lease: i64,
        position: u64,
    },
    /// The request will never take effect, or the client has given up.
    Refused,
}

pub(super) struct Operation {
    pub(super) call: Call,
    caller: Caller,
    pub(super) began_us: u64,
    /// The time and the content of the response, or `None` if the outcome is unknown.
    pub(super) ended: Option<(u64, Reply)>,
}

struct Committed {
    entry: Entry,
    /// A checksum of its changes to the backend.
    ops: u32,
    /// When the first member applied it.
    at_us: u64,
}

#[derive(Default)]
pub(super) struct History {
    operations: Vec<Operation>,
    /// The number of operations that have a response.
    completed: u64,
    log: Vec<Committed>,
    /// The index in `operations` of each write, by request ID.
    pub(super) by_id: BTreeMap<u64, usize>,
    /// The IDs of the writes whose clients left before their members knew a leader.
    pub(super) abandoned: BTreeSet<u64>,
    /// The revocations that a lessor has proposed, by request ID.
    pub(super) expiries: BTreeMap<u64, Expiry>,
    pub(super) clocks: Clocks,
    /// The bytes that were left of the responding member's quota, by request ID.
    pub(super) room: BTreeMap<u64, u64>,
    /// The compact revisions that members had, each after its applied index. Allowances of watchers
    /// rest on them, so the model must confirm them.
    pub(super) compacted: BTreeSet<(u64, i64)>,
    /// The number of writes, and of linearizable reads, that have a result.
    pub(super) served: (u64, u64),
    /// The conditions to check for each operation.
    claims: BTreeMap<usize, Vec<Claim>>,
}

impl History {
    pub(super) fn begin(&mut self, call: Call, caller: Caller, began_us: u64) -> usize {
        self.operations.push(Operation { call, caller, began_us, ended: None });
        self.operations.len() - 1
    }

    pub(super) fn end(&mut self, operation: usize, ended_us: u64, reply: Reply) {
        let operation = &mut self.operations[operation];
        assert!(operation.ended.is_none(), "sim: an operation has one response");
        match (&operation.call, &reply) {
            (Call::Change(_), Reply::Changed(_)) => self.served.0 += 1,
            (Call::Read(_), Reply::Read { .. }) => self.served.1 += 1,
            _ => {}
        }
        operation.ended = Some((ended_us, reply));
        self.completed += 1;
    }

    pub(super) fn call(&self, operation: usize) -> &Call {
        &self.operations[operation].call
    }

    pub(super) fn caller(&self, operation: usize) -> &Caller {
        &self.operations[operation].caller
    }

    pub(super) fn claim(&mut self, operation: usize, claim: Claim) {
        self.claims.entry(operation).or_default().push(claim);
    }

    /// Returns the number of operations, and the number of those that have a response.
    pub(super) fn counts(&self) -> (u64, u64) {
        (self.operations.len() as u64, self.completed)
    }

    /// Returns the longest time that a write or a linearizable read has taken, or `None` if one has
    /// failed. Only those that began in this period count.
    pub(super) fn longest_wait_us(&self, began_us: std::ops::Range<u64>) -> Option<u64> {
        let needs_quorum = |it: &&Operation| matches!(it.call, Call::Change(_) | Call::Read(_));
        let operations = self.operations.iter().filter(|it| began_us.contains(&it.began_us));
        operations.filter(needs_quorum).try_fold(0, |longest, it| match it.ended {
            None | Some((_, Reply::Refused)) => None,
            Some((ended_us, _)) => Some((ended_us - it.began_us).max(longest)),
        })
    }

    pub(super) fn kinds(&self) -> BTreeMap<&'static str, u64> {
        let mut kinds = BTreeMap::new();
        for operation in &self.operations {
            let kind = match operation.call {
                Call::Change(_) => "changes",
                Call::Read(_) => "linearizable reads",
                Call::LocalRead(_) => "serializable reads",
                Call::Renewal(_) => "renewals of leases",
            };
            *kinds.entry(kind).or_default() += 1;
        }
        kinds
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.log.iter().map(|committed| &committed.entry)
    }

    /// Returns the length of the committed log.
    pub(super) fn committed(&self) -> u64 {
        self.log.len() as u64
    }

    /// Records that a member has applied an entry, and checks that all members apply the same
    /// entries with the same effects.
    pub(super) fn applied(
        &mut self,
        member: u64,
        entry: Entry,
        ops: &[Op],
        at_us: u64,
    ) -> Result<(), RunError> {
        let hash = hash_ops(ops);
        let index = entry.index;
        if index == self.committed() + 1 {
            self.log.push(Committed { entry, ops: hash, at_us });
            return Ok(());
        }

        ran(Check::LogsMatch);
        let Some(known) = (index as usize).checked_sub(1).and_then(|at| self.log.get(at)) else {
            let what = format!("member {member} applied entry {index} before those under it");
            return fail(Check::LogsMatch, what);
        };
        if known.entry != entry {
            let what = format!("member {member} applied another entry {index} than others before");
            return fail(Check::LogsMatch, what);
        }

        ran(Check::EqualEffects);
        if known.ops != hash {
            let what = format!("entry {index} has another effect on member {member}: {ops:?}");
            return fail(Check::EqualEffects, what);
        }
        Ok(())
    }

    /// Returns the bounds for the index of a state at `at_us`: the last write that was acknowledged
    /// by then, and the last entry before any write that was requested later.
    pub(super) fn moment(&self, positions: &BTreeMap<usize, u64>, at_us: u64) -> (u64, u64) {
        let mut least = 0;
        let mut most = u64::MAX;
        for (at, index) in positions {
            let operation = &self.operations[*at];
            if !matches!(operation.call, Call::Change(_)) {
                continue;
            }
            if operation.ended.as_ref().is_some_and(|(ended_us, _)| *ended_us <= at_us) {
                least = least.max(*index);
            }
            if operation.began_us > at_us {
                most = most.min(index - 1);
            }
        }
        (least, most)
    }
}

fn hash_ops(ops: &[Op]) -> u32 {
    let mut hash = 0;
    let mut add = |bytes: &[u8]| {
        hash = crc32c::crc32c_append(hash ^ bytes.len() as u32, bytes);
    };
    // Members save their v2 stores at different times, so that bucket may differ.
    let mut rows: Vec<_> =
        ops.iter().flat_map(Op::rows).filter(|op| op.bucket() != Bucket::V2).collect();
    rows.sort_by_key(|op| op.bucket() as usize);
    for op in rows {
        add(op.bucket().name().as_bytes());
        add(op.key());
        add(op.value().map_or(b"deleted", |value| value));
    }
    hash
}
