//! Whether one thread does everything: on a member without others, while there is little to do.
//!
//! For a single change, waking other threads would be most of the work. Many changes at once take
//! longer to save and to apply, and then threads of their own do both at the same time.

/// Steps with little to do before one thread takes over again. Each change of threads costs a wake-up.
const CALM_STEPS: u32 = 64;

/// The choice, and what it depends on.
pub(super) struct Alone {
    /// Entries in one step that are much to do.
    many: usize,
    /// Steps in a row with little to do.
    calm: u32,
    /// The last choice.
    chosen: Option<bool>,
}

impl Alone {
    pub(super) fn new(many: usize) -> Alone {
        Alone { many, calm: 0, chosen: None }
    }

    /// The last choice; `false` before the first.
    pub(super) fn is_chosen(&self) -> bool {
        self.chosen == Some(true)
    }

    /// Chooses for a step with so many new entries. `is_idle`: the other threads have done everything
    /// that they were given. Returns the choice if it is a new one.
    pub(super) fn choose(
        &mut self,
        has_others: bool,
        entries: usize,
        is_idle: bool,
    ) -> Option<bool> {
        if has_others || entries >= self.many {
            self.calm = 0;
        } else if is_idle {
            self.calm = self.calm.saturating_add(1);
        }
        let enough = if self.chosen == Some(false) { CALM_STEPS } else { 1 };
        let choice = self.calm >= enough;
        (self.chosen.replace(choice) != Some(choice)).then_some(choice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_entries_at_once_go_to_other_threads_until_it_has_been_calm_for_long() {
        let mut alone = Alone::new(10);
        assert_eq!(alone.choose(false, 9, true), Some(true));
        assert_eq!(alone.choose(false, 9, true), None);
        assert_eq!(alone.choose(false, 10, true), Some(false));
        for _ in 1..CALM_STEPS {
            assert_eq!(alone.choose(false, 1, true), None);
        }
        assert_eq!(alone.choose(false, 1, false), None, "the others are still at work");
        assert_eq!(alone.choose(false, 1, true), Some(true));
    }

    #[test]
    fn a_member_with_others_never_does_everything_on_one_thread() {
        let mut alone = Alone::new(10);
        assert_eq!(alone.choose(true, 0, true), Some(false));
        assert!((0..2 * CALM_STEPS).all(|_| alone.choose(true, 0, true).is_none()));
        assert!(!alone.is_chosen());
    }
}
