//! The primary's periodic work: finding the leases to revoke and to checkpoint.
//!
//! Each tick handles a bounded number of leases. If a million expire together, they are revoked
//! gradually and do not delay writes.

use api::{
    etcdserverpb::LeaseCheckpoint,
    ids::{LeaseId, Term},
};

use crate::{LeaseAction, Lessor, lessor::Lease};

/// The most revocations per tick. With a tick every 500 ms, that is 1000 per second.
const REVOKES_PER_PASS: usize = thresholds::LEASE_REVOKES_PER_PASS;
const CHECKPOINTS_PER_ENTRY: usize = 1000;
const CHECKPOINT_ENTRIES_PER_PASS: usize = 500;

impl Lessor {
    /// Adds the actions that are due at `now`. Call it every 500 ms. It does nothing on a follower.
    /// If an expired lease still exists after the retry interval, its revocation is requested
    /// again.
    pub fn handle_tick(&mut self, now: u64, out: &mut Vec<LeaseAction>) {
        if !self.is_primary() {
            return;
        }
        let expired = self.take_expired(now);
        if !expired.is_empty() {
            out.push(LeaseAction::Revoke(expired));
        }
        for _ in 0..CHECKPOINT_ENTRIES_PER_PASS {
            let due = self.take_checkpoints(now);
            let last = due.len() < CHECKPOINTS_PER_ENTRY;
            if !due.is_empty() {
                out.push(LeaseAction::Checkpoint(due));
            }
            if last {
                break;
            }
        }
    }

    /// Reports that the checkpoints that were requested for these leases in `term` have been
    /// applied, or never will be.
    pub fn end_checkpoints(&mut self, term: Term, ids: &[LeaseId]) {
        if self.primary == Some(term) {
            for id in ids {
                self.checkpointing.remove(id);
            }
        }
    }

    fn take_expired(&mut self, now: u64) -> Vec<LeaseId> {
        let mut expired = Vec::new();
        while expired.len() < REVOKES_PER_PASS {
            let Some(id) = self.expiries.pop_due(now) else { break };
            let lease = self.leases.get_mut(&id).expect("the expiry queue holds known leases only");
            debug_assert!(lease.expiry <= now, "no lease is revoked before it expires");

            let retry = match mutants::is_on(mutants::Mutant::ExpiryForgotten) {
                true => u64::MAX >> 1,
                false => self.options.revoke_retry_ms.max(1),
            };
            lease.due = now.saturating_add(retry);
            self.expiries.insert(lease.due, id);
            expired.push(id);
        }
        expired
    }

    fn take_checkpoints(&mut self, now: u64) -> Vec<LeaseCheckpoint> {
        let mut due = Vec::new();
        while due.len() < CHECKPOINTS_PER_ENTRY {
            let Some(id) = self.checkpoints.pop_due(now) else { break };
            let lease = self.leases.get_mut(&id).expect("the checkpoint queue holds known leases");
            debug_assert!(lease.checkpoint_due.is_some_and(|at| at <= now), "a checkpoint is due");
            lease.checkpoint_due = None;
            if let Some(remaining_ttl) = worth_recording(lease, now)
                && self.checkpointing.insert(id)
            {
                due.push(LeaseCheckpoint { id: id.0, remaining_ttl });
            }
            self.schedule_checkpoint(id, now);
        }
        due
    }

    /// Schedules the checkpoints of all leases after a promotion.
    pub(crate) fn schedule_all_checkpoints(&mut self, now: u64) {
        if self.options.checkpoint_interval_ms.is_none() {
            return;
        }
        let ids: Vec<LeaseId> = self.leases.keys().copied().collect();
        for id in ids {
            self.schedule_checkpoint(id, now);
        }
    }

    /// Puts a lease in the checkpoint queue if it has more than one interval left.
    pub(crate) fn schedule_checkpoint(&mut self, id: LeaseId, now: u64) {
        let Some(interval) = self.options.checkpoint_interval_ms else { return };
        if !self.is_primary() {
            return;
        }
        let lease = self.leases.get_mut(&id).expect("checkpoints are scheduled for known leases");
        if lease.expiry.saturating_sub(now) <= interval {
            return;
        }
        let at = now.saturating_add(interval);
        if let Some(old) = lease.checkpoint_due.replace(at) {
            self.checkpoints.remove(old, id);
        }
        self.checkpoints.insert(at, id);
    }
}

/// Returns a lease's remaining seconds, rounded up, if that is less than its granted TTL.
fn worth_recording(lease: &Lease, now: u64) -> Option<i64> {
    let left_s = lease.expiry.saturating_sub(now).div_ceil(1000);
    let left_s = i64::try_from(left_s).unwrap_or(i64::MAX);
    (0 < left_s && left_s < lease.ttl).then_some(left_s)
}
