//! Process metrics, and the Go runtime metrics that etcd dashboards use, filled with their closest
//! equivalents. Values are read from `/proc` and the allocators at each scrape; a metric whose
//! source is unavailable has no sample.

use std::{
    fmt::{Display, Write as _},
    fs,
};

use procfs::process::Process;
use rustix::process::{Resource, getrlimit};

/// Metrics in the Prometheus text format.
#[derive(Default)]
struct Page(String);

impl Page {
    fn add(&mut self, name: &str, kind: &str, help: &str, value: Option<impl Display>) {
        self.0 += &format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
        if let Some(value) = value {
            self.0 += &format!("{name} {value}\n");
        }
    }
}

pub(crate) fn text(tasks: &tokio::runtime::Handle) -> String {
    let mut page = Page::default();
    descriptors(&mut page);
    times_and_memory(&mut page);
    network(&mut page);
    runtime(&mut page, tasks);
    let name = "oxetcd_log_lines_lost_total";
    let help = "Log lines dropped because a log output was blocked or failed.";
    page.add(name, "counter", help, Some(logging::lines_lost()));
    page.0
}

/// Returns the soft limit on open files.
pub fn open_files_max() -> Option<u64> {
    Some(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
}

fn descriptors(page: &mut Page) {
    let open = fs::read_dir("/proc/self/fd").ok().map(Iterator::count);
    page.add("os_fd_used", "gauge", "Open file descriptors.", open);
    page.add("process_open_fds", "gauge", "Open file descriptors.", open);
    let most = open_files_max();
    page.add("os_fd_limit", "gauge", "Limit on open file descriptors.", most);
    page.add("process_max_fds", "gauge", "Limit on open file descriptors.", most);
}

fn times_and_memory(page: &mut Page) {
    let stat = Process::myself().and_then(|process| process.stat()).ok();
    let stat = stat.as_ref();
    let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
    let cpu = stat.map(|stat| seconds(stat.utime + stat.stime));
    page.add("process_cpu_seconds_total", "counter", "User and system CPU time used.", cpu);

    let booted = procfs::boot_time_secs().ok();
    let start = booted.zip(stat).map(|(booted, stat)| booted as f64 + seconds(stat.starttime));
    page.add(
        "process_start_time_seconds",
        "gauge",
        "Unix time at which the process started.",
        start,
    );

    let size = stat.map(|stat| stat.vsize);
    page.add("process_virtual_memory_bytes", "gauge", "Virtual memory size.", size);
    let most = getrlimit(Resource::As).current;
    let most = Some(most.map_or("1.8446744073709552e+19".to_owned(), |most| most.to_string()));
    page.add(
        "process_virtual_memory_max_bytes",
        "gauge",
        "Limit on the virtual memory size.",
        most,
    );

    let resident = stat.map(|stat| stat.rss.saturating_mul(procfs::page_size()));
    page.add(
        "process_resident_memory_bytes",
        "gauge",
        "Resident memory size, including mapped pages of the backend file.",
        resident,
    );

    let threads = stat.map(|stat| stat.num_threads);
    page.add("go_threads", "gauge", "Operating system threads of the process.", threads);
}

/// Adds the IP traffic of this network namespace, as Go's exporter does.
fn network(page: &mut Page) {
    let netstat = fs::read_to_string("/proc/self/net/netstat").unwrap_or_default();
    let mut lines = netstat.lines().filter_map(|line| line.strip_prefix("IpExt:"));
    let names = lines.next().unwrap_or_default();
    let values = lines.next().unwrap_or_default();
    let value = |name: &str| {
        let mut pairs = names.split_whitespace().zip(values.split_whitespace());
        pairs.find(|(found, _)| *found == name)?.1.parse::<u64>().ok()
    };
    let received = value("InOctets");
    page.add(
        "process_network_receive_bytes_total",
        "counter",
        "Bytes received over IP in the network namespace of the process.",
        received,
    );
    let sent = value("OutOctets");
    page.add(
        "process_network_transmit_bytes_total",
        "counter",
        "Bytes sent over IP in the network namespace of the process.",
        sent,
    );
}

fn runtime(page: &mut Page, tasks: &tokio::runtime::Handle) {
    let alive = tasks.metrics().num_alive_tasks();
    page.add(
        "go_goroutines",
        "gauge",
        "Tasks in the main async runtime, in place of goroutines.",
        Some(alive),
    );

    let workers = tasks.metrics().num_workers();
    page.add(
        "go_sched_gomaxprocs_threads",
        "gauge",
        "Worker threads of the main async runtime.",
        Some(workers),
    );

    let help = "Always 1; the label names the minimum Rust version in place of a Go version.";
    writeln!(
        page.0,
        "# HELP go_info {help}\n# TYPE go_info gauge\ngo_info{{version=\"{TOOLCHAIN}\"}} 1"
    )
    .expect("writing to a string cannot fail");

    let memory = crate::telemetry::profile::Memory::now();
    let help = "Requested size of all live heap allocations.";
    for name in ["alloc", "heap_alloc", "heap_inuse"] {
        page.add(&format!("go_memstats_{name}_bytes"), "gauge", help, Some(memory.in_use));
    }
    let help = "Resident anonymous memory that is not in use by heap allocations.";
    page.add("go_memstats_heap_idle_bytes", "gauge", help, Some(memory.idle()));
    let help = "Resident anonymous memory, including thread stacks.";
    for name in ["heap_sys", "sys"] {
        page.add(&format!("go_memstats_{name}_bytes"), "gauge", help, Some(memory.private));
    }
}

/// The toolchain that `etcd_server_go_version` and `go_info` name in place of a Go release.
pub(super) const TOOLCHAIN: &str = concat!("rust", env!("CARGO_PKG_RUST_VERSION"));
