//! Notes the hash of the store in the backup now and then, so that a restore can compare its result.

use std::time::{Duration, Instant};

use ::backup::shipper::Event;

use crate::handle::Handle;

/// Time between two hashes. Each reads the whole store, here and in a restore.
const EVERY: Duration = Duration::from_secs(3600);
/// The first one comes so long after the start, in time for the first proof.
const FIRST: Duration = Duration::from_secs(10);

/// When the next hash is due.
pub(super) struct Hashes {
    every: Duration,
    next: Instant,
    /// The revision at the last one.
    revision: i64,
}

impl Hashes {
    /// Plans at least one hash between two proofs.
    pub(super) fn new(verify_every: Duration) -> Hashes {
        let every = if verify_every.is_zero() { EVERY } else { EVERY.min(verify_every) };
        Hashes { every, next: Instant::now() + FIRST.min(every), revision: 0 }
    }

    /// Says yes once for each interval in which the store has changed.
    pub(super) fn is_due(&mut self, revision: i64, now: Instant) -> bool {
        let is_due = self.next <= now && revision != self.revision;
        if is_due {
            (self.next, self.revision) = (now + self.every, revision);
        }
        is_due
    }
}

/// Hashes the store. Damage in it is reported by the store itself.
pub(super) fn compute(handle: &Handle) -> Option<Event> {
    let hash = handle.shared().store().hash_kv(0).ok()?;
    Some(Event::Hash { index: handle.progress().last_committed().0, hash })
}
