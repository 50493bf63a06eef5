//! Lease renewals, which the leader handles in memory.
//!
//! The remaining time of a lease is not in the Raft log: a new leader gives every lease its full
//! TTL again, plus an extension ([`extension_ms`]). A leader therefore does not have to confirm its
//! leadership for each renewal. A ReadIndex round that began at time `s` and succeeded shows that
//! any other leader was elected after `s`. Until `s` plus that leader's extension, a lease renewed
//! here expires no earlier there than the client was told.
//!
//! Members may have different election timeouts and do not know each other's. So a leader trusts a
//! round for at most [`TRUST_MAX_MS`], and every oxetcd leader extends leases by more than that. An
//! etcd leader extends them by its election timeout. If that is shorter than the time for which its
//! predecessor trusts a round, a lease can expire early by the difference, which is less than
//! [`TRUST_MAX_MS`].
//!
//! For [`EXTENDING_MS`] after a renewal, the leader begins the next round when half of its trust
//! has passed, so that the next renewal does not wait for a round trip. With the default timeouts,
//! these are four rounds a second.
//!
//! A cluster of one member follows the same steps. Its rounds complete at once when that is safe
//! (`raft_node::Node::serves_reads_alone`).
//!
//! ```text
//! all commits are applied -> renew -> Confirmation::NotNeeded -> respond
//!                                     Confirmation::Quorum -> ReadIndex -> confirm -> respond
//! keep_trust -> next_round_ms -> ReadIndex -> trust
//!                     ^-------------------------'
//! ```

mod outdated;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use api::ids::LeaseId;
use apply::Shared;
use lease::{Lessor, RenewError};
use mutants::{Mutant, is_on};
use parking_lot::MutexGuard;

pub use outdated::is_outdated;

/// The number of leases after which the lessor's lock is yielded, because every write needs it.
const LEASES_PER_LOCK: usize = 256;

/// The longest time for which a leader renews leases without confirming its leadership again.
pub const TRUST_MAX_MS: u64 = 500;

/// The time after a renewal for which a leader keeps extending its trust. Clients renew a lease
/// three times within its TTL, so this covers a single lease of up to 90 s.
const EXTENDING_MS: u64 = 30_000;

/// Returns the time that a new leader adds to every lease. This is its election timeout, as in
/// etcd, but at least [`TRUST_MAX_MS`] plus a tenth for clocks that run at different rates.
pub fn extension_ms(election_timeout_ms: u64) -> u64 {
    election_timeout_ms.max(TRUST_MAX_MS + TRUST_MAX_MS / 10)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewed {
    /// The lease was renewed, and has this many seconds left, rounded up.
    Alive(i64),
    Gone,
    /// A revocation, grant or checkpoint of the lease is in progress, or the confirmation has
    /// outlasted the TTL. The caller retries.
    Undecided,
}

/// This member's lessor is not the primary, so the leader must renew the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotPrimary;

/// Whether the results of renewals may be returned to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// They may be returned now.
    NotNeeded,
    /// They may be returned after a new ReadIndex round has succeeded and [`Renewals::confirm`] was
    /// called.
    Quorum,
}

/// The renewals of one member. Any thread may renew.
#[derive(Debug)]
pub struct Renewals {
    /// The time for which a successful round is trusted.
    trust_ms: u64,
    /// Until this time, no other leader can expire a lease earlier than this one has promised.
    trusted_until_ms: AtomicU64,
    /// Until this time, the trust is extended in the background.
    wanted_until_ms: AtomicU64,
    /// Whether a task does that.
    is_extending: AtomicBool,
}

impl Renewals {
    /// Creates the state of a member whose leadership has not been confirmed yet.
    pub fn new(election_timeout_ms: u64) -> Renewals {
        Renewals::trusting((election_timeout_ms / 2).min(TRUST_MAX_MS))
    }

    /// Like [`Renewals::new`], but trusts each round for exactly `trust_ms`. For tests on a real
    /// clock.
    pub fn trusting(trust_ms: u64) -> Renewals {
        Renewals {
            trust_ms,
            trusted_until_ms: AtomicU64::new(0),
            wanted_until_ms: AtomicU64::new(0),
            is_extending: AtomicBool::new(false),
        }
    }

    /// Renews leases and appends their results to `all`. Returns the leases that have a checkpoint,
    /// which can be renewed only after a checkpoint of 0 has been committed.
    pub fn renew(
        &self,
        shared: &Shared,
        ids: &[LeaseId],
        now_ms: u64,
        all: &mut Vec<Renewed>,
    ) -> Result<Vec<LeaseId>, NotPrimary> {
        let mut checkpointed = Vec::new();
        let mut lessor = shared.lessor.lock();
        for (at, id) in ids.iter().enumerate() {
            yield_lock(&mut lessor, at);
            all.push(match lessor.renew(*id, now_ms) {
                Ok(ttl) => Renewed::Alive(ttl),
                Err(RenewError::NotFound) => Renewed::Gone,
                // The lease is being revoked. A failed revocation is retried.
                Err(RenewError::Expired) => Renewed::Undecided,
                Err(RenewError::Checkpointed) => {
                    checkpointed.push(*id);
                    Renewed::Undecided
                }
                Err(RenewError::NotPrimary) => return Err(NotPrimary),
            });
        }
        Ok(checkpointed)
    }

    /// Decides whether these results may be returned without a ReadIndex round. The leases were
    /// renewed at `now_ms` or earlier.
    pub fn confirmation(&self, renewed: &[Renewed], now_ms: u64) -> Confirmation {
        // A leader that was replaced without noticing may lack newer leases, so "not found" always
        // needs a quorum's confirmation.
        let gone = renewed.contains(&Renewed::Gone);
        let until_ms = self.trusted_until_ms.load(Ordering::Acquire);
        if gone || now_ms >= until_ms {
            let mutant = if gone { Mutant::GoneUnconfirmed } else { Mutant::RenewalUnconfirmed };
            return if is_on(mutant) { Confirmation::NotNeeded } else { Confirmation::Quorum };
        }
        Confirmation::NotNeeded
    }

    /// Records that the results of renewals were returned. If this returns true, the caller starts
    /// a task that follows [`Renewals::next_round_ms`].
    #[must_use]
    pub fn keep_trust(&self, now_ms: u64) -> bool {
        self.wanted_until_ms.store(now_ms + EXTENDING_MS, Ordering::Relaxed);
        !self.is_extending.swap(true, Ordering::AcqRel)
    }

    /// Returns when the task begins its next round, or `None` if it exits. After a round, it calls
    /// [`Renewals::trust`] and asks again, or calls [`Renewals::stop_extending`] and exits.
    pub fn next_round_ms(&self, now_ms: u64) -> Option<u64> {
        if now_ms >= self.wanted_until_ms.load(Ordering::Relaxed) {
            self.stop_extending();
            return None;
        }
        let until_ms = self.trusted_until_ms.load(Ordering::Acquire);
        Some(until_ms.saturating_sub(self.trust_ms / 2).max(now_ms))
    }

    /// Records that the task has exited. The next renewal starts another.
    pub fn stop_extending(&self) {
        self.is_extending.store(false, Ordering::Release);
    }

    /// Records that a ReadIndex round that began at `asked_ms` or later has confirmed this leader.
    pub fn trust(&self, asked_ms: u64) {
        self.trusted_until_ms.fetch_max(asked_ms + self.trust_ms, Ordering::AcqRel);
    }

    /// Records that a ReadIndex round that began at `asked_ms` has confirmed this leader, and
    /// checks the leases again. All earlier entries are applied by now, and they may have revoked a
    /// lease or granted another one with its ID.
    pub fn confirm(
        &self,
        shared: &Shared,
        ids: &[LeaseId],
        (asked_ms, now_ms): (u64, u64),
        all: &mut [Renewed],
    ) {
        self.trust(asked_ms);
        let mut lessor = shared.lessor.lock();
        for (at, (id, renewed)) in ids.iter().zip(all).enumerate() {
            yield_lock(&mut lessor, at);
            *renewed = match (&renewed, lessor.time_to_live(*id, now_ms)) {
                (Renewed::Alive(_), Some(found)) => {
                    time_left(found.granted_ttl, now_ms.saturating_sub(asked_ms))
                }
                (_, None) => Renewed::Gone,
                (Renewed::Gone | Renewed::Undecided, Some(_)) => Renewed::Undecided,
            };
        }
    }
}

/// Returns the result of a renewal for `ttl` seconds that has waited for its confirmation.
fn time_left(ttl: i64, waited_ms: u64) -> Renewed {
    match ttl.saturating_sub_unsigned(waited_ms / 1000) {
        // Clients take a TTL of 0 for an expiry, but another renewal may have kept the lease alive.
        ..=0 => Renewed::Undecided,
        left => Renewed::Alive(left),
    }
}

/// Lets waiting threads take the lessor's lock, once every [`LEASES_PER_LOCK`] leases.
fn yield_lock(lessor: &mut MutexGuard<'_, Lessor>, at: usize) {
    if at % LEASES_PER_LOCK == LEASES_PER_LOCK - 1 {
        MutexGuard::bump(lessor);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_round_that_has_succeeded_is_trusted() {
        use Confirmation::{NotNeeded, Quorum};
        let renewals = Renewals::new(1000);
        let at = |now_ms| renewals.confirmation(&[Renewed::Alive(5)], now_ms);
        assert_eq!(at(1000), Quorum);
        renewals.trust(1000);
        assert!(renewals.keep_trust(1040));
        assert_eq!(renewals.next_round_ms(1040), Some(1250));
        assert_eq!([1499, 1500].map(at), [NotNeeded, Quorum]);
        renewals.trust(1250);
        assert_eq!(renewals.confirmation(&[Renewed::Gone], 1502), Quorum);
        assert_eq!([1749, 1750].map(at), [NotNeeded, Quorum]);
    }

    #[test]
    fn one_task_keeps_the_trust_until_renewals_have_stopped() {
        const ROUND_TRIP_MS: u64 = 200;
        let renewals = Renewals::new(1000);
        renewals.trust(0);
        assert!(renewals.keep_trust(ROUND_TRIP_MS));
        assert!(!renewals.keep_trust(ROUND_TRIP_MS));
        let mut now_ms = ROUND_TRIP_MS;
        let mut rounds = 0;
        while let Some(asked_ms) = renewals.next_round_ms(now_ms) {
            now_ms = asked_ms + ROUND_TRIP_MS;
            let confirmation = renewals.confirmation(&[Renewed::Alive(5)], now_ms);
            assert_eq!(confirmation, Confirmation::NotNeeded, "at {now_ms} ms");
            renewals.trust(asked_ms);
            rounds += 1;
        }
        assert_eq!(rounds, 4 * EXTENDING_MS / 1000);
        assert!(renewals.keep_trust(now_ms), "the task has exited");
        renewals.stop_extending();
        assert!(renewals.keep_trust(now_ms), "its round has failed");
    }

    #[test]
    fn any_leader_extends_leases_by_more_than_any_predecessor_trusts_a_round() {
        // From the shortest to the longest election timeout that the flags allow.
        let timeouts = [5, 100, 1000, 5000, 50_000];
        for (old, new) in timeouts.into_iter().flat_map(|old| timeouts.map(|new| (old, new))) {
            assert!(Renewals::new(old).trust_ms < extension_ms(new), "{old} ms, then {new} ms");
        }
        assert_eq!(extension_ms(1000), 1000, "the default is etcd's");
    }
}
