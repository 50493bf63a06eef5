//! The lessor, which holds every lease, its attached keys and, on the primary, its deadline.

use std::collections::{BTreeMap, BTreeSet};

use api::{
    etcdserverpb::LeaseCheckpoint,
    ids::{LeaseId, Term},
    leasepb,
};
use backend::{Op, schema};
use bytes::Bytes;
use mutants::{Mutant, is_on};

use crate::expiry::{Deadlines, pace};

const MAX_TTL_S: i64 = 9_000_000_000;

/// How much of a promotion's extension outlasts a renewal. It exceeds the time for which a deposed
/// leader may still renew the lease, yet the remaining whole seconds never exceed the TTL.
const KEPT_EXTENSION_MS: u64 = 999;

#[derive(Clone, Debug)]
pub struct Options {
    /// The shortest TTL in seconds. Smaller requests are raised to it.
    pub min_ttl_s: i64,
    /// How often the remaining TTL of a long lease is checkpointed. `None` turns checkpoints off.
    pub checkpoint_interval_ms: Option<u64>,
    /// How long to wait before requesting the revocation of an expired lease again.
    pub revoke_retry_ms: u64,
}

impl Options {
    /// Returns etcd's defaults. The minimum TTL depends on the election timeout.
    pub fn new(min_ttl_s: i64) -> Options {
        Options { min_ttl_s, checkpoint_interval_ms: None, revoke_retry_ms: 7000 }
    }
}

/// A proposal that the primary needs.
#[derive(Clone, Debug, PartialEq)]
pub enum LeaseAction {
    /// Revoke these expired leases, of which there are at most 500.
    Revoke(Vec<LeaseId>),
    /// Record the remaining TTLs of at most 1000 leases. They cannot be renewed until
    /// [`Lessor::end_checkpoints`] is called for them.
    Checkpoint(Vec<LeaseCheckpoint>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("lease not found")]
    NotFound,
    #[error("lease already exists")]
    Exists,
    /// The requested TTL is above 9,000,000,000 seconds.
    #[error("lease TTL too large")]
    TtlTooLarge,
}

impl From<Error> for api::error::Error {
    fn from(error: Error) -> api::error::Error {
        match error {
            Error::NotFound => api::error::Error::LeaseNotFound,
            Error::Exists => api::error::Error::LeaseExist,
            Error::TtlTooLarge => api::error::Error::LeaseTtlTooLarge,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenewError {
    #[error("not a primary lessor")]
    NotPrimary,
    #[error("lease not found")]
    NotFound,
    /// The lease has expired and is being revoked. Wait for the revocation before responding.
    #[error("lease expired")]
    Expired,
    /// A shorter remaining TTL is recorded or being recorded, and would apply after a leader
    /// change. Propose a checkpoint of 0 for the lease, wait until it is applied, and retry.
    #[error("lease has a recorded remaining time")]
    Checkpointed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    /// The granted TTL in seconds.
    pub granted_ttl: i64,
    /// The whole seconds left, which is 0 or less after expiry. `None` if this member is not the
    /// primary.
    pub remaining_ttl: Option<i64>,
}

#[derive(Debug)]
pub(crate) struct Lease {
    /// The granted TTL in seconds.
    pub(crate) ttl: i64,
    /// The checkpointed remaining TTL in seconds, or 0 if there is none.
    pub(crate) remaining_ttl: i64,
    /// When the lease expires. It is valid only on the primary.
    pub(crate) expiry: u64,
    /// Its deadline in the expiry queue: the expiry, or the time to retry its revocation.
    pub(crate) due: u64,
    /// Its deadline in the checkpoint queue, if it is queued.
    pub(crate) checkpoint_due: Option<u64>,
    pub(crate) keys: BTreeSet<Box<[u8]>>,
}

impl Lease {
    fn new(ttl: i64, remaining_ttl: i64) -> Lease {
        let keys = BTreeSet::new();
        Lease { ttl, remaining_ttl, expiry: 0, due: 0, checkpoint_due: None, keys }
    }

    /// Returns how many milliseconds the lease lasts after a promotion.
    fn life_ms(&self) -> u64 {
        let seconds = if self.remaining_ttl > 0 { self.remaining_ttl } else { self.ttl };
        to_ms(seconds)
    }
}

#[derive(Debug)]
pub struct Lessor {
    /// The number of keys of all leases.
    pub attached: usize,
    pub(crate) options: Options,
    pub(crate) leases: BTreeMap<LeaseId, Lease>,
    /// The term in which this member is the primary, if it is.
    pub(crate) primary: Option<Term>,
    /// Every lease, ordered by `due`. It is empty unless this member is the primary.
    pub(crate) expiries: Deadlines,
    /// The leases that have a `checkpoint_due`. It is empty unless this member is the primary.
    pub(crate) checkpoints: Deadlines,
    /// The IDs for which a checkpoint of this term may still be applied.
    pub(crate) checkpointing: BTreeSet<LeaseId>,
}

impl Lessor {
    pub fn new(options: Options) -> Lessor {
        Lessor {
            options,
            attached: 0,
            leases: BTreeMap::new(),
            primary: None,
            expiries: Deadlines::default(),
            checkpoints: Deadlines::default(),
            checkpointing: BTreeSet::new(),
        }
    }

    /// Replaces all leases with stored ones, and demotes the lessor. Attachments to unknown leases
    /// are dropped.
    pub fn restore(
        &mut self,
        stored: impl IntoIterator<Item = leasepb::Lease>,
        attachments: impl IntoIterator<Item = (LeaseId, Bytes)>,
    ) {
        *self = Lessor::new(self.options.clone());
        for lease in stored {
            let ttl = lease.ttl.max(self.options.min_ttl_s);
            self.leases.insert(LeaseId(lease.id), Lease::new(ttl, lease.remaining_ttl));
        }
        for (id, key) in attachments {
            if is_on(Mutant::AttachmentsLost) {
                break;
            }
            self.attach(id, &key);
        }
    }

    /// Creates a lease and returns the granted time to live in seconds.
    pub fn grant(
        &mut self,
        id: LeaseId,
        ttl_s: i64,
        now: u64,
        ops: &mut Vec<Op>,
    ) -> Result<i64, Error> {
        if id.0 == 0 {
            return Err(Error::NotFound);
        }
        if ttl_s > MAX_TTL_S {
            return Err(Error::TtlTooLarge);
        }
        if self.leases.contains_key(&id) {
            return Err(Error::Exists);
        }

        let ttl = ttl_s.max(self.options.min_ttl_s);
        let mut lease = Lease::new(ttl, 0);
        if self.is_primary() {
            lease.expiry = now.saturating_add(lease.life_ms());
            lease.due = lease.expiry;
            self.expiries.insert(lease.due, id);
        }
        self.leases.insert(id, lease);

        ops.push(put(id, ttl, 0));
        self.schedule_checkpoint(id, now);
        Ok(ttl)
    }

    /// Removes a lease and returns the keys to delete, in ascending order.
    pub fn revoke(&mut self, id: LeaseId, ops: &mut Vec<Op>) -> Result<BTreeSet<Box<[u8]>>, Error> {
        let lease = self.leases.remove(&id).ok_or(Error::NotFound)?;
        if self.is_primary() {
            self.expiries.remove(lease.due, id);
        }
        if let Some(at) = lease.checkpoint_due {
            debug_assert!(self.is_primary(), "only the primary schedules checkpoints");
            self.checkpoints.remove(at, id);
        }
        ops.push(schema::lease::delete(id));
        self.attached -= lease.keys.len();
        Ok(lease.keys)
    }

    /// Attaches a key, unless the lease does not exist. The key is copied, so that a lease never
    /// keeps a whole Raft entry in memory.
    pub fn attach(&mut self, id: LeaseId, key: &[u8]) {
        if let Some(lease) = self.leases.get_mut(&id)
            && !lease.keys.contains(key)
        {
            lease.keys.insert(key.into());
            self.attached += 1;
        }
    }

    pub fn detach(&mut self, id: LeaseId, key: &[u8]) {
        if let Some(lease) = self.leases.get_mut(&id) {
            self.attached -= usize::from(lease.keys.remove(key));
        }
    }

    /// Restarts a lease's TTL, and returns it in seconds.
    pub fn renew(&mut self, id: LeaseId, now: u64) -> Result<i64, RenewError> {
        if !self.is_primary() {
            return Err(RenewError::NotPrimary);
        }
        let lease = self.leases.get_mut(&id).ok_or(RenewError::NotFound)?;
        if lease.expiry <= now {
            return Err(RenewError::Expired);
        }
        if lease.remaining_ttl > 0 || self.checkpointing.contains(&id) {
            return Err(RenewError::Checkpointed);
        }

        debug_assert!(lease.due >= lease.expiry, "no lease is due before it expires");
        self.expiries.remove(lease.due, id);
        let renewed = now.saturating_add(to_ms(lease.ttl));
        lease.expiry = lease.expiry.clamp(renewed, renewed.saturating_add(KEPT_EXTENSION_MS));
        lease.due = lease.expiry;
        self.expiries.insert(lease.due, id);
        let ttl = lease.ttl;
        if lease.checkpoint_due.is_none() {
            self.schedule_checkpoint(id, now);
        }
        Ok(ttl)
    }

    /// Records a lease's remaining TTL, which takes effect at the next promotion. 0 clears the
    /// record. It is stored only if `persist` is set, on which all members must agree. Unknown
    /// leases are ignored.
    pub fn checkpoint(
        &mut self,
        id: LeaseId,
        remaining_ttl: i64,
        persist: bool,
        ops: &mut Vec<Op>,
    ) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        lease.remaining_ttl = remaining_ttl;
        if persist {
            ops.push(put(id, lease.ttl, remaining_ttl));
        }
    }

    /// Makes this member the primary for a term in which it is the leader. Each lease restarts with
    /// its full or checkpointed TTL plus `extend_ms`. If there are many, their deadlines are spread
    /// out.
    ///
    /// A second call in the same term does nothing. Expired leases must stay expired, because their
    /// revocations may already be proposed.
    pub fn promote(&mut self, term: Term, extend_ms: u64, now: u64) {
        if self.primary == Some(term) && !is_on(Mutant::PromotedAgain) {
            return;
        }
        self.demote();
        self.primary = Some(term);

        let start = now.saturating_add(extend_ms);
        let mut deadlines: Vec<(u64, LeaseId)> = self
            .leases
            .iter()
            .map(|(id, lease)| match is_on(Mutant::PromoteKeepsTime) {
                true => (start.saturating_add(lease.life_ms() / 2), *id),
                false => (start.saturating_add(lease.life_ms()), *id),
            })
            .collect();
        deadlines.sort_unstable();
        pace(&mut deadlines);

        for (at, id) in &deadlines {
            let lease = self.leases.get_mut(id).expect("the deadlines were made from the leases");
            lease.expiry = *at;
            lease.due = *at;
        }
        self.expiries = Deadlines::from_iter(deadlines);
        self.schedule_all_checkpoints(now);
    }

    /// Stops being the primary, so that no lease expires on this member.
    pub fn demote(&mut self) {
        if !self.is_primary() {
            return;
        }
        self.primary = None;
        self.expiries = Deadlines::default();
        self.checkpoints = Deadlines::default();
        self.checkpointing.clear();
        for lease in self.leases.values_mut() {
            lease.checkpoint_due = None;
        }
    }

    /// Whether this member expires and renews leases.
    pub fn is_primary(&self) -> bool {
        self.primary.is_some()
    }

    /// Returns the term in which this member is the primary. Its actions are valid only in that
    /// term.
    pub fn primary_term(&self) -> Option<Term> {
        self.primary
    }

    /// Whether the lease exists, even if it has expired.
    pub fn contains(&self, id: LeaseId) -> bool {
        self.leases.contains_key(&id)
    }

    /// Returns whether this member is the primary and the lease has more than `seconds` left.
    pub fn outlasts(&self, id: LeaseId, seconds: i64, now: u64) -> bool {
        let end = now.saturating_add(to_ms(seconds));
        self.is_primary() && self.leases.get(&id).is_some_and(|lease| lease.expiry > end)
    }

    pub fn count(&self) -> usize {
        self.leases.len()
    }

    pub fn time_to_live(&self, id: LeaseId, now: u64) -> Option<TimeToLive> {
        let lease = self.leases.get(&id)?;
        let left_ms = i128::from(lease.expiry) - i128::from(now);
        let left = i64::try_from(left_ms / 1000).unwrap_or(i64::MAX);
        Some(TimeToLive {
            granted_ttl: lease.ttl,
            remaining_ttl: self.is_primary().then_some(left),
        })
    }

    /// Returns the number of keys that are attached to a lease, or 0 if it does not exist.
    pub fn key_count(&self, id: LeaseId) -> usize {
        self.leases.get(&id).map_or(0, |lease| lease.keys.len())
    }

    /// The keys attached to a lease, in ascending order.
    pub fn keys(&self, id: LeaseId) -> Option<Vec<Bytes>> {
        Some(self.leases.get(&id)?.keys.iter().cloned().map(Bytes::from).collect())
    }

    /// Iterates over the same keys without copying them.
    pub fn each_key(&self, id: LeaseId) -> impl Iterator<Item = &[u8]> {
        self.leases.get(&id).into_iter().flat_map(|lease| lease.keys.iter().map(|key| &**key))
    }

    /// Iterates over the leases from `from` on in the order of IDs, each with its first key.
    pub fn first_keys(&self, from: LeaseId) -> impl Iterator<Item = (LeaseId, Option<&[u8]>)> {
        self.leases.range(from..).map(|(id, lease)| (*id, lease.keys.first().map(|key| &**key)))
    }

    /// Returns all leases, ordered by expiry on the primary and by ID on other members.
    pub fn leases(&self) -> Vec<LeaseId> {
        if !self.is_primary() {
            return self.leases.keys().copied().collect();
        }
        let mut by_expiry: Vec<(u64, LeaseId)> =
            self.leases.iter().map(|(id, lease)| (lease.expiry, *id)).collect();
        by_expiry.sort_unstable();
        by_expiry.into_iter().map(|(_, id)| id).collect()
    }
}

fn put(id: LeaseId, ttl: i64, remaining_ttl: i64) -> Op {
    schema::lease::put(&leasepb::Lease { id: id.0, ttl, remaining_ttl })
}

/// Converts seconds to milliseconds. Negative values become 0.
pub(crate) fn to_ms(seconds: i64) -> u64 {
    u64::try_from(seconds).unwrap_or(0).saturating_mul(1000)
}

#[cfg(test)]
mod tests;
