//! Reads the resource usage of a process and of the machine from `/proc` (see proc(5)).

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
    parse_io(&read(pid, "io")?, "write_bytes:")
}

/// Returns the bytes that process `pid` has read from the block layer, including by page faults.
/// Only its owner may read this.
pub(crate) fn read_bytes(pid: u32) -> Option<u64> {
    parse_io(&read(pid, "io")?, "read_bytes:")
}

pub(crate) fn memory(pid: u32) -> Option<Memory> {
    parse_memory(&read(pid, "status")?)
}

/// Resets the peak RSS of process `pid`. Only its owner may do this.
pub(crate) fn reset_peak(pid: u32) -> bool {
    fs::write(format!("/proc/{pid}/clear_refs"), "5").is_ok()
}

/// Returns the time that all CPUs have been busy. Stolen time counts as busy, and iowait does not.
pub(crate) fn machine_time() -> Option<Duration> {
    let ticks = parse_busy_ticks(&fs::read_to_string("/proc/stat").ok()?)?;
    Some(Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64))
}

fn read(pid: u32, file: &str) -> Option<String> {
    fs::read_to_string(format!("/proc/{pid}/{file}")).ok()
}

fn parse_io(io: &str, name: &str) -> Option<u64> {
    io.lines().find_map(|line| line.strip_prefix(name))?.trim().parse().ok()
}

fn parse_memory(status: &str) -> Option<Memory> {
    let field = |name: &str| -> Option<u64> {
        let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        line.trim().strip_suffix("kB")?.trim().parse().ok()
    };
    Some(Memory {
        peak_rss_kib: field("VmHWM")?,
        rss_kib: field("VmRSS")?,
        rss_anon_kib: field("RssAnon")?,
    })
}

/// Adds up the ticks of the `cpu` line, except for idle (4th) and iowait (5th). Guest time is
/// included in user time.
fn parse_busy_ticks(stat: &str) -> Option<u64> {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let ticks: Option<Vec<u64>> =
        line.split_ascii_whitespace().take(8).map(|field| field.parse().ok()).collect();
    let ticks = ticks?;
    (ticks.len() >= 5).then(|| {
        ticks.iter().enumerate().filter(|(i, _)| !matches!(i, 3 | 4)).map(|(_, t)| t).sum()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_io_and_memory() {
        let io = "rchar: 1\nwchar: 2\nread_bytes: 3\nwrite_bytes: 4096\ncancelled_write_bytes: 5\n";
        assert_eq!(parse_io(io, "write_bytes:"), Some(4096));
        assert_eq!(parse_io(io, "read_bytes:"), Some(3));
        assert_eq!(parse_io("rchar: 1\n", "read_bytes:"), None);
        let status = "Name:\tx\nVmHWM:\t  300 kB\nVmRSS:\t  200 kB\nRssAnon:\t  100 kB\n";
        let wanted = Memory { peak_rss_kib: 300, rss_kib: 200, rss_anon_kib: 100 };
        assert_eq!(parse_memory(status), Some(wanted));
        assert_eq!(parse_memory("VmHWM:\t 300 kB\n"), None);
    }

    #[test]
    fn reads_busy_time_of_the_machine() {
        let stat = "cpu  100 1 20 5000 300 4 5 6 50 0\ncpu0 1 1 1 1 1 1 1 1 0 0\n";
        assert_eq!(parse_busy_ticks(stat), Some(136));
        assert_eq!(parse_busy_ticks("cpu  1 2\n"), None);
    }

    #[test]
    fn this_process_has_figures() {
        let pid = std::process::id();
        assert!(cpu_time(pid).is_some());
        assert!(memory(pid).is_some_and(|memory| memory.rss_kib > 0));
        assert!(machine_time().is_some_and(|time| time > Duration::ZERO));
        assert_eq!(cpu_time(u32::MAX), None);
    }
}
