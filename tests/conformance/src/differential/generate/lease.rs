//! Draws lease requests. Expiry would depend on timing, so the TTLs outlast a run, and short leases
//! are revoked immediately.

use api::etcdserverpb as pb;
use rand::{RngExt, seq::IndexedRandom};

use super::Generator;
use crate::differential::op::Op;

/// The maximum number of leases.
const LEASES: usize = 40;

impl Generator {
    pub(super) fn lease(&mut self) -> Op {
        match self.rng.random_range(0..20) {
            0..5 if self.leases.len() < LEASES => self.grant(),
            5 => self.grant_short(),
            6 => {
                let ttl = self.rng.random_range(-3..5000);
                Op::LeaseGrantAndRevoke(pb::LeaseGrantRequest { ttl, id: 0 })
            }
            7..10 => Op::LeaseRevoke(pb::LeaseRevokeRequest { id: self.lease_or_not() }),
            10..13 => Op::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id: self.lease_or_not() }),
            13 => Op::LeaseLeases,
            _ => {
                let id = self.lease_or_not();
                let keys = self.rng.random();
                Op::LeaseTimeToLive(pb::LeaseTimeToLiveRequest { id, keys })
            }
        }
    }

    fn grant(&mut self) -> Op {
        let id = match self.rng.random_range(0..10) {
            0 => self.some_lease(),
            1 => self.extreme(),
            2 => -self.rng.random_range(1..1_000_000),
            _ => self.rng.random_range(1..i64::MAX),
        };
        // With ID 0, each server would choose a different ID.
        let id = if id == 0 { 1 } else { id };
        let ttl = match self.rng.random_range(0..10) {
            0 => 9_000_000_000,
            1 => *[9_000_000_001, i64::MAX].choose(&mut self.rng).expect("not empty"),
            _ => self.rng.random_range(10_000..10_000_000),
        };
        Op::LeaseGrant(pb::LeaseGrantRequest { ttl, id })
    }

    /// Draws a grant with a TTL that the server raises to its minimum.
    fn grant_short(&mut self) -> Op {
        let id = self.rng.random_range(1 << 50..1 << 51);
        let ttl = *[0, -1, 1, i64::MIN].choose(&mut self.rng).expect("not empty");
        Op::LeaseGrantAndRevoke(pb::LeaseGrantRequest { ttl, id })
    }

    fn lease_or_not(&mut self) -> i64 {
        if self.rng.random_bool(0.15) { self.extreme() } else { self.some_lease() }
    }
}
