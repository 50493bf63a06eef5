//! Decides when the backend is defragmented automatically, and paces every defragmentation.
//!
//! Bounding its writes in flight is not enough. They are long, so they would use up a volume's
//! allowance of bytes, which stalls the WAL too.

mod trigger;

use std::time::Duration;

use backend::Defragmented;

pub use self::trigger::{Cause, Observation, Trigger};

/// The bytes that one step copies and syncs. A WAL sync may have to wait for that much I/O.
pub const STEP_BYTES: usize = thresholds::DEFRAGMENT_STEP_BYTES;
/// The shortest pause after a step, which limits the copy to 50 MB/s.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The longest pause, so that the copy also finishes on a machine that is always busy.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Returns the pause after a step. It is twice the step's duration, which leaves a slow disk to
/// clients for two thirds of the time. Time spent on catching up with concurrent commits does not
/// count.
pub fn pause(step: Defragmented, took: Duration) -> Duration {
    let own = match step {
        Defragmented::Held => PAUSE_MAX,
        Defragmented::Copied(bytes) => {
            took.mul_f64(STEP_BYTES as f64 / bytes.max(STEP_BYTES) as f64)
        }
        _ => took,
    };
    (2 * own).clamp(PAUSE_MIN, PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_disk_gets_longer_pauses_but_keeping_up_does_not() {
        let after =
            |steps, ms| pause(Defragmented::Copied(steps * STEP_BYTES), Duration::from_millis(ms));
        assert_eq!([after(1, 0), after(1, 9000)], [PAUSE_MIN, PAUSE_MAX]);
        assert_eq!([after(1, 20), after(4, 80)], [Duration::from_millis(40); 2]);
    }
}
