//! Waits for the machine to become idle. Other processes are the largest source of error in a
//! comparison.

use crate::probe::procfs;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The machine counts as idle if fewer cores than this are busy during one sample.
const QUIET_CORES: f64 = 0.15;
const SAMPLE: Duration = Duration::from_millis(500);

/// Waits until the machine is idle. Returns `false` if it is still busy after `max_wait`.
pub(crate) async fn wait(max_wait: Duration) -> bool {
    wait_for(is_quiet, max_wait).await
}

async fn wait_for(condition: impl AsyncFn() -> bool, max_wait: Duration) -> bool {
    let begun = Instant::now();
    while begun.elapsed() < max_wait {
        if condition().await {
            return true;
        }
    }
    max_wait.is_zero()
}

async fn is_quiet() -> bool {
    let Some(before) = procfs::machine_time() else { return true };
    sleep(SAMPLE).await;
    let Some(after) = procfs::machine_time() else { return true };
    after.saturating_sub(before).as_secs_f64() < QUIET_CORES * SAMPLE.as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::block_on;

    #[test]
    fn a_zero_wait_succeeds_immediately() {
        assert!(block_on(wait(Duration::ZERO)).expect("runtime"));
    }

    #[test]
    fn the_wait_stops_when_the_machine_is_idle_or_on_timeout() {
        assert!(block_on(wait_for(async || true, Duration::MAX)).expect("runtime"));
        assert!(!block_on(wait_for(async || false, Duration::from_millis(10))).expect("runtime"));
    }
}
