//! The schedule of proofs. Each leaves a note in the bucket, so that restarts and new leaders keep it.

use super::{calls::Pause, settings::Settings};
use crate::{
    catalog::Catalog,
    names::History,
    plan::{Plan, Target},
};

/// What this member knows of proofs beside the notes in the bucket.
#[derive(Debug, Default)]
pub(super) struct Verify {
    pause: Pause,
    /// No proof begins before this, even if the note of the last one is lost.
    next_ms: u64,
}

impl Verify {
    /// Returns what to prove, if it is time. The clocks are that of the wall and the monotonic one.
    pub(super) fn due(
        &self,
        catalog: &Catalog,
        history: History,
        settings: &Settings,
        (time_ms, now_ms): (u64, u64),
    ) -> Option<Plan> {
        let every_ms = settings.verify_every_ms;
        let (since_ms, wait_ms) = match catalog.histories.get(&history)?.proofs.last() {
            Some(proof) => (proof.time_ms, every_ms),
            None => (history.start_ms, settings.verify_first_ms.min(every_ms)),
        };
        // A note from a clock that was far ahead must not end all proofs.
        let is_due = every_ms > 0 && time_ms.abs_diff(since_ms) >= wait_ms;
        if !is_due || now_ms < self.next_ms || !self.pause.is_over(now_ms) {
            return None;
        }
        // A gap is being filled, or covered by a base.
        catalog.plan(Target::Latest, Some(history)).ok().filter(|plan| plan.is_reached)
    }

    pub(super) fn done(&mut self, settings: &Settings, now_ms: u64) {
        self.pause.over();
        self.next_ms = now_ms.saturating_add(settings.verify_every_ms);
    }

    pub(super) fn failed(&mut self, settings: &Settings, now_ms: u64) {
        self.pause.failed(now_ms, (settings.verify_first_ms, settings.verify_every_ms));
    }
}
