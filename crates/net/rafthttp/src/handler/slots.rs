//! Limits incoming snapshots, each of which uses disk space and bandwidth.
//!
//! Each known member has its own slot. Unknown senders share a few, because a member that is
//! joining can get a snapshot from a leader that it does not know yet. The sender's ID comes from
//! the request, so only TLS can prevent spoofing.
//!
//! A sender that is too slow loses its slot: see [`RateCheck`].

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use api::ids::MemberId;
use parking_lot::Mutex;

use crate::config::{SNAPSHOT_RATE_MIN, UNKNOWN_SENDER_SNAPSHOTS_MAX};

#[derive(Debug, Default)]
pub(crate) struct SnapshotSlots(Mutex<Taken>);

#[derive(Debug, Default)]
struct Taken {
    members: BTreeSet<MemberId>,
    unknown: usize,
}

/// A slot, which is released when dropped.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<SnapshotSlots>,
    /// `None` for an unknown sender.
    member: Option<MemberId>,
}

impl SnapshotSlots {
    /// Acquires the slot of a member, or a shared one for an unknown sender. Returns `None` if none
    /// is free.
    pub(crate) fn take(self: &Arc<Self>, member: Option<MemberId>) -> Option<Slot> {
        let mut taken = self.0.lock();
        let is_free = match member {
            Some(id) => taken.members.insert(id),
            None => {
                let is_free = taken.unknown < UNKNOWN_SENDER_SNAPSHOTS_MAX;
                taken.unknown += usize::from(is_free);
                is_free
            }
        };
        drop(taken);
        is_free.then(|| Slot { slots: self.clone(), member })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.slots.0.lock();
        match self.member {
            Some(id) => drop(taken.members.remove(&id)),
            None => taken.unknown -= 1,
        }
    }
}

/// Enforces [`SNAPSHOT_RATE_MIN`]. It counts only the time spent waiting for the sender, not for
/// the local disk.
#[derive(Debug, Default)]
pub(crate) struct RateCheck {
    waited: Duration,
    bytes: u64,
}

/// The waiting time that is allowed before the minimum rate applies.
const GRACE: Duration = Duration::from_secs(10);

impl RateCheck {
    /// Records a chunk that was awaited for `waited`, and returns whether the average rate is still
    /// sufficient.
    pub(crate) fn add(&mut self, waited: Duration, bytes: usize) -> bool {
        self.waited += waited;
        self.bytes += bytes as u64;
        let needed = self.waited.saturating_sub(GRACE).as_secs_f64() * SNAPSHOT_RATE_MIN as f64;
        self.bytes as f64 >= needed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_senders_cannot_take_the_slots_of_members() {
        let slots = Arc::<SnapshotSlots>::default();
        let held: Vec<_> = std::iter::from_fn(|| slots.take(None)).collect();
        assert_eq!(held.len(), UNKNOWN_SENDER_SNAPSHOTS_MAX);
        let first = slots.take(Some(MemberId(1)));
        assert!(first.is_some() && slots.take(Some(MemberId(2))).is_some());
        assert!(slots.take(Some(MemberId(1))).is_none(), "one each");
        drop(first);
        assert!(slots.take(Some(MemberId(1))).is_some());
        drop(held);
        assert!(slots.take(None).is_some());
    }

    #[test]
    fn a_sender_below_the_minimum_rate_is_cut_off() {
        let second = Duration::from_secs(1);
        let mut rate = RateCheck::default();
        assert!((0..10).all(|_| rate.add(second, 1)));
        assert!(!rate.add(second, 1));
        let mut rate = RateCheck::default();
        assert!((0..1000).all(|_| rate.add(second, SNAPSHOT_RATE_MIN as usize)));
    }
}
