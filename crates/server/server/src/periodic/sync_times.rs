//! The loop that keeps the mean time of the log's recent syncs, for `etcdctl doctor`. It reads the
//! histogram that the log fills anyway.

use std::{collections::VecDeque, time::Duration};

use member_runtime::handle::Handle;

/// Time between two readings.
const READ: Duration = Duration::from_secs(5);
/// Readings that are kept: a minute of them.
const READINGS: usize = 12;
/// Fewer syncs than this say nothing about a disk.
const SYNCS_MIN: u64 = 10;

/// Runs for ever.
pub(crate) async fn watch(handle: Handle) {
    let mut readings = VecDeque::from([handle.observers().metrics().log_syncs(); READINGS]);
    loop {
        tokio::time::sleep(READ).await;
        let now = handle.observers().metrics().log_syncs();
        let then = readings.pop_front().unwrap_or(now);
        readings.push_back(now);
        let (syncs, seconds) = (now.0.saturating_sub(then.0), now.1 - then.1);
        let sync_ms = if syncs < SYNCS_MIN { 0 } else { (seconds * 1000.0) as u64 / syncs };
        let sync_us = ((seconds * 1e6) as u64).checked_div(syncs);
        handle.oversight().note(|it| (it.sync_ms, it.sync_us) = (sync_ms, sync_us));
    }
}
