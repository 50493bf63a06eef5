//! For how long the estimated size of a defragmentation's copy holds.

/// The estimated size of a copy, and the logical size of the backend at that time.
#[derive(Clone, Copy)]
pub(super) struct Estimate {
    pub(super) logical: u64,
    pub(super) copy: u64,
}

impl Estimate {
    /// Returns the size of the copy, unless the backend has grown or shrunk too much since. What
    /// was written meanwhile would otherwise pass for space that the copy releases.
    pub(super) fn copy_at(self, logical: u64) -> Option<u64> {
        let is_current = self.logical.abs_diff(logical) <= self.logical / 32;
        is_current.then_some(self.copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_estimate_expires_when_the_backend_grows_or_shrinks() {
        let estimate = Estimate { logical: 3200, copy: 1000 };
        let copies = [3099, 3100, 3200, 3300, 3301].map(|logical| estimate.copy_at(logical));
        assert_eq!(copies, [None, Some(1000), Some(1000), Some(1000), None]);
    }
}
