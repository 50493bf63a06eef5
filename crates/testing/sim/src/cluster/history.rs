//! The record of a run: requests and answers of clients, and the committed log.

mod check;

use std::collections::BTreeMap;

pub(super) use crate::model::Who;
use api::{
    etcdserverpb::{InternalRaftRequest, RangeRequest},
    raftpb::Entry,
};
use apply::Response;
use backend::{Bucket, Op};
use mvcc::RangeAnswer;

use super::{client::Claim, swarm::Swarm};

/// What a client asks for.
pub(super) enum Asked {
    /// Something that goes through the log.
    Change(Box<InternalRaftRequest>),
    /// A read of the latest state.
    Read(RangeRequest),
    /// A read of whatever the asked member has.
    LocalRead(RangeRequest),
    /// The whole time of a lease again.
    Renewal(i64),
}

/// A renewal, at a member that had applied the log up to `position`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Renewal {
    pub(super) lease: i64,
    pub(super) at_us: u64,
    pub(super) position: u64,
}

/// A lessor's decision that a lease has ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expiry {
    pub(super) lease: i64,
    pub(super) member: u64,
    pub(super) decided_us: u64,
    /// What the member had applied by then: it knows of no later grant.
    pub(super) applied: u64,
    /// When the revocation was proposed.
    pub(super) proposed_us: u64,
}

/// What a client was told.
pub(super) enum Told {
    /// The answer to a change.
    Changed(Box<Result<Response, apply::ApplyError>>),
    /// The answer to a read, by a member that had applied the log up to an index.
    Read { position: u64, answer: Result<RangeAnswer, String> },
    /// A lease lives on.
    Renewed(Renewal),
    /// There is no such lease, said by a member that had applied the log up to an index.
    Gone { lease: i64, position: u64 },
    /// It will never happen, or the client has given up.
    Refused,
}

/// One operation of a client.
pub(super) struct Operation {
    pub(super) asked: Asked,
    /// In whose name.
    who: Who,
    pub(super) began_us: u64,
    /// When the answer came, and what it was; none for one that nobody knows the outcome of.
    pub(super) ended: Option<(u64, Told)>,
}

/// One committed entry.
struct Committed {
    entry: Entry,
    /// What it did to the store.
    ops: u32,
    /// When the first member applied it.
    at_us: u64,
}

/// Everything that was seen of a run.
#[derive(Default)]
pub(super) struct History {
    operations: Vec<Operation>,
    /// So many of them are answered.
    answered: u64,
    log: Vec<Committed>,
    /// Changes by the id of their request.
    pub(super) by_id: BTreeMap<u64, usize>,
    /// Revokes that a lessor asked for, by request id.
    pub(super) expiries: BTreeMap<u64, Expiry>,
    /// Jumps of clocks: the member, when, and how far in milliseconds.
    pub(super) jumps: Vec<(u64, u64, u64)>,
    /// Whether clocks drift.
    drift: bool,
    /// Whether members have a quota.
    has_quota: bool,
    /// What must hold where an operation was answered.
    claims: BTreeMap<usize, Vec<Claim>>,
}

impl History {
    /// Creates an empty history for a run.
    pub(super) fn new(swarm: &Swarm) -> History {
        History { drift: swarm.drift, has_quota: swarm.quota_bytes.is_some(), ..History::default() }
    }

    pub(super) fn begin(&mut self, asked: Asked, who: Who, began_us: u64) -> usize {
        self.operations.push(Operation { asked, who, began_us, ended: None });
        self.operations.len() - 1
    }

    pub(super) fn end(&mut self, operation: usize, ended_us: u64, told: Told) {
        let operation = &mut self.operations[operation];
        assert!(operation.ended.is_none(), "sim: an operation is answered once");
        operation.ended = Some((ended_us, told));
        self.answered += 1;
    }

    pub(super) fn asked(&self, operation: usize) -> &Asked {
        &self.operations[operation].asked
    }

    pub(super) fn who(&self, operation: usize) -> &Who {
        &self.operations[operation].who
    }

    /// Notes what must hold where an operation is answered.
    pub(super) fn claim(&mut self, operation: usize, claim: Claim) {
        self.claims.entry(operation).or_default().push(claim);
    }

    /// How many operations there were, and how many of them were answered.
    pub(super) fn counts(&self) -> (u64, u64) {
        (self.operations.len() as u64, self.answered)
    }

    /// How many operations there were of each kind.
    pub(super) fn kinds(&self) -> BTreeMap<&'static str, u64> {
        let mut kinds = BTreeMap::new();
        for operation in &self.operations {
            let kind = match operation.asked {
                Asked::Change(_) => "changes",
                Asked::Read(_) => "linearizable reads",
                Asked::LocalRead(_) => "serializable reads",
                Asked::Renewal(_) => "renewals of leases",
            };
            *kinds.entry(kind).or_default() += 1;
        }
        kinds
    }

    /// The committed log.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.log.iter().map(|committed| &committed.entry)
    }

    /// How long the committed log is.
    pub(super) fn committed(&self) -> u64 {
        self.log.len() as u64
    }

    /// A member has applied an entry: all members must apply the same ones, with the same effect.
    pub(super) fn applied(
        &mut self,
        member: u64,
        entry: Entry,
        ops: &[Op],
        at_us: u64,
    ) -> Result<(), String> {
        let hash = hash_ops(ops);
        let index = entry.index;
        match (index as usize).checked_sub(1).and_then(|at| self.log.get(at)) {
            Some(known) if known.entry != entry => {
                Err(format!("member {member} applied another entry {index} than others before"))
            }
            Some(known) if known.ops != hash => Err(format!(
                "entry {index} has another effect on member {member} than on others: {:?}",
                ops
            )),
            Some(_) => Ok(()),
            None if index == self.log.len() as u64 + 1 => {
                self.log.push(Committed { entry, ops: hash, at_us });
                Ok(())
            }
            None => Err(format!("member {member} applied entry {index} before those under it")),
        }
    }

    /// Whether the leader changed between two entries.
    pub(super) fn changes_leader(&self, from: u64, to: u64) -> bool {
        let term = |index: u64| {
            let at = (index as usize).clamp(1, self.log.len().max(1)) - 1;
            self.log.get(at).map(|committed| committed.entry.term)
        };
        term(from) != term(to)
    }

    /// Where a state of this moment must end: the last entry whose change was acknowledged by then, and the
    /// last one before any that was asked for later.
    pub(super) fn moment(&self, positions: &BTreeMap<usize, u64>, at_us: u64) -> (u64, u64) {
        let (mut least, mut most) = (0, u64::MAX);
        for (at, index) in positions {
            let operation = &self.operations[*at];
            if !matches!(operation.asked, Asked::Change(_)) {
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

/// A checksum of changes to the store.
fn hash_ops(ops: &[Op]) -> u32 {
    let mut hash = 0;
    let mut add = |bytes: &[u8]| {
        hash = crc32c::crc32c_append(hash ^ bytes.len() as u32, bytes);
    };
    // Members cut their v2 stores at different times; they are no part of what must be equal.
    for op in ops.iter().filter(|op| op.bucket() != Bucket::V2) {
        match op {
            Op::Put { bucket, key, value } => {
                add(bucket.name().as_bytes());
                add(key);
                add(value);
            }
            Op::Delete { bucket, key } => {
                add(bucket.name().as_bytes());
                add(key);
                add(b"deleted");
            }
        }
    }
    hash
}
