//! Draws the steps of a differential run. Most requests are valid and use few keys, so that they
//! interact. A steady share is invalid or extreme.
//!
//! The generator knows only what a client knows: the last revision, its leases and its compactions.
//! It avoids requests that are nondeterministic in a real etcd or crash it, with a comment at each
//! such place.

mod faults;
mod kv;
mod lease;
mod pool;
mod txn;
mod watch;

use std::collections::{BTreeSet, VecDeque};

use api::etcdserverpb as pb;
use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::op::{Op, Outcome};
use crate::requests::put_request;

pub struct Generator {
    rng: StdRng,
    /// Whether both servers accept, or both reject, a sort order without a name. If so, even
    /// requests that change the key space may have one.
    sort_alike: bool,
    /// Whether both servers refuse to watch from a negative revision, as etcd does since 3.5.24 and
    /// 3.6.6.
    refuse_negative: bool,
    /// Steps that must come next.
    queue: VecDeque<Op>,
    keys: Vec<Bytes>,
    revision: i64,
    /// The compacted revisions, oldest first.
    compactions: Vec<i64>,
    /// Whether all compactions are known to have finished.
    settled: bool,
    leases: BTreeSet<i64>,
    /// The revisions at which the key space may have been empty.
    maybe_empty: BTreeSet<i64>,
    counter: u64,
}

/// A key that is put again after every deletion that may have emptied the key space.
const ANCHOR: &str = "!anchor";

/// Every kind of step with its weight.
const WEIGHTS: &[(Kind, u32)] = &[
    (Kind::Put, 270),
    (Kind::Range, 280),
    (Kind::RangeStream, 20),
    (Kind::Delete, 60),
    (Kind::Txn, 200),
    (Kind::Lease, 70),
    (Kind::Fault, 40),
    (Kind::Compact, 8),
    (Kind::Hash, 5),
    (Kind::Replay, 5),
    (Kind::LongLived, 8),
    (Kind::Gather, 6),
    (Kind::Inspect, 8),
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Put,
    Range,
    RangeStream,
    Delete,
    Txn,
    Lease,
    Fault,
    Compact,
    Hash,
    Replay,
    LongLived,
    Gather,
    Inspect,
}

impl Generator {
    /// Returns a generator whose steps depend only on the seed, the servers' versions and the
    /// responses.
    pub fn new(seed: u64, versions: [[u32; 3]; 2]) -> Generator {
        let mut rng = StdRng::seed_from_u64(seed);
        let keys = pool::keys(&mut rng);
        let mut generator = Generator {
            rng,
            sort_alike: (versions[0] >= [3, 6, 0]) == (versions[1] >= [3, 6, 0]),
            refuse_negative: versions
                .iter()
                .all(|it| ([3, 5, 24]..[3, 6, 0]).contains(it) || *it >= [3, 6, 6]),
            queue: VecDeque::new(),
            keys,
            revision: 1,
            compactions: Vec::new(),
            settled: true,
            leases: BTreeSet::new(),
            maybe_empty: BTreeSet::from([1]),
            counter: 0,
        };
        generator.queue_anchor();
        generator
    }

    pub fn next_op(&mut self) -> Op {
        if let Some(op) = self.queue.pop_front() {
            return op;
        }
        let (kind, _) = WEIGHTS
            .choose_weighted(&mut self.rng, |(_, weight)| *weight)
            .expect("the weights are positive");
        match kind {
            Kind::Put => Op::Put(self.put()),
            Kind::Range => Op::Range(self.range(self.sort_alike)),
            Kind::RangeStream => Op::RangeStream(self.streamed_range()),
            Kind::Delete => Op::DeleteRange(self.delete_range()),
            Kind::Txn => Op::Txn(self.txn()),
            Kind::Lease => self.lease(),
            Kind::Fault => self.fault(),
            Kind::Compact => self.compact(),
            Kind::Hash => self.hash(),
            Kind::Replay => Op::Replay(self.replay()),
            Kind::LongLived => self.long_lived(),
            Kind::Gather => Op::Gather,
            Kind::Inspect => self.inspect(),
        }
    }

    /// Updates the generator's knowledge from a response.
    pub fn observe(&mut self, op: &Op, response: &Outcome) {
        if let Some(revision) = response.revision() {
            self.revision = self.revision.max(revision);
        }
        match (op, response) {
            (Op::LeaseGrant(request), Outcome::LeaseGrant(_)) => {
                self.leases.insert(request.id);
            }
            (Op::LeaseRevoke(request), Outcome::LeaseRevoke(_)) => {
                self.leases.remove(&request.id);
            }
            (Op::Compact(request), response) => {
                if matches!(response, Outcome::Compact(_)) {
                    self.compactions.push(request.revision);
                    self.settled = request.physical;
                } else if request.physical {
                    self.settled = true;
                }
            }
            (Op::DeleteRange(request), _) if open_ended(&request.range_end) => {
                self.mark_maybe_empty()
            }
            (Op::Txn(request), _) if deletes_to_the_end(request) => self.mark_maybe_empty(),
            _ => {}
        }
    }

    /// Records that the key space may be empty at this revision, and queues a put. The hash of an
    /// empty key space depends on the progress of a compaction, so it must never be requested.
    fn mark_maybe_empty(&mut self) {
        self.maybe_empty.insert(self.revision);
        self.queue_anchor();
    }

    fn queue_anchor(&mut self) {
        let put = put_request(ANCHOR, self.value());
        self.queue.push_back(Op::Put(put));
    }

    /// Returns the oldest revision that can be read.
    fn compact_revision(&self) -> i64 {
        self.compactions.last().copied().unwrap_or(0)
    }

    /// Queues a compaction, after the steps that it could otherwise disturb.
    fn compact(&mut self) -> Op {
        let physical = self.rng.random_bool(0.5);
        let back = self.rng.random_range(0..150);
        let revision = match self.rng.random_range(0..10) {
            0 => self.compact_revision() - self.rng.random_range(0..3),
            1 => self.revision + self.rng.random_range(1..4),
            2 => *[0, -1, i64::MIN, i64::MAX].choose(&mut self.rng).expect("not empty"),
            3 => self.revision,
            _ => (self.revision - back).max(self.compact_revision() + 1).min(self.revision),
        };
        let op = Op::Compact(pb::CompactionRequest { revision, physical });
        // Previous values are looked up when an event is sent, and the compaction removes them. The
        // long-lived watchers must therefore receive their events first.
        self.queue.push_back(op);
        if self.settled {
            return Op::Gather;
        }
        self.queue.push_front(self.settle());
        Op::Gather
    }

    /// Returns a compaction that fails, but only after the earlier ones have finished.
    fn settle(&self) -> Op {
        let revision = self.compact_revision();
        Op::Compact(pb::CompactionRequest { revision, physical: true })
    }

    /// Draws a hash request. Pending compactions must finish first, because they determine whether
    /// the hash at a compacted revision is available.
    fn hash(&mut self) -> Op {
        let span = (self.revision - self.compact_revision()).max(1);
        let revision = match self.rng.random_range(0..10) {
            0 => self.revision + self.rng.random_range(1..3),
            1 => self.compact_revision() - 1,
            2 => -self.rng.random_range(1..5),
            3 => *self.compactions.choose(&mut self.rng).unwrap_or(&0),
            4 => self.compactions.iter().rev().nth(self.rng.random_range(0..13)).map_or(1, |r| *r),
            5 | 6 => 0,
            _ => self.revision - self.rng.random_range(0..span),
        };
        let op = if self.maybe_empty.contains(&revision) {
            Op::AlarmGet(pb::AlarmRequest::default())
        } else {
            Op::HashKv(pb::HashKvRequest { revision })
        };
        if self.settled {
            return op;
        }
        self.queue.push_back(op);
        self.settle()
    }

    /// Draws a read-only call of the cluster, lease or maintenance service.
    fn inspect(&mut self) -> Op {
        match self.rng.random_range(0..4) {
            0 => Op::MemberList(pb::MemberListRequest { linearizable: self.rng.random() }),
            1 => Op::LeaseLeases,
            _ => {
                let alarm = self.rng.random_range(0..3);
                Op::AlarmGet(pb::AlarmRequest { alarm, ..Default::default() })
            }
        }
    }
}

/// Returns whether a range extends to the last key.
fn open_ended(range_end: &[u8]) -> bool {
    range_end == [0]
}

fn deletes_to_the_end(txn: &pb::TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
        Some(pb::request_op::Request::RequestDeleteRange(delete)) => open_ended(&delete.range_end),
        Some(pb::request_op::Request::RequestTxn(txn)) => deletes_to_the_end(txn),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATEST: [[u32; 3]; 2] = [[3, 7, 1]; 2];

    #[test]
    fn negative_start_revisions_are_drawn_unless_a_release_accepts_them() {
        let draws = |version| {
            let mut generator = Generator::new(1, [LATEST[0], version]);
            (0..100).any(|_| generator.replay().start_revision == i64::MIN)
        };
        assert_eq!([[3, 5, 23], [3, 6, 5]].map(draws), [false; 2]);
        assert_eq!([[3, 5, 24], [3, 6, 6], [3, 7, 0]].map(draws), [true; 3]);
    }

    #[test]
    fn the_same_seed_gives_the_same_sequence() {
        let mut a = Generator::new(7, LATEST);
        let mut b = Generator::new(7, LATEST);
        for _ in 0..2000 {
            assert_eq!(a.next_op(), b.next_op());
        }
    }

    #[test]
    fn every_kind_is_drawn() {
        let mut generator = Generator::new(1, LATEST);
        let kinds: BTreeSet<&str> = (0..5000).map(|_| generator.next_op().kind()).collect();
        assert!(kinds.len() >= 16, "{kinds:?}");
    }
}
