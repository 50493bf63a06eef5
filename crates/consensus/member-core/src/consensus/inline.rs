//! Decides whether the node thread persists and applies entries itself.
//!
//! For a single write, waking other threads would be most of the cost, so a lightly loaded single
//! member runs inline. Large batches take longer, and separate threads can then persist one batch
//! while they apply another.

/// The number of light steps before the member returns to the inline mode. Each switch costs a
/// wake-up.
const LIGHT_STEPS: u32 = 64;

pub(super) struct InlinePolicy {
    /// A step with this many entries or more is heavy.
    entries_max: usize,
    /// The number of light steps since the last heavy one.
    light_steps: u32,
    chosen: Option<bool>,
}

impl InlinePolicy {
    pub(super) fn new(entries_max: usize) -> InlinePolicy {
        InlinePolicy { entries_max, light_steps: 0, chosen: None }
    }

    /// Makes all further steps count as light or as heavy, and shortens the wait for the inline
    /// mode.
    pub(super) fn force(&mut self, inline: bool) {
        self.entries_max = if inline { usize::MAX } else { 0 };
        // A member with peers has no light steps, and must not get close to the inline mode.
        if inline && self.light_steps > 0 {
            self.light_steps = self.light_steps.max(LIGHT_STEPS - 1);
        }
    }

    /// Returns whether jobs run inline. This is `false` before the first choice.
    pub(super) fn is_inline(&self) -> bool {
        self.chosen == Some(true)
    }

    /// Returns whether jobs run on other threads, and will still do so after the next step.
    pub(super) fn is_far_from_inline(&self) -> bool {
        self.chosen == Some(false) && self.light_steps + 1 < LIGHT_STEPS
    }

    /// Chooses the mode for a step with `entries` new entries, and returns it if it has changed.
    /// `is_idle` means that the other threads have finished all their jobs.
    pub(super) fn choose(
        &mut self,
        has_others: bool,
        entries: usize,
        is_idle: bool,
    ) -> Option<bool> {
        if has_others || entries >= self.entries_max {
            self.light_steps = 0;
        } else if is_idle {
            self.light_steps = self.light_steps.saturating_add(1);
        }
        let enough = if self.chosen == Some(false) { LIGHT_STEPS } else { 1 };
        let choice = self.light_steps >= enough;
        (self.chosen.replace(choice) != Some(choice)).then_some(choice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_batch_switches_to_threads_until_the_load_has_been_light_for_long() {
        let mut policy = InlinePolicy::new(10);
        assert_eq!(policy.choose(false, 9, true), Some(true));
        assert_eq!(policy.choose(false, 9, true), None);
        assert_eq!(policy.choose(false, 10, true), Some(false));
        for _ in 1..LIGHT_STEPS {
            assert_eq!(policy.choose(false, 1, true), None);
        }
        assert!(!policy.is_far_from_inline());
        assert_eq!(policy.choose(false, 1, false), None, "the other threads still have jobs");
        assert_eq!(policy.choose(false, 1, true), Some(true));
    }

    #[test]
    fn forcing_overrides_the_load_but_not_peers_or_unfinished_jobs() {
        let mut policy = InlinePolicy::new(10);
        let mut step = |inline, has_others, entries, is_idle| {
            policy.force(inline);
            policy.choose(has_others, entries, is_idle)
        };
        assert_eq!(step(false, false, 0, true), Some(false));
        assert_eq!(step(true, false, 99, true), None);
        assert_eq!(step(true, false, 99, false), None);
        assert_eq!(step(true, false, 99, true), Some(true));
        assert_eq!(step(true, true, 0, true), Some(false));
        policy.force(true);
        assert!(policy.is_far_from_inline());
    }

    #[test]
    fn a_member_with_peers_never_runs_inline() {
        let mut policy = InlinePolicy::new(10);
        assert_eq!(policy.choose(true, 0, true), Some(false));
        assert!((0..2 * LIGHT_STEPS).all(|_| policy.choose(true, 0, true).is_none()));
        assert!(!policy.is_inline());
    }
}
