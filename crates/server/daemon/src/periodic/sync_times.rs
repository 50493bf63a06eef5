//! The task that computes the mean duration of recent WAL syncs from the existing histogram, and
//! that keeps the member's polled conditions current.

use std::{collections::VecDeque, time::Duration};

use conditions::{Evidence, kinds::DISK_SLOW};
use member_runtime::{handle::Handle, reports};

const INTERVAL: Duration = Duration::from_secs(5);
/// The number of readings that are kept, which covers one minute.
const READINGS: usize = 12;
/// With fewer syncs than this, the mean is not meaningful.
const SYNCS_MIN: u64 = 10;
/// The mean duration at which [`DISK_SLOW`] begins: a default heartbeat interval.
const SYNC_SLOW_MS: u64 = 100;

pub(crate) async fn watch(handle: Handle) {
    let mut readings = VecDeque::from([handle.observers().metrics.log_syncs(); READINGS]);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let now = handle.observers().metrics.log_syncs();
        let then = readings.pop_front().unwrap_or(now);
        readings.push_back(now);
        let syncs = now.0.saturating_sub(then.0);
        let seconds = now.1 - then.1;
        let sync_ms = if syncs < SYNCS_MIN { 0 } else { (seconds * 1000.0) as u64 / syncs };
        let sync_us = ((seconds * 1e6) as u64).checked_div(syncs);
        handle.monitoring.note(|it| it.sync_us = sync_us);

        if sync_ms < SYNC_SLOW_MS {
            conditions::clear(&DISK_SLOW, "");
        } else if conditions::begin(&DISK_SLOW, "", Evidence::new(&format!("mean={sync_ms}ms"))) {
            tracing::info!("mean-ms" = sync_ms, "WAL syncs are slow on average");
        }
        reports::conditions::observe(&handle);
    }
}
