//! Describes the machine that a comparison runs on, and waits for it to become idle. Other
//! processes are the largest source of error in a comparison.

use crate::probe::procfs;
use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// The machine counts as idle if fewer cores than this are busy during one sample.
const QUIET_CORES: f64 = 0.15;
const SAMPLE: Duration = Duration::from_millis(500);

/// Returns the CPU, the memory, the kernel and the file system of `dir`, omitting any that cannot
/// be read.
pub(crate) fn describe(dir: &Path) -> String {
    let cpu = fs::read_to_string("/proc/cpuinfo").ok().and_then(|text| {
        let line = text.lines().find(|line| line.starts_with("model name"))?;
        Some(line.split_once(':')?.1.trim().to_owned())
    });
    let memory = fs::read_to_string("/proc/meminfo").ok().and_then(|text| {
        let kib: u64 = text.lines().next()?.split_ascii_whitespace().nth(1)?.parse().ok()?;
        Some(format!("{} GiB of memory", kib.div_ceil(1 << 20)))
    });
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").ok();
    let kernel = kernel.map(|release| format!("Linux {}", release.trim()));
    let parts = [cpu, memory, kernel, file_system(dir)];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Returns the type of the file system with the longest mount point that contains `dir`.
fn file_system(dir: &Path) -> Option<String> {
    let dir = dir.canonicalize().ok()?;
    let mounts = fs::read_to_string("/proc/mounts").ok()?;
    let mounts = mounts.lines().filter_map(|line| {
        let mut words = line.split_ascii_whitespace();
        let point = words.nth(1)?;
        let kind = words.next()?;
        dir.starts_with(point).then(|| (point.len(), kind.to_owned()))
    });
    mounts.max_by_key(|(len, _)| *len).map(|(_, kind)| kind)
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
    let Some(before) = procfs::machine_time() else { return true };
    sleep(SAMPLE).await;
    let Some(after) = procfs::machine_time() else { return true };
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
