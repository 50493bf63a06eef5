//! Moves waiting watchers past the revisions that have no events for them, without reading those.
//!
//! The key index knows when each key has changed. Asking it costs the keys of a watcher's range,
//! whereas all waiting watchers share the cost of a read. The more of them there are, the narrower
//! a range must therefore be. Each short skip halves that limit, so that a wide range with a busy
//! key is not searched again after every read.

use super::WatchHub;
use crate::{
    delivery::Sink,
    history::History,
    watcher::{Skip, Slot, State},
};

/// The keys that all waiting watchers together may have examined, to save reading one revision.
const KEYS_PER_REVISION: usize = 256;
/// The least share of them that a watcher gets.
const SHARE_MIN: usize = 4;
/// A skip over fewer reads is short.
const SHORT_READS: usize = 4;
/// Examining this many keys costs about as much as a delivery, so short skips do not prevent it.
const FEW_KEYS: usize = 256;

impl WatchHub {
    /// Lets a watcher skip soon, if it is waiting.
    pub(super) fn plan_skip(&mut self, slot: Slot) {
        let watcher = self.watcher_mut(slot);
        if watcher.state != State::Synced && watcher.skip == Skip::Possible {
            watcher.skip = Skip::Planned;
            self.skips.push_back(slot);
        }
    }

    /// Carries out one budget of the planned skips.
    pub(super) fn skip(&mut self, history: &dyn History, sink: &mut dyn Sink) {
        let share = (KEYS_PER_REVISION / self.scheduler.len().max(1)).max(SHARE_MIN);

        for _ in 0..self.budget.max_watchers {
            let Some(slot) = self.skips.pop_front() else { break };
            let watcher = self.watchers[slot.0 as usize].as_mut();
            let Some(watcher) = watcher.filter(|it| it.skip == Skip::Planned) else { continue };

            watcher.skip = Skip::Possible;
            if watcher.is_compacted(history) {
                self.drop_compacted(slot, history, sink);
                continue;
            }

            let behind = history.revision().abs_diff(watcher.cursor) as usize + 1;
            let keys_max = share.saturating_mul(behind.min(self.budget.max_revisions));
            let halved = keys_max.unbounded_shr(watcher.short_skips.into());
            let keys_max = keys_max.min(halved.max(FEW_KEYS));
            let Some(next) = history.next_change(&watcher.spec.range, watcher.cursor, keys_max)
            else {
                watcher.skip = Skip::TooWide;
                continue;
            };

            let reads = next.abs_diff(watcher.cursor) as usize / self.budget.max_revisions;
            watcher.short_skips =
                if reads < SHORT_READS { watcher.short_skips.saturating_add(1) } else { 0 };
            self.move_cursor(slot, next);
        }
    }
}
