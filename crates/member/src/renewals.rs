//! Renewals of leases, by the leader and in its memory.
//!
//! How long a lease has left stands in no log: the next leader gives every lease its whole time again, and
//! an election timeout more. So a leader need not ask for each renewal whether it still leads. A round of
//! reads that began at `s` and confirmed it proves that any other leader was elected after `s`. For half an
//! election timeout from then on, whatever it renews ends no earlier elsewhere than it says:
//!
//! ```text
//! everything committed is applied -> renew -> Proof::Given  -> answer
//!                                             Proof::Quorum -> a round of reads -> confirm -> answer
//! ```

use std::sync::atomic::{AtomicU64, Ordering};

use api::ids::{LeaseId, MemberId};
use apply::Shared;
use lease::{Lessor, RenewError};
use mutants::{Mutant, is_on};
use parking_lot::MutexGuard;

/// Leases that are looked at before others have their turn at the lock: every write needs it.
const TURN: usize = 256;

/// The outcome of renewing one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewed {
    /// It lives for so many seconds from now on.
    Alive(i64),
    /// There is no such lease.
    Gone,
    /// Its end is on its way, or its beginning is: the answer is what comes of that. Ask again.
    Undecided,
}

/// This member does not renew leases; another one does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotPrimary;

/// Whether renewals may be answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// Yes.
    Given,
    /// After a round of reads that begins now, if this member still leads, and [`Renewals::confirm`].
    Quorum,
}

/// The renewals of one member. Any thread may renew.
#[derive(Debug)]
pub struct Renewals {
    /// Half an election timeout: clocks of members may differ in pace.
    trust_ms: u64,
    /// Until then no other leader gives leases less time than this one says.
    trusted_until_ms: AtomicU64,
}

impl Renewals {
    /// Renewals by a member that nobody has confirmed yet.
    pub fn new(election_timeout_ms: u64) -> Renewals {
        Renewals { trust_ms: election_timeout_ms / 2, trusted_until_ms: AtomicU64::new(0) }
    }

    /// Renews leases and adds what became of each to `all`. Returns those that have a remaining time on
    /// record: a checkpoint of 0 has to be committed for them, then they can be renewed.
    pub fn renew(
        &self,
        shared: &Shared,
        ids: &[LeaseId],
        now_ms: u64,
        all: &mut Vec<Renewed>,
    ) -> Result<Vec<LeaseId>, NotPrimary> {
        let mut checkpointed = Vec::new();
        let mut lessor = shared.lessor().lock();
        for (at, id) in ids.iter().enumerate() {
            yield_lock(&mut lessor, at);
            all.push(match lessor.renew(*id, now_ms) {
                Ok(ttl) => Renewed::Alive(ttl),
                Err(RenewError::NotFound) => Renewed::Gone,
                // It is being revoked. A failed revocation is tried again.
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

    /// Decides whether the member `own` may answer at once what became of these leases. They were renewed at
    /// `now_ms`, or before.
    pub fn proof(&self, own: MemberId, shared: &Shared, renewed: &[Renewed], now_ms: u64) -> Proof {
        // A leader that was replaced without knowing it has not heard of newer leases: a quorum has to say
        // that one is gone.
        let gone = renewed.contains(&Renewed::Gone);
        let trusted = !gone && now_ms < self.trusted_until_ms.load(Ordering::Acquire);
        let unconfirmed = if gone { Mutant::GoneUnconfirmed } else { Mutant::RenewalUnconfirmed };
        match trusted || is_on(unconfirmed) || shared.membership().is_only(own) {
            true => Proof::Given,
            false => Proof::Quorum,
        }
    }

    /// A round of reads that began at `asked_ms` has confirmed that this member leads. Everything decided
    /// before it has been applied by now, the end of a lease perhaps, and another one may have been granted
    /// under its id: looks at the leases again.
    pub fn confirm(
        &self,
        shared: &Shared,
        ids: &[LeaseId],
        (asked_ms, now_ms): (u64, u64),
        all: &mut [Renewed],
    ) {
        self.trusted_until_ms.fetch_max(asked_ms + self.trust_ms, Ordering::AcqRel);
        let mut lessor = shared.lessor().lock();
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

/// Lets waiting threads take the lessor's lock, once every [`TURN`] leases.
fn yield_lock(lessor: &mut MutexGuard<'_, Lessor>, at: usize) {
    if at % TURN == TURN - 1 {
        MutexGuard::bump(lessor);
    }
}
