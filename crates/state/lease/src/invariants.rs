//! The structural check of the lessor.

use std::collections::BTreeSet;

use api::ids::LeaseId;
use bytes::Bytes;
use invariant::{Checked, ensure};

use crate::{Lessor, expiry::Deadlines};

impl Lessor {
    /// Checks the queues against the leases, and their keys against `attachments`, which are those
    /// of the key space.
    pub fn check_invariants(&self, attachments: &[(LeaseId, Bytes)]) -> Checked {
        for (id, lease) in &self.leases {
            ensure!(lease.ttl >= self.options.min_ttl_s, "no TTL is below the minimum", id);
            ensure!(lease.due >= lease.expiry, "no lease is due before it expires", id);
        }

        self.check_queues()?;
        self.check_attachments(attachments)
    }

    fn check_queues(&self) -> Checked {
        let expiring = self.leases.iter().filter(|_| self.is_primary());
        let expiries = Deadlines::from_iter(expiring.map(|(id, lease)| (lease.due, *id)));
        ensure!(self.expiries == expiries, "the primary alone queues every lease", self.expiries);

        let due = self.leases.iter().filter_map(|(id, lease)| Some((lease.checkpoint_due?, *id)));
        let due = Deadlines::from_iter(due);
        ensure!(self.checkpoints == due, "exactly the scheduled checkpoints are queued", due);

        let is_idle = due == Deadlines::default() && self.checkpointing.is_empty();
        ensure!(self.is_primary() || is_idle, "only the primary makes checkpoints");
        Ok(())
    }

    fn check_attachments(&self, attachments: &[(LeaseId, Bytes)]) -> Checked {
        let own = self.leases.keys().flat_map(|id| self.each_key(*id).map(|key| (*id, key)));
        let own = BTreeSet::from_iter(own);
        ensure!(self.attached == own.len(), "attached keys are counted", self.attached, own.len());

        let expected = attachments.iter().map(|(id, key)| (*id, &key[..])).collect();
        let differing = own.symmetric_difference(&expected).next();
        ensure!(differing.is_none(), "a lease has exactly the keys that name it", differing);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use api::ids::Term;

    use super::*;
    use crate::{Options, lessor::Lease};

    const ID: LeaseId = LeaseId(1);

    fn primary() -> Lessor {
        let mut lessor =
            Lessor::new(Options { checkpoint_interval_ms: Some(1000), ..Options::new(2) });
        lessor.promote(Term(1), 0, 0);
        lessor.grant(ID, 10, 0, &mut Vec::new()).unwrap();
        lessor.attach(ID, b"a");
        lessor
    }

    fn lease(lessor: &mut Lessor) -> &mut Lease {
        lessor.leases.get_mut(&ID).unwrap()
    }

    #[test]
    fn a_damaged_lessor_fails_the_check() {
        invariant::assert_detects(
            primary,
            |it| it.check_invariants(&[(ID, "a".into())]),
            &[
                ("no TTL is below the minimum", |it| lease(it).ttl = 1),
                ("no lease is due before it expires", |it| lease(it).expiry += 1),
                ("the primary alone queues every lease", |it| it.expiries.remove(10_000, ID)),
                ("the primary alone queues every lease", |it| it.primary = None),
                ("exactly the scheduled checkpoints are queued", |it| it.checkpoints.insert(5, ID)),
                ("only the primary makes checkpoints", |it| {
                    it.demote();
                    it.checkpointing.insert(ID);
                }),
                ("attached keys are counted", |it| lease(it).keys.clear()),
                ("a lease has exactly the keys that name it", |it| it.detach(ID, b"a")),
                ("a lease has exactly the keys that name it", |it| it.attach(ID, b"b")),
            ],
        );
    }

    #[test]
    fn every_sequence_of_four_operations_keeps_the_invariants() {
        const OPERATIONS: u64 = 8;
        for sequence in 0..OPERATIONS.pow(4) {
            let mut lessor = primary();
            let mut keys = BTreeMap::from([(ID, Bytes::from("a"))]);
            let ops = &mut Vec::new();

            for step in 0..4 {
                let now = 4000 * u64::from(step);
                match sequence / OPERATIONS.pow(step) % OPERATIONS {
                    0 => _ = lessor.grant(ID, 3, now, ops),
                    1 => _ = lessor.revoke(ID, ops).map(|_| keys.remove(&ID)),
                    2 => _ = lessor.renew(ID, now),
                    3 => lessor.checkpoint(ID, 2, true, ops),
                    4 => lessor.end_checkpoints(Term(1), &[ID]),
                    5 => lessor.promote(Term(step.into()), 1000, now),
                    6 => lessor.demote(),
                    _ => lessor.handle_tick(now, &mut Vec::new()),
                }
                let checked = lessor.check_invariants(&Vec::from_iter(keys.clone()));
                assert_eq!(checked, Ok(()), "sequence {sequence:o}");
            }
        }
    }
}
