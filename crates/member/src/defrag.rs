//! Decides when a store is defragmented without a request, and how fast any defragmentation goes.

use std::time::Duration;

use api::ids::MemberId;
use storage::{Defragmented, RELEASE_FACTOR, Size};

/// Bytes that a step copies and syncs: a sync of the log may wait for as much.
pub const STEP_BYTES: usize = 256 << 10;
/// The least pause after a step, which makes 50 MB/s at most.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The longest: on a machine that is always busy the copy must still end.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// Fewer free bytes are not worth a copy that nobody asked for.
const FREE_BYTES_MIN: u64 = 64 << 20;
/// Bytes of the old file that are freed at full speed: too few for a long stall.
const RELEASED_AT_ONCE_BYTES: u64 = 128 << 20;
/// The least pause after freeing a part, which makes 50 syncs and 200 MB a second at most.
const RELEASE_PAUSE_MIN: Duration = Duration::from_millis(20);
/// Bytes a second at which the rest is freed at least.
const RELEASE_RATE_MIN: f64 = 12e6;
/// A large file gets a higher least rate, to be freed in about this time.
const RELEASE_TIME_MAX: Duration = Duration::from_secs(900);
/// The rate doubles in this time without a stall. Stalls come seconds after their cause: with the next
/// commit of a journal, or the next report of free memory to a hypervisor.
const RELEASE_DOUBLES: Duration = Duration::from_secs(8);
/// Files are cut at multiples of this: the rest of a block would have to be written with zeros.
const BLOCK_BYTES: u64 = 4096;
/// A step has stalled if it took this much longer than twice the fastest one.
const STALL: Duration = Duration::from_millis(10);

/// The pause after a step that took so long: twice as long, so that a slow disk is left to clients for
/// two thirds of the time. Time spent on keeping up with commits does not count.
pub fn pause(step: Defragmented, took: Duration) -> Duration {
    let own = match step {
        Defragmented::Held => PAUSE_MAX,
        Defragmented::Released => took.max(RELEASE_PAUSE_MIN / 2),
        Defragmented::Copied(bytes) => {
            took.mul_f64(STEP_BYTES as f64 / bytes.max(STEP_BYTES) as f64)
        }
        _ => took,
    };
    (2 * own).clamp(PAUSE_MIN, PAUSE_MAX)
}

/// Paces the freeing of the old file. Disks that discard freed blocks, and hypervisors that take back
/// freed cache, stand still in proportion to the amount, for the log too. So the rate begins low, grows
/// while the synced steps are quick, and is halved by each stall.
#[derive(Debug)]
pub struct Release {
    /// Bytes a second.
    rate: f64,
    rate_min: f64,
    /// Bytes that were granted so far.
    granted: u64,
    fastest: Duration,
}

impl Release {
    /// Plans for a file of this size.
    pub fn new(file_bytes: u64) -> Release {
        let rate_min = RELEASE_RATE_MIN.max(file_bytes as f64 / RELEASE_TIME_MAX.as_secs_f64());
        Release { rate: rate_min, rate_min, granted: 0, fastest: Duration::MAX }
    }

    /// Returns the size of the next step, in bytes of copying, after a step that freed a part and took
    /// so long.
    pub fn next_step(&mut self, took: Duration) -> usize {
        self.fastest = self.fastest.min(took);
        let usual = took.min(2 * self.fastest + STALL);
        let round = (usual + pause(Defragmented::Released, usual)).as_secs_f64();
        let full = STEP_BYTES as u64 * RELEASE_FACTOR;
        let change = match took > usual {
            true => 0.5,
            false => (round / RELEASE_DOUBLES.as_secs_f64()).exp2(),
        };
        self.rate = (self.rate * change).min(full as f64 / round).max(self.rate_min);
        let is_paced = self.granted >= RELEASED_AT_ONCE_BYTES;
        let bytes = if is_paced { (self.rate * round) as u64 } else { full };
        let bytes = bytes.next_multiple_of(BLOCK_BYTES).min(full);
        self.granted += bytes;
        (bytes / RELEASE_FACTOR) as usize
    }
}

/// Finds a file that stays largely free. Pages that are filled again between two compactions are not
/// worth giving back.
#[derive(Debug)]
pub struct Trigger {
    percent: u64,
    delay_ms: u64,
    since_ms: Option<u64>,
}

impl Trigger {
    /// Fires when `percent` of the file, 0 for never, were free for `delay_ms`. Each member waits up to
    /// half as long again: their files are alike, and they should not all copy at once.
    pub fn new(member: MemberId, percent: u64, delay_ms: u64) -> Trigger {
        let delay_ms = delay_ms.saturating_add(member.0 % (delay_ms / 2 + 1));
        Trigger { percent, delay_ms, since_ms: None }
    }

    /// Tells whether it is time. After that the delay begins anew.
    pub fn is_due(&mut self, size: Size, now_ms: u64) -> bool {
        let free = size.allocated.saturating_sub(size.in_use);
        let is_sparse = self.percent > 0
            && free >= FREE_BYTES_MIN
            && free * 100 / size.allocated >= self.percent;
        self.since_ms = is_sparse.then(|| self.since_ms.unwrap_or(now_ms));
        self.since_ms.take_if(|since| now_ms.saturating_sub(*since) >= self.delay_ms).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(allocated: u64, in_use: u64) -> Size {
        Size { allocated: allocated << 20, in_use: in_use << 20, room: 0 }
    }

    #[test]
    fn a_file_must_stay_free_for_the_whole_delay() {
        let mut trigger = Trigger::new(MemberId(100), 50, 1000);
        let looks = [(0, 500), (900, 501), (1000, 500), (2099, 100), (2100, 100), (2200, 100)];
        let due = looks.map(|(now_ms, in_use)| trigger.is_due(size(1000, in_use), now_ms));
        assert_eq!(due, [false, false, false, false, true, false]);
    }

    #[test]
    fn small_files_are_left_alone_and_zero_percent_is_off() {
        let is_due = |percent, size| Trigger::new(MemberId(7), percent, 0).is_due(size, 0);
        assert!(is_due(50, size(65, 1)));
        assert!(!is_due(50, size(64, 1)) && !is_due(50, size(0, 0)) && !is_due(0, size(1000, 1)));
    }

    /// Seconds to free `bytes` on a disk whose steps take `usual_ms`, and every hundredth `rare_ms`.
    fn seconds_to_free(bytes: u64, usual_ms: u64, rare_ms: u64) -> u64 {
        let (mut release, mut left, mut time) = (Release::new(bytes), bytes, Duration::ZERO);
        let mut steps = (1..).map(|step| if step % 100 == 0 { rare_ms } else { usual_ms });
        while left > 0 {
            let took = Duration::from_millis(steps.next().unwrap());
            left = left.saturating_sub(release.next_step(took) as u64 * RELEASE_FACTOR);
            time += took + pause(Defragmented::Released, took);
        }
        time.as_secs()
    }

    #[test]
    fn freeing_speeds_up_until_the_disk_stalls() {
        assert_eq!(seconds_to_free(100 << 20, 1, 50), 0);
        assert!((40..55).contains(&seconds_to_free(5 << 30, 1, 1)));
        assert!((35..90).contains(&seconds_to_free(5 << 30, 15, 15)), "slow is not stalling");
        assert!((350..450).contains(&seconds_to_free(5 << 30, 1, 50)));
        assert!((750..1000).contains(&seconds_to_free(100 << 30, 1, 50)));
    }

    #[test]
    fn a_slow_disk_gets_longer_pauses_but_keeping_up_does_not() {
        let after =
            |steps, ms| pause(Defragmented::Copied(steps * STEP_BYTES), Duration::from_millis(ms));
        assert_eq!([after(1, 0), after(1, 9000)], [PAUSE_MIN, PAUSE_MAX]);
        assert_eq!([after(1, 20), after(4, 80)], [Duration::from_millis(40); 2]);
    }
}
