//! Measures the costs of a load: the server's CPU time, disk writes, WAL syncs and memory, the
//! generator's CPU time, and the CPU time of other processes.
//!
//! Each figure is the difference between readings before and after the load. Scraping `/metrics`
//! costs the server a few milliseconds, so it happens outside the two readings of CPU time.

pub(crate) mod disk;
pub(crate) mod metrics;
pub(crate) mod resources;
pub(crate) mod threads;

use crate::{
    grpc::{Channel, Endpoint, Keep, Method, Target, framed},
    load::ratio,
};
use api::etcdserverpb::{StatusRequest, StatusResponse};
use disk::Disks;
use prost::Message as _;
use resources::Memory;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use threads::{MemberCosts, Role, Threads};
use tokio::time::timeout;

/// How long a member may take to report its status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(30);
const MEMORY_INTERVAL: Duration = Duration::from_millis(250);

/// The sources of the readings.
#[derive(Clone)]
pub(crate) struct Probe {
    /// The processes of the members, if they run on this machine. Their figures are added up.
    pids: Vec<u32>,
    /// The members, which are matched with the processes if there are as many.
    targets: Vec<Target>,
    disks: Option<Disks>,
    /// An endpoint of the first member without TLS.
    pub(crate) metrics: Option<Endpoint>,
}

/// Asks a member whether it is the leader or a follower.
pub(crate) async fn role(target: &Target) -> Role {
    let ask = async {
        let mut channel = Channel::connect(target).await.ok()?;
        let request = framed(&StatusRequest::default());
        let response = channel.unary(Method::Status, request, Keep::Message).await.ok()?;
        let status = StatusResponse::decode(response.message).ok()?;
        Some(if status.leader == status.header?.member_id { Role::Leader } else { Role::Follower })
    };
    timeout(STATUS_TIMEOUT, ask).await.ok().flatten().unwrap_or(Role::Member)
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Reading {
    server_cpu: Option<Duration>,
    client_cpu: Option<Duration>,
    machine: Option<Duration>,
    write_bytes: Option<u64>,
    disk_bytes: Option<u64>,
    disk_shared: bool,
    wal_sequence: Option<u64>,
    threads: Vec<Threads>,
    roles: Vec<Role>,
    memory: Option<Memory>,
    metrics: Option<metrics::DiskMetrics>,
}

impl Probe {
    /// Probes the processes `pids`, and the members at `targets`.
    pub(crate) fn new(pids: &[u32], targets: &[Target]) -> Self {
        let plain = targets.first().filter(|first| first.scheme == tls::Scheme::Plain);
        let metrics = plain.map(|first| first.endpoint.clone());
        Self { pids: pids.to_vec(), targets: targets.to_vec(), disks: Disks::of(pids), metrics }
    }

    /// Runs `work`, and returns the mean of the private memory during it in KiB. A single reading
    /// would depend on the time since the last garbage collection or backend commit.
    pub(crate) async fn mean_private_kib(&self, work: impl Future<Output = ()>) -> Option<u64> {
        let mut work = std::pin::pin!(work);
        let mut samples = Vec::new();
        loop {
            let finished = timeout(MEMORY_INTERVAL, &mut work).await.is_ok();
            samples.extend(self.memory().map(|memory| memory.rss_anon_kib));
            if finished {
                return samples.iter().sum::<u64>().checked_div(samples.len() as u64);
            }
        }
    }

    /// Takes the reading before a load, and resets the peak memory usage.
    pub(crate) async fn before(&self) -> Reading {
        let metrics = self.scrape().await;
        let roles = self.roles().await;
        let disk_bytes = self.disks.as_ref().and_then(Disks::written);
        for pid in &self.pids {
            // Without permission for this, the peak is that since the process started.
            let _allowed = resources::reset_peak(*pid);
        }
        Reading { metrics, roles, disk_bytes, ..self.processes() }
    }

    pub(crate) async fn after(&self) -> Reading {
        let reading = self.processes();
        let disk_bytes = self.disks.as_ref().and_then(Disks::written);
        let metrics = self.scrape().await;
        let roles = self.roles().await;
        Reading { metrics, roles, disk_bytes, ..reading }
    }

    pub(crate) fn memory(&self) -> Option<Memory> {
        self.sum(resources::memory)
    }

    /// Reads the metrics of the first member, unless it has only TLS.
    async fn scrape(&self) -> Option<metrics::DiskMetrics> {
        metrics::scrape(&self.metrics.as_ref()?.authority).await.ok()
    }

    async fn roles(&self) -> Vec<Role> {
        let mut roles = Vec::new();
        if self.pids.len() == self.targets.len() {
            for target in &self.targets {
                roles.push(role(target).await);
            }
        }
        roles
    }

    /// Returns the sum of a figure over all processes, or `None` if any process lacks it.
    fn sum<T: std::ops::Add<Output = T>>(&self, of: impl Fn(u32) -> Option<T>) -> Option<T> {
        let mut figures = self.pids.iter().map(|pid| of(*pid));
        let first = figures.next()??;
        figures.try_fold(first, |sum, next| Some(sum + next?))
    }

    fn processes(&self) -> Reading {
        let threads: Option<_> = self.pids.iter().map(|pid| Threads::read(*pid)).collect();
        Reading {
            server_cpu: self.sum(resources::cpu_time),
            memory: self.memory(),
            client_cpu: resources::cpu_time(std::process::id()),
            machine: resources::machine_time(),
            write_bytes: self.sum(resources::write_bytes),
            disk_shared: self.disks.as_ref().is_some_and(|disks| disks.shared),
            wal_sequence: self.pids.first().copied().and_then(disk::wal_sequence),
            threads: threads.unwrap_or_default(),
            ..Reading::default()
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Costs {
    pub(crate) server_cpu_ms_per_1000_ops: Option<f64>,
    /// The mean number of cores that the server used.
    pub(crate) server_cores: Option<f64>,
    /// The CPU time of this generator.
    pub(crate) client_cpu_ms_per_1000_ops: Option<f64>,
    /// The mean number of cores that other processes used.
    pub(crate) other_cores: Option<f64>,
    /// The bytes per operation that the server sent to the block layer.
    pub(crate) write_bytes_per_op: Option<f64>,
    /// Bytes written to the devices of the WALs and backends per operation, including the file
    /// system's journal. The previous figure counts a whole folio of the page cache for each
    /// changed page, whereas this one counts what is written.
    #[serde(default)]
    pub(crate) disk_bytes_per_op: Option<f64>,
    /// Whether those devices hold other files too, so that other processes' writes are included.
    #[serde(default)]
    pub(crate) disk_shared: bool,
    /// The profile of each member.
    #[serde(default)]
    pub(crate) members: Vec<MemberCosts>,
    pub(crate) wal_syncs: Option<f64>,
    /// `None` if there was no sync.
    pub(crate) ops_per_wal_sync: Option<f64>,
    /// The mean duration of a WAL sync.
    pub(crate) wal_sync_ms: Option<f64>,
    pub(crate) backend_commits: Option<f64>,
    /// Compactions that the first member completed.
    pub(crate) compactions: Option<f64>,
    /// Raft snapshots that the first member saved.
    pub(crate) raft_snapshots: Option<f64>,
    /// WAL segments that the first member started.
    pub(crate) wal_rotations: Option<f64>,
    /// The mean of the private memory during the load, in KiB.
    pub(crate) mean_private_kib: Option<u64>,
    /// The memory usage of the server after the load.
    pub(crate) memory: Option<Memory>,
    /// The peak RSS during the load minus the RSS before it.
    pub(crate) peak_rise_kib: Option<u64>,
}

impl Costs {
    /// Returns how often the first member did each kind of periodic work.
    pub(crate) fn periodic_work(&self) -> [(&'static str, Option<f64>); 4] {
        [
            ("backend commits", self.backend_commits),
            ("compactions", self.compactions),
            ("Raft snapshots", self.raft_snapshots),
            ("WAL rotations", self.wal_rotations),
        ]
    }

    /// Returns a warning about `disk_bytes_per_op`, if the servers were probed and one applies.
    pub(crate) fn disk_caveat(&self) -> Option<&'static str> {
        self.server_cores?;
        match self.disk_bytes_per_op {
            None => Some(
                "the bytes at the device are unavailable: no block device was found for the data",
            ),
            Some(_) if self.disk_shared => Some(
                "the bytes at the device include other processes' writes, because it holds other files too",
            ),
            Some(_) => None,
        }
    }

    /// Returns the thread that bounds the throughput on a machine with many cores.
    pub(crate) fn busiest_serial_thread(&self) -> Option<&threads::KindCosts> {
        let kinds = self.members.iter().flat_map(|member| &member.threads);
        kinds.filter(|kind| kind.serial).max_by(|a, b| a.cpu_us_per_op.total_cmp(&b.cpu_us_per_op))
    }

    /// Returns the mean of a figure over the members that have `role`.
    pub(crate) fn mean(&self, role: Role, of: impl Fn(&MemberCosts) -> f64) -> Option<f64> {
        let values: Vec<_> = self.members.iter().filter(|m| m.role == role).map(of).collect();
        (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
    }
}

/// Returns the costs of `ops` operations between two readings that are `elapsed` apart.
pub(crate) fn costs(
    before: &Reading,
    after: &Reading,
    ops: u64,
    elapsed: Duration,
    memory: Option<Memory>,
) -> Costs {
    let ops = ops as f64;
    let seconds = elapsed.as_secs_f64();
    let server = before.server_cpu.zip(after.server_cpu).map(|(a, b)| b.saturating_sub(a));
    let client = before.client_cpu.zip(after.client_cpu).map(|(a, b)| b.saturating_sub(a));
    let machine = before.machine.zip(after.machine).map(|(a, b)| b.saturating_sub(a));
    let ours = server.unwrap_or_default() + client.unwrap_or_default();
    let increase = |a: Option<u64>, b: Option<u64>| Some(b?.saturating_sub(a?) as f64);
    let written = increase(before.write_bytes, after.write_bytes);
    let on_disk = increase(before.disk_bytes, after.disk_bytes);
    let disk = before.metrics.zip(after.metrics).map(|(a, b)| b.since(a));
    let syncs = disk.map(|d| d.wal_syncs);
    let members = before.threads.iter().zip(&after.threads).enumerate().map(|(at, (a, b))| {
        let role = before.roles.get(at).filter(|role| after.roles.get(at) == Some(*role));
        b.since(a, ops, role.copied().unwrap_or(Role::Member))
    });
    Costs {
        members: members.collect(),
        disk_shared: after.disk_shared,
        server_cpu_ms_per_1000_ops: server.map(|cpu| ratio(cpu.as_secs_f64() * 1e6, ops)),
        server_cores: server.map(|cpu| ratio(cpu.as_secs_f64(), seconds)),
        client_cpu_ms_per_1000_ops: client.map(|cpu| ratio(cpu.as_secs_f64() * 1e6, ops)),
        other_cores: machine.map(|busy| ratio(busy.saturating_sub(ours).as_secs_f64(), seconds)),
        disk_bytes_per_op: on_disk.map(|bytes| ratio(bytes, ops)),
        write_bytes_per_op: written.map(|bytes| ratio(bytes, ops)),
        wal_syncs: syncs,
        ops_per_wal_sync: syncs.filter(|count| *count > 0.0).map(|count| ratio(ops, count)),
        wal_sync_ms: disk
            .filter(|d| d.wal_syncs > 0.0)
            .map(|d| ratio(d.wal_sync_seconds * 1e3, d.wal_syncs)),
        backend_commits: disk.map(|d| d.backend_commits),
        compactions: disk.and_then(|d| d.compactions),
        raft_snapshots: disk.and_then(|d| d.raft_snapshots),
        wal_rotations: increase(before.wal_sequence, after.wal_sequence),
        mean_private_kib: None,
        memory,
        peak_rise_kib: before
            .memory
            .zip(memory)
            .map(|(a, b)| b.peak_rss_kib.saturating_sub(a.rss_kib)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metrics::DiskMetrics;

    fn reading(server: u64, client: u64, busy: u64, written: u64, syncs: f64) -> Reading {
        Reading {
            server_cpu: Some(Duration::from_millis(server)),
            client_cpu: Some(Duration::from_millis(client)),
            machine: Some(Duration::from_millis(busy)),
            write_bytes: Some(written),
            disk_bytes: Some(2 * written),
            metrics: Some(DiskMetrics {
                wal_syncs: syncs,
                wal_sync_seconds: syncs / 1000.0,
                backend_commits: syncs / 10.0,
                ..DiskMetrics::default()
            }),
            ..Reading::default()
        }
    }

    #[test]
    fn costs_are_differences_per_operation() {
        let before = reading(1000, 500, 10_000, 1 << 20, 100.0);
        let after = reading(3000, 1000, 13_000, (1 << 20) + 500_000, 150.0);
        let costs = costs(&before, &after, 10_000, Duration::from_secs(2), None);
        assert_eq!(costs.server_cpu_ms_per_1000_ops, Some(200.0));
        assert_eq!(costs.server_cores, Some(1.0));
        assert_eq!(costs.client_cpu_ms_per_1000_ops, Some(50.0));
        assert_eq!(costs.other_cores, Some(0.25));
        assert_eq!(costs.write_bytes_per_op, Some(50.0));
        assert_eq!(costs.disk_bytes_per_op, Some(100.0));
        assert_eq!(costs.wal_syncs, Some(50.0));
        assert_eq!(costs.ops_per_wal_sync, Some(200.0));
        assert!((costs.wal_sync_ms.expect("set") - 1.0).abs() < 1e-9);
    }

    #[test]
    fn a_load_without_syncs_has_no_rate_of_them() {
        let before = reading(0, 0, 0, 0, 5.0);
        let costs = costs(&before, &before, 10, Duration::from_secs(1), None);
        assert_eq!(
            (costs.wal_syncs, costs.ops_per_wal_sync, costs.wal_sync_ms),
            (Some(0.0), None, None)
        );
    }

    #[test]
    fn a_shared_or_unknown_device_is_pointed_out() {
        let caveat = |disk_bytes, disk_shared| {
            let reading = Reading { disk_bytes, disk_shared, ..reading(0, 0, 0, 0, 0.0) };
            costs(&reading, &reading, 1, Duration::from_secs(1), None).disk_caveat()
        };
        assert_eq!(caveat(Some(1), false), None);
        assert!(caveat(Some(1), true).is_some_and(|text| text.contains("other processes")));
        assert!(caveat(None, false).is_some_and(|text| text.contains("unavailable")));
    }

    #[test]
    fn empty_readings_give_no_costs() {
        let none = Reading::default();
        let costs = costs(&none, &none, 10, Duration::from_secs(1), None);
        assert_eq!(costs, Costs::default());
    }
}
