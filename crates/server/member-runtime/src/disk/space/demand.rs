//! The free disk space that a defragmentation needs.
//!
//! The size of its copy is an estimate, which only decides whether it starts. What protects the
//! disk is the spare space, which is checked after every step.

use super::{COMMIT_BYTES, WAL_HEADROOM_BYTES};

#[derive(Clone, Copy)]
pub(super) struct Demand {
    /// The estimated size of the copy.
    pub(super) copy: u64,
    /// The pages in use, which a copy with the same page size does not exceed.
    pub(super) in_use: u64,
    /// The free space before the copy.
    pub(super) free: u64,
    /// The space to leave free, unless puts are being rejected anyway.
    pub(super) usual_spare: u64,
    pub(super) rejects_puts: bool,
}

impl Demand {
    /// Returns the free space below which the copy is abandoned.
    pub(super) fn spare(self) -> u64 {
        if !self.rejects_puts {
            return self.usual_spare;
        }
        // A copy that may outgrow the disk must stop while a step, a commit and a segment fit.
        let surely_fits = self.free >= self.in_use + COMMIT_BYTES;
        if surely_fits { COMMIT_BYTES } else { WAL_HEADROOM_BYTES }
    }

    /// Returns the free space that is needed at the start, with a margin for the estimate's error.
    pub(super) fn total(self) -> u64 {
        let margin = (self.copy / 16).min(self.in_use.saturating_sub(self.copy));
        self.copy + margin + self.spare()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the total and the spare space in MiB, for 128 MiB in use.
    fn demand(copy: u64, free: u64, rejects_puts: bool) -> [u64; 2] {
        let [copy, in_use, free, usual_spare] = [copy, 128, free, 64].map(|mib| mib << 20);
        let demand = Demand { copy, in_use, free, usual_spare, rejects_puts };
        [demand.total() >> 20, demand.spare() >> 20]
    }

    #[test]
    fn the_demand_follows_the_copy_whether_it_is_smaller_or_larger() {
        assert_eq!([48, 128, 200].map(|copy| demand(copy, 0, false)[0]), [115, 192, 264]);
    }

    #[test]
    fn only_a_copy_that_surely_fits_may_take_the_headroom_of_the_wal() {
        assert_eq!([136, 135].map(|free| demand(48, free, true)), [[59, 8], [75, 24]]);
    }
}
