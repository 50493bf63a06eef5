//! Limits the number of concurrent TLS handshakes.
//!
//! A handshake uses memory and CPU before the client is authenticated, so each needs one of a fixed
//! number of slots. When all are taken, the oldest handshake is evicted once it has had its slot
//! for [`GRACE_PERIOD`]. Silent connections therefore cannot lock others out, while normal
//! handshakes finish long before that.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

/// How long a handshake may keep its slot while others are waiting.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(2);

pub(crate) struct Handshakes {
    max: usize,
    grace_period: Duration,
    state: Mutex<State>,
    /// Notified when a slot is released.
    freed: Notify,
}

#[derive(Default)]
struct State {
    next: u64,
    /// The start time and eviction signal of each handshake, oldest first.
    slots: BTreeMap<u64, (Instant, Arc<Notify>)>,
}

/// A slot, which is released when dropped.
pub(crate) struct Slot {
    handshakes: Arc<Handshakes>,
    number: u64,
    evicted: Arc<Notify>,
}

impl Handshakes {
    pub(crate) fn new(max: usize, grace_period: Duration) -> Handshakes {
        assert!(max > 0, "at least one handshake must be allowed");
        Handshakes { max, grace_period, state: Mutex::default(), freed: Notify::new() }
    }

    /// Acquires a slot, waiting if all are taken.
    pub(crate) async fn enter(self: &Arc<Handshakes>) -> Slot {
        loop {
            let freed = self.freed.notified();
            let oldest_until = match self.try_enter() {
                Ok(slot) => return slot,
                Err(until) => until,
            };
            tokio::select! {
                () = freed => {}
                () = tokio::time::sleep_until(oldest_until) => {}
            }
        }
    }

    /// Acquires a slot, or returns the time at which the oldest handshake can be evicted.
    fn try_enter(self: &Arc<Handshakes>) -> Result<Slot, Instant> {
        let now = Instant::now();
        let mut state = self.state.lock();
        if state.slots.len() >= self.max {
            let (entered, _) = state.slots.values().next().expect("all slots are taken");
            let until = *entered + self.grace_period;
            if until > now {
                return Err(until);
            }
            let (_, (_, evicted)) = state.slots.pop_first().expect("all slots are taken");
            evicted.notify_one();
        }
        let number = state.next;
        state.next += 1;
        let evicted = Arc::new(Notify::new());
        state.slots.insert(number, (now, evicted.clone()));
        Ok(Slot { handshakes: self.clone(), number, evicted })
    }
}

impl Slot {
    /// Resolves when another handshake has taken this slot.
    pub(crate) async fn evicted(&self) {
        self.evicted.notified().await;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if self.handshakes.state.lock().slots.remove(&self.number).is_some() {
            self.handshakes.freed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_oldest_handshake_is_evicted_only_after_the_grace_period() {
        let handshakes = Arc::new(Handshakes::new(2, GRACE_PERIOD));
        let first = handshakes.enter().await;
        let second = handshakes.enter().await;
        let before = Instant::now();
        let third = handshakes.enter().await;
        assert!(Instant::now() - before >= GRACE_PERIOD);
        first.evicted().await;
        // Dropping an evicted slot does not release it a second time.
        drop(first);
        assert_eq!(handshakes.state.lock().slots.len(), 2);
        drop(second);
        let _fourth = handshakes.enter().await;
        assert_eq!(handshakes.state.lock().slots.len(), 2);
        drop(third);
    }

    #[tokio::test(start_paused = true)]
    async fn a_released_slot_is_reused_immediately() {
        let handshakes = Arc::new(Handshakes::new(1, GRACE_PERIOD));
        let first = handshakes.enter().await;
        let waiting = tokio::spawn({
            let handshakes = handshakes.clone();
            async move {
                let before = Instant::now();
                drop(handshakes.enter().await);
                Instant::now() - before
            }
        });
        tokio::time::sleep(Duration::from_millis(10)).await;
        drop(first);
        assert_eq!(waiting.await.unwrap(), Duration::from_millis(10));
    }
}
