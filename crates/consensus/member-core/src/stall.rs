//! Decides what a member says and does while a write to its disk does not return.
//!
//! Time is counted in looks, one a second: a process that was suspended has not waited for its disk.

/// Seconds from which on a disk counts as hanging. Shorter waits are told of when they end.
pub const HANGS_AFTER: u64 = 5;
/// Seconds between two warnings.
const WARN_EVERY: u64 = 10;
/// Seconds that a member that is to stop waits for a disk that hangs: within the 30 that Kubernetes gives.
const STOP_PATIENCE: u64 = 10;

/// The result of one look at the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The disk hangs, which is to be told.
    Hangs,
    /// It answers again, after so many seconds.
    Recovered(u64),
    /// The member must end without it.
    End,
}

/// The watch over the writes to one file.
#[derive(Debug)]
pub struct Stall {
    limit: u64,
    waits_at: Option<u64>,
    seconds: u64,
}

impl Stall {
    /// Ends the member after `limit` seconds without an answer; 0 for never.
    pub fn new(limit: u64) -> Stall {
        Stall { limit, waits_at: None, seconds: 0 }
    }

    /// How long the disk has not answered.
    pub fn seconds(&self) -> u64 {
        self.seconds
    }

    /// Looks once a second. `waits_at` is the count of writes that have ended, if one is under way.
    pub fn look(&mut self, waits_at: Option<u64>, stopping: bool) -> Option<Finding> {
        let before = std::mem::replace(&mut self.waits_at, waits_at);
        if waits_at.is_none() || waits_at != before {
            let waited = std::mem::take(&mut self.seconds);
            return (waited >= HANGS_AFTER).then_some(Finding::Recovered(waited));
        }
        self.seconds += 1;
        if self.seconds == self.limit || (stopping && self.seconds >= STOP_PATIENCE) {
            return Some(Finding::End);
        }
        (self.seconds % WARN_EVERY == HANGS_AFTER).then_some(Finding::Hangs)
    }
}

#[cfg(test)]
mod tests {
    use super::{Finding::*, *};

    fn hang(stall: &mut Stall, seconds: u64, stopping: bool) -> Vec<(u64, Finding)> {
        (0..=seconds).filter_map(|at| Some((at, stall.look(Some(7), stopping)?))).collect()
    }

    #[test]
    fn a_hanging_disk_is_told_of_until_it_answers() {
        let mut stall = Stall::new(0);
        assert_eq!(hang(&mut stall, 20, false), [(5, Hangs), (15, Hangs)]);
        assert_eq!((stall.look(Some(8), false), stall.seconds()), (Some(Recovered(20)), 0));
    }

    #[test]
    fn busy_and_idle_disks_do_not_hang() {
        let mut stall = Stall::new(1);
        assert!((0..20).all(|ended| stall.look(Some(ended), true).is_none()));
        assert!((0..20).all(|_| stall.look(None, true).is_none()));
    }

    #[test]
    fn the_member_ends_at_its_limit_or_when_it_is_to_stop() {
        assert_eq!(hang(&mut Stall::new(3), 3, false), [(3, End)]);
        assert_eq!(hang(&mut Stall::new(0), 10, true), [(5, Hangs), (10, End)]);
    }
}
