//! Decides when a member warns or exits because a disk write does not return.
//!
//! Time is counted in polls, one per second, so that time during which the process was suspended
//! does not count.

/// The number of seconds after which a disk counts as stalled. Shorter waits are logged when they
/// end.
pub const STALLED_AFTER: u64 = 5;
const WARN_EVERY: u64 = 10;
/// The number of seconds that a stopping member waits for a stalled disk. Kubernetes allows 30 by
/// default.
const STOP_TIMEOUT: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The disk is stalled, and a warning is due.
    Stalled,
    /// The disk has recovered after this many seconds.
    Recovered(u64),
    /// The member must exit without waiting for the disk.
    Exit,
}

/// Monitors the writes to one file.
#[derive(Debug)]
pub struct Stall {
    limit: u64,
    waits_at: Option<u64>,
    seconds: u64,
}

impl Stall {
    /// The member exits after a stall of `limit` seconds, or never if it is 0.
    pub fn new(limit: u64) -> Stall {
        Stall { limit, waits_at: None, seconds: 0 }
    }

    pub fn seconds(&self) -> u64 {
        self.seconds
    }

    /// Must be called once per second. `waits_at` is the number of completed writes if one is in
    /// progress, and otherwise `None`.
    pub fn sample(&mut self, waits_at: Option<u64>, stopping: bool) -> Option<Finding> {
        let before = std::mem::replace(&mut self.waits_at, waits_at);
        if waits_at.is_none() || waits_at != before {
            let waited = std::mem::take(&mut self.seconds);
            return (waited >= STALLED_AFTER).then_some(Finding::Recovered(waited));
        }
        self.seconds += 1;
        if self.seconds == self.limit || (stopping && self.seconds >= STOP_TIMEOUT) {
            return Some(Finding::Exit);
        }
        (self.seconds % WARN_EVERY == STALLED_AFTER).then_some(Finding::Stalled)
    }
}

#[cfg(test)]
mod tests {
    use super::{Finding::*, *};

    fn hang(stall: &mut Stall, seconds: u64, stopping: bool) -> Vec<(u64, Finding)> {
        (0..=seconds).filter_map(|at| Some((at, stall.sample(Some(7), stopping)?))).collect()
    }

    #[test]
    fn a_stalled_disk_is_reported_until_it_recovers() {
        let mut stall = Stall::new(0);
        assert_eq!(hang(&mut stall, 20, false), [(5, Stalled), (15, Stalled)]);
        assert_eq!((stall.sample(Some(8), false), stall.seconds()), (Some(Recovered(20)), 0));
    }

    #[test]
    fn busy_and_idle_disks_are_not_stalled() {
        let mut stall = Stall::new(1);
        assert!((0..20).all(|ended| stall.sample(Some(ended), true).is_none()));
        assert!((0..20).all(|_| stall.sample(None, true).is_none()));
    }

    #[test]
    fn the_member_exits_at_the_limit_or_while_stopping() {
        assert_eq!(hang(&mut Stall::new(3), 3, false), [(3, Exit)]);
        assert_eq!(hang(&mut Stall::new(0), 10, true), [(5, Stalled), (10, Exit)]);
    }
}
