//! Waiting until the machine does nothing else: others' work is the largest error of a comparison.

use crate::probe::procfs;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Cores that may be busy on a machine called quiet.
const QUIET_CORES: f64 = 0.15;
/// Time over which that is looked at.
const LOOK: Duration = Duration::from_millis(500);

/// Returns when the machine is quiet, or after `patience`; `false` when it was not quiet then.
pub(crate) async fn wait(patience: Duration) -> bool {
    wait_for(is_quiet, patience).await
}

async fn wait_for(condition: impl AsyncFn() -> bool, patience: Duration) -> bool {
    let begun = Instant::now();
    while begun.elapsed() < patience {
        if condition().await {
            return true;
        }
    }
    patience.is_zero()
}

async fn is_quiet() -> bool {
    let Some(before) = procfs::machine_time() else { return true };
    sleep(LOOK).await;
    let Some(after) = procfs::machine_time() else { return true };
    after.saturating_sub(before).as_secs_f64() < QUIET_CORES * LOOK.as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::block_on;

    #[test]
    fn no_patience_asks_nothing() {
        assert!(block_on(wait(Duration::ZERO)).expect("runtime"));
    }

    #[test]
    fn the_wait_ends_when_the_machine_is_quiet_or_the_patience_is_used_up() {
        assert!(block_on(wait_for(async || true, Duration::MAX)).expect("runtime"));
        assert!(!block_on(wait_for(async || false, Duration::from_millis(10))).expect("runtime"));
    }
}
