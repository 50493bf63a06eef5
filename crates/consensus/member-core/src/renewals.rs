//! Lease renewals, which the leader handles in memory.
//!
//! The remaining time of a lease is not in the Raft log: a new leader gives every lease its full TTL
//! again, plus an extension ([`extension_ms`]). A leader therefore does not have to confirm its leadership
//! for each renewal. A ReadIndex round that began at time `s` and succeeded shows that any other leader
//! was elected after `s`. Until `s` plus that leader's extension, a lease renewed here expires no earlier
//! there than the client was told.
//!
//! Members may have different election timeouts and do not know each other's. So a leader trusts a round
//! for at most [`TRUST_MAX_MS`], and every oxetcd leader extends leases by more than that. An etcd leader
//! extends them by its election timeout. If that is shorter than the time for which its predecessor
//! trusts a round, a lease can expire early by the difference, which is less than [`TRUST_MAX_MS`].
//!
//! While renewals keep coming, the leader begins the next round before its trust ends, so that they
//! rarely wait for a round trip.
//!
//! A cluster of one member follows the same steps. Its rounds complete at once when that is safe
//! (`raft_node::Node::serves_reads_alone`).
//!
//! ```text
//! everything committed is applied -> renew -> Confirmation::NotNeeded -> respond
//!                                             Confirmation::Soon -> respond, and ReadIndex -> trust
//!                                             Confirmation::Quorum -> ReadIndex -> confirm -> respond
//! ```

mod outdated;

use std::sync::atomic::{AtomicU64, Ordering};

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

/// Returns the time that a new leader adds to every lease. This is its election timeout, as in etcd, but
/// at least [`TRUST_MAX_MS`] plus a tenth for clocks that run at different rates.
pub fn extension_ms(election_timeout_ms: u64) -> u64 {
    election_timeout_ms.max(TRUST_MAX_MS + TRUST_MAX_MS / 10)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewed {
    /// The lease was renewed for this many seconds.
    Alive(i64),
    Gone,
    /// A revocation, grant or checkpoint of the lease is in progress. The caller retries.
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
    /// They may be returned now. The caller also begins a ReadIndex round, and calls [`Renewals::trust`]
    /// if that succeeds.
    Soon,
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
    /// The value of `trusted_until_ms` for which [`Confirmation::Soon`] was last returned.
    extended_from_ms: AtomicU64,
}

impl Renewals {
    /// Creates the state of a member whose leadership has not been confirmed yet.
    pub fn new(election_timeout_ms: u64) -> Renewals {
        Renewals::trusting((election_timeout_ms / 2).min(TRUST_MAX_MS))
    }

    /// Like [`Renewals::new`], but trusts each round for exactly `trust_ms`. For tests on a real clock.
    pub fn trusting(trust_ms: u64) -> Renewals {
        Renewals {
            trust_ms,
            trusted_until_ms: AtomicU64::new(0),
            extended_from_ms: AtomicU64::new(0),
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

    /// Decides whether these results may be returned without a ReadIndex round. The leases were renewed
    /// at `now_ms` or earlier.
    pub fn confirmation(&self, renewed: &[Renewed], now_ms: u64) -> Confirmation {
        // A leader that was replaced without noticing may lack newer leases, so "not found" always
        // needs a quorum's confirmation.
        let gone = renewed.contains(&Renewed::Gone);
        let until_ms = self.trusted_until_ms.load(Ordering::Acquire);
        if gone || now_ms >= until_ms {
            let mutant = if gone { Mutant::GoneUnconfirmed } else { Mutant::RenewalUnconfirmed };
            return if is_on(mutant) { Confirmation::NotNeeded } else { Confirmation::Quorum };
        }
        let is_first_in_second_half = until_ms - now_ms < self.trust_ms / 2
            && self.extended_from_ms.fetch_max(until_ms, Ordering::Relaxed) < until_ms;
        if is_first_in_second_half { Confirmation::Soon } else { Confirmation::NotNeeded }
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
                (Renewed::Alive(_), Some(found)) => Renewed::Alive(found.granted_ttl),
                (_, None) => Renewed::Gone,
                (Renewed::Gone | Renewed::Undecided, Some(_)) => Renewed::Undecided,
            };
        }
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
    fn the_first_renewal_in_the_second_half_of_the_trust_begins_the_next_round() {
        use Confirmation::{NotNeeded, Quorum, Soon};
        let renewals = Renewals::new(1000);
        let at = |now_ms| renewals.confirmation(&[Renewed::Alive(5)], now_ms);
        assert_eq!(at(1000), Quorum);
        renewals.trust(1000);
        assert_eq!([1250, 1251, 1252, 1499].map(at), [NotNeeded, Soon, NotNeeded, NotNeeded]);
        assert_eq!(at(1500), Quorum, "a round that has only begun proves nothing");
        renewals.trust(1251);
        assert_eq!(renewals.confirmation(&[Renewed::Gone], 1502), Quorum);
        assert_eq!([1501, 1502, 1751].map(at), [NotNeeded, Soon, Quorum]);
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
