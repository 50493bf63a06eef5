//! Describes the machine that a comparison runs on, and waits for it to become idle. Other
//! processes are the largest source of error in a comparison.

use crate::probe::resources;
use procfs::{CpuInfo, Current, Meminfo};
use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};
use tokio::time::sleep;
use vfs::mounts;

/// The machine counts as idle if fewer cores than this are busy during one sample.
const QUIET_CORES: f64 = 0.15;
const SAMPLE: Duration = Duration::from_millis(500);

/// Returns the CPU, the memory, the kernel and the file system of `dir`, omitting any that cannot
/// be read.
pub(crate) fn describe(dir: &Path) -> String {
    let cpu = CpuInfo::current().ok().and_then(|cpus| cpus.model_name(0).map(str::to_owned));
    let memory = Meminfo::current().ok().map(|memory| memory.mem_total.div_ceil(1 << 30));
    let memory = memory.map(|gib| format!("{gib} GiB of memory"));
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").ok();
    let kernel = kernel.map(|release| format!("Linux {}", release.trim()));
    let parts = [cpu, memory, kernel, file_system(dir)];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Returns the type of the file system that holds `dir`.
fn file_system(dir: &Path) -> Option<String> {
    Some(mounts::holding(&mounts::current(), &dir.canonicalize().ok()?)?.fs_type.clone())
}

/// Waits until the machine is idle. Returns `false` if it is still busy after `max_wait`.
pub(crate) async fn await_quiet(max_wait: Duration) -> bool {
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
    let Some(before) = resources::machine_time() else { return true };
    sleep(SAMPLE).await;
    let Some(after) = resources::machine_time() else { return true };
    after.saturating_sub(before).as_secs_f64() < QUIET_CORES * SAMPLE.as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_can_be_described() {
        assert!(describe(Path::new("/")).contains("Linux"));
        assert_eq!(file_system(Path::new("/proc")).as_deref(), Some("proc"));
        assert_eq!(file_system(Path::new("/nowhere/at/all")), None);
    }

    #[tokio::test]
    async fn a_zero_wait_succeeds_immediately() {
        assert!(await_quiet(Duration::ZERO).await);
    }

    #[tokio::test]
    async fn the_wait_stops_when_the_machine_is_idle_or_on_timeout() {
        assert!(wait_for(async || true, Duration::MAX).await);
        assert!(!wait_for(async || false, Duration::from_millis(10)).await);
    }
}
