//! Reads the resource usage of a process and of the machine from `/proc` (see proc(5)).

use procfs::{CurrentSI, KernelStats, process::Process};
use serde::{Deserialize, Serialize};
use std::{fs, time::Duration};

/// Linux has no higher process ID, and a much higher one would wrap around in the ID of a clock.
const PID_MAX: libc::pid_t = 1 << 22;

/// The memory usage of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Memory {
    /// `VmHWM`, the peak resident set size.
    pub(crate) peak_rss_kib: u64,
    /// `VmRSS`.
    pub(crate) rss_kib: u64,
    /// `RssAnon`, the private memory that the kernel cannot drop under pressure.
    pub(crate) rss_anon_kib: u64,
}

impl std::ops::Add for Memory {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            peak_rss_kib: self.peak_rss_kib + other.peak_rss_kib,
            rss_kib: self.rss_kib + other.rss_kib,
            rss_anon_kib: self.rss_anon_kib + other.rss_anon_kib,
        }
    }
}

/// Returns the user and system time of process `pid`, including its exited threads. It reads the
/// process's CPU clock, because the ticks of `/proc/PID/stat` are too coarse for a light load.
pub(crate) fn cpu_time(pid: u32) -> Option<Duration> {
    let pid = libc::pid_t::try_from(pid).ok().filter(|pid| (1..=PID_MAX).contains(pid))?;
    let mut clock = 0;
    // SAFETY: `timespec` consists of integers, so all zeros is a valid value. Both calls need
    // writable pointers, and get pointers to local variables that outlive them.
    let time = unsafe {
        let mut time: libc::timespec = std::mem::zeroed();
        let read = libc::clock_getcpuclockid(pid, &raw mut clock) == 0
            && libc::clock_gettime(clock, &raw mut time) == 0;
        read.then_some(time)?
    };
    Some(Duration::new(time.tv_sec.try_into().ok()?, time.tv_nsec.try_into().ok()?))
}

/// Returns the bytes that process `pid` has sent to the block layer. Only its owner may read this.
pub(crate) fn write_bytes(pid: u32) -> Option<u64> {
    Some(process(pid)?.io().ok()?.write_bytes)
}

/// Returns the bytes that process `pid` has read from the block layer, including by page faults.
/// Only its owner may read this.
pub(crate) fn read_bytes(pid: u32) -> Option<u64> {
    Some(process(pid)?.io().ok()?.read_bytes)
}

pub(crate) fn memory(pid: u32) -> Option<Memory> {
    let status = process(pid)?.status().ok()?;
    Some(Memory {
        peak_rss_kib: status.vmhwm?,
        rss_kib: status.vmrss?,
        rss_anon_kib: status.rssanon?,
    })
}

/// Resets the peak RSS of process `pid`. Only its owner may do this.
pub(crate) fn reset_peak(pid: u32) -> bool {
    fs::write(format!("/proc/{pid}/clear_refs"), "5").is_ok()
}

/// Returns the time that all CPUs have been busy. Stolen time counts as busy, and iowait does not.
pub(crate) fn machine_time() -> Option<Duration> {
    let cpu = KernelStats::current().ok()?.total;
    // The time of guests is included in `user` and `nice`.
    let other: u64 = [cpu.irq, cpu.softirq, cpu.steal].into_iter().flatten().sum();
    let ticks = cpu.user + cpu.nice + cpu.system + other;
    Some(Duration::from_secs_f64(ticks as f64 / procfs::ticks_per_second() as f64))
}

pub(super) fn process(pid: u32) -> Option<Process> {
    Process::new(pid.try_into().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_has_figures() {
        let pid = std::process::id();
        assert!(cpu_time(pid).is_some());
        assert!(memory(pid).is_some_and(|memory| memory.rss_kib > 0));
        assert!(machine_time().is_some_and(|time| time > Duration::ZERO));
        assert_eq!(cpu_time(u32::MAX), None);
    }
}
