//! Draws watchers: short ones that replay history, and long-lived ones.

use api::etcdserverpb as pb;
use rand::RngExt;

use super::Generator;
use crate::differential::op::Op;

/// The maximum number of long-lived watchers.
const SLOTS: usize = 8;

impl Generator {
    /// Draws a watcher that replays the events up to the current revision.
    pub(super) fn replay(&mut self) -> pb::WatchCreateRequest {
        let span = (self.revision - self.compact_revision()).max(1);
        let start_revision = match self.rng.random_range(0..12) {
            0 => 0,
            1 => self.compact_revision(),
            2 => self.compact_revision() - 1,
            3 => -1,
            4 => i64::MIN,
            5 => self.revision + self.rng.random_range(1..9),
            _ => self.revision - self.rng.random_range(0..span),
        };
        let lowest = if self.refuse_negative { i64::MIN } else { 0 };
        pb::WatchCreateRequest { start_revision: start_revision.max(lowest), ..self.watcher() }
    }

    /// Creates or cancels a long-lived watcher.
    pub(super) fn long_lived(&mut self) -> Op {
        let slot = self.rng.random_range(0..SLOTS);
        if self.rng.random_bool(0.2) {
            // Gather its pending events first, or they would never be compared.
            self.queue.push_back(Op::Unfollow { slot });
            return Op::Gather;
        }
        let start_revision = match self.rng.random_range(0..6) {
            0 => self.revision + self.rng.random_range(2..60),
            1 => (self.revision - self.rng.random_range(0..30)).max(self.compact_revision()),
            _ => 0,
        };
        let request = pb::WatchCreateRequest { start_revision, ..self.watcher() };
        // The revision in the created message is deterministic only because no write is in flight.
        Op::Follow { slot, request }
    }

    fn watcher(&mut self) -> pb::WatchCreateRequest {
        let (key, range_end) = self.key_range();
        let mut request = pb::WatchCreateRequest {
            key,
            range_end,
            prev_kv: self.rng.random(),
            fragment: self.rng.random_bool(0.2),
            progress_notify: self.rng.random_bool(0.2),
            ..Default::default()
        };
        if self.rng.random_bool(0.1) {
            request.key.clear();
        }
        if self.rng.random_bool(0.2) {
            request.watch_id = self.rng.random_range(0..1000);
        }
        if self.rng.random_bool(0.2) {
            let filters = self.rng.random_range(1..4);
            request.filters = (0..filters).map(|_| self.any_enum(2)).collect();
        }
        request
    }
}
