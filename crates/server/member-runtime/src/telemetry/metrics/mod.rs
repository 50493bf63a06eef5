//! The Prometheus series of a member, with etcd's names (`docs/reference/metrics.md`). Only this
//! module names them. What lower layers count is read from their `stats` when a scrape comes.

mod backup;
pub mod exposition;
mod gauges;
mod grpc;
mod histogram_cache;
mod network;
mod oversight;
mod process;
#[cfg(test)]
mod reference;
pub mod sent;
pub mod series;
pub mod totals;
mod usage;
mod v2;

use std::{collections::BTreeSet, time::Instant};

use api::{
    etcdserverpb::AlarmMember,
    event::{Changes, EventKind},
    ids::MemberId,
};
use apply::RequestKind;
use config::{Config, GATES, Stage};
use parking_lot::Mutex;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, core::Collector, exponential_buckets,
};

pub use process::open_files_max;

use gauges::Gauges;
pub use grpc::Call;
use grpc::GrpcMetrics;
use histogram_cache::HistogramCache;
pub(crate) use series::Compactions;
use series::{Absent, Checks, Leases, Requests, Sends, Snapshots, State, Store, V2Store};

/// Every series that this member moves.
pub struct Metrics {
    registry: Registry,
    /// Ranges, those of transactions included.
    pub ranges: IntCounter,
    pub(crate) puts: IntCounter,
    pub(crate) deletes: IntCounter,
    /// Transactions with more than one request.
    pub txns: IntCounter,
    pub(crate) proposals_pending: IntGauge,
    pub(crate) proposals_failed: IntCounter,
    pub(crate) leader_changes: IntCounter,
    pub(crate) slow_applies: IntCounter,
    pub(crate) heartbeats_late: IntCounter,
    pub(crate) snapshots_applying: IntGauge,
    pub(crate) read_indexes_failed: IntCounter,
    pub(crate) read_indexes_slow: IntCounter,
    pub(crate) wal_fsync: Histogram,
    pub(crate) wal_bytes: IntGauge,
    pub(crate) backend_commit: Histogram,
    /// Time of snapshots to clients.
    pub snapshot_duration: Histogram,
    apply: HistogramVec,
    apply_cache: HistogramCache,
    request_cache: HistogramCache,
    pub(crate) lease_expired: IntCounter,
    /// Health checks that were passed.
    pub health_success: IntCounter,
    /// Health checks that failed.
    pub health_failures: IntCounter,
    /// Events sent to watchers.
    pub watch_events: IntCounter,
    promotions: IntCounter,
    promotions_failed: IntCounterVec,
    /// Steps of the autopilot.
    pub autopilot: series::Autopilot,
    /// Calls of gRPC.
    pub grpc: GrpcMetrics,
    pub(crate) isolation: series::Isolation,
    pub(crate) leases: Leases,
    pub(crate) compactions: Compactions,
    /// Timings of the responses that watch streams send.
    pub sends: Sends,
    pub(crate) snapshots: Snapshots,
    /// Work on the store.
    pub store: Store,
    /// Requests by size and outcome.
    pub requests: Requests,
    /// Health checks by name.
    pub checks: Checks,
    /// Events that watch streams have taken from their queues.
    pub events_taken: IntCounter,
    /// When the compaction under way took its first step.
    pub(crate) compaction_began: Mutex<Option<Instant>>,
    state: State,
    _absent: Absent,
    v2: V2Store,
    /// The backup, if this member has one.
    pub(crate) backup: Option<backup::Backup>,
    /// Alarms that a scrape has shown: they stay, with 0, once they are disarmed.
    alarms_shown: Mutex<BTreeSet<(String, &'static str)>>,
    scrapes: IntCounterVec,
    scraping: IntGauge,
    gauges: Gauges,
}

fn register<C: Collector + Clone + 'static>(registry: &Registry, collector: C) -> C {
    #[cfg(test)]
    reference::record(&collector);
    registry.register(Box::new(collector.clone())).expect("metric names are distinct");
    collector
}

fn counter(registry: &Registry, name: &str, help: &str) -> IntCounter {
    register(registry, IntCounter::new(name, help).expect("a valid metric"))
}

fn gauge(registry: &Registry, name: &str, help: &str) -> IntGauge {
    register(registry, IntGauge::new(name, help).expect("a valid metric"))
}

fn labelled(registry: &Registry, name: &str, help: &str, label: &str) -> IntGaugeVec {
    register(registry, IntGaugeVec::new(Opts::new(name, help), &[label]).expect("a valid metric"))
}

/// A histogram from one millisecond to 8.192 s, doubling.
fn disk_histogram(registry: &Registry, name: &str, help: &str) -> Histogram {
    let buckets = exponential_buckets(0.001, 2.0, 14).expect("valid buckets");
    let options = HistogramOpts::new(name, help).buckets(buckets);
    register(registry, Histogram::with_opts(options).expect("a valid metric"))
}

/// From ten milliseconds to 655.36 s, doubling.
fn snapshot_histogram(registry: &Registry) -> Histogram {
    let buckets = exponential_buckets(0.01, 2.0, 17).expect("valid buckets");
    let name = "etcd_disk_backend_snapshot_duration_seconds";
    let options = HistogramOpts::new(name, "Time taken to send a backend snapshot to a client.");
    let histogram = Histogram::with_opts(options.buckets(buckets)).expect("a valid metric");
    register(registry, histogram)
}

fn apply_histogram(registry: &Registry) -> HistogramVec {
    let buckets = exponential_buckets(0.0001, 2.0, 20).expect("valid buckets");
    let name = "etcd_server_apply_duration_seconds";
    let options = HistogramOpts::new(name, "Time taken to apply one Raft entry, by operation.")
        .buckets(buckets);
    let labels = ["version", "op", "success"];
    register(registry, HistogramVec::new(options, &labels).expect("a valid metric"))
}

fn failed_promotions(registry: &Registry) -> IntCounterVec {
    let name = "etcd_server_learner_promote_failures";
    let options =
        Opts::new(name, "Failed learner promotions while this member was the leader, by reason.");
    register(registry, IntCounterVec::new(options, &["Reason"]).expect("a valid metric"))
}

fn scrapes(registry: &Registry) -> IntCounterVec {
    let name = "promhttp_metric_handler_requests_total";
    let scrapes = IntCounterVec::new(
        Opts::new(name, "Scrapes of the metrics endpoint, by HTTP status code."),
        &["code"],
    );
    let scrapes = register(registry, scrapes.expect("a valid metric"));
    for code in ["200", "500", "503"] {
        scrapes.with_label_values(&[code]);
    }
    scrapes
}

/// The state of a member, with what never changes set.
fn state(registry: &Registry, config: &Config) -> State {
    let state = State::new(registry);
    state.go_version.with_label_values(&[process::TOOLCHAIN]).set(1);
    for gate in GATES {
        let stage = match gate.stage {
            Stage::Alpha => "ALPHA",
            Stage::Beta => "BETA",
        };
        let on = config.feature_gates().enabled(gate.name);
        state.features.with_label_values(&[gate.name, stage]).set(i64::from(on));
    }
    state
}

impl Metrics {
    /// Registers every series.
    pub fn new(config: &Config) -> Metrics {
        let r = Registry::new();
        Metrics {
            grpc: GrpcMetrics::new(&r, config.metrics() == "extensive"),
            isolation: series::Isolation::new(&r),
            leases: Leases::new(&r),
            compactions: Compactions::new(&r),
            sends: Sends::new(&r),
            snapshots: Snapshots::new(&r),
            store: Store::new(&r),
            requests: Requests::new(&r),
            checks: Checks::new(&r),
            events_taken: IntCounter::new("events_taken", "Not shown.").expect("a valid metric"),
            compaction_began: Mutex::default(),
            state: state(&r, config),
            _absent: Absent::new(&r),
            v2: V2Store::new(&r),
            backup: (!config.backup_url().is_empty()).then(|| backup::Backup::new(&r)),
            alarms_shown: Mutex::default(),
            scrapes: scrapes(&r),
            scraping: gauge(
                &r,
                "promhttp_metric_handler_requests_in_flight",
                "Scrapes currently being served.",
            ),
            ranges: counter(&r, "etcd_mvcc_range_total", "Range operations served by this member."),
            puts: counter(&r, "etcd_mvcc_put_total", "Put operations applied by this member."),
            deletes: counter(
                &r,
                "etcd_mvcc_delete_total",
                "Delete operations applied by this member.",
            ),
            txns: counter(&r, "etcd_mvcc_txn_total", "Transactions executed by this member."),
            proposals_pending: gauge(
                &r,
                "etcd_server_proposals_pending",
                "Proposals submitted by this member that have not been applied yet.",
            ),
            proposals_failed: counter(
                &r,
                "etcd_server_proposals_failed_total",
                "Proposals that timed out before they were applied.",
            ),
            leader_changes: counter(
                &r,
                "etcd_server_leader_changes_seen_total",
                "Leader changes seen by this member.",
            ),
            heartbeats_late: counter(
                &r,
                "etcd_server_heartbeat_send_failures_total",
                "Heartbeats that this member sent late as the leader, usually due to overload.",
            ),
            snapshots_applying: gauge(
                &r,
                "etcd_server_snapshot_apply_in_progress_total",
                "1 while this member is applying a snapshot from the leader, otherwise 0.",
            ),
            read_indexes_failed: counter(
                &r,
                "etcd_server_read_indexes_failed_total",
                "Read index requests for linearizable reads that failed.",
            ),
            read_indexes_slow: counter(
                &r,
                "etcd_server_slow_read_indexes_total",
                "Read index requests for linearizable reads that timed out.",
            ),
            slow_applies: counter(
                &r,
                "etcd_server_slow_apply_total",
                "Raft entries that took longer than --warning-apply-duration to apply.",
            ),
            wal_fsync: disk_histogram(
                &r,
                "etcd_disk_wal_fsync_duration_seconds",
                "Latency of writing a batch to the WAL and syncing it to disk.",
            ),
            wal_bytes: gauge(&r, "etcd_disk_wal_write_bytes_total", "Bytes written to the WAL."),
            backend_commit: disk_histogram(
                &r,
                "etcd_disk_backend_commit_duration_seconds",
                "Latency of a backend commit, including the sync to disk.",
            ),
            snapshot_duration: snapshot_histogram(&r),
            apply: apply_histogram(&r),
            apply_cache: HistogramCache::default(),
            request_cache: HistogramCache::default(),
            lease_expired: counter(
                &r,
                "etcd_debugging_server_lease_expired_total",
                "Leases revoked because they expired.",
            ),
            health_success: counter(&r, "etcd_server_health_success", "Successful /health checks."),
            health_failures: counter(&r, "etcd_server_health_failures", "Failed /health checks."),
            watch_events: counter(
                &r,
                "etcd_debugging_mvcc_events_total",
                "Events sent to watchers.",
            ),
            promotions: counter(
                &r,
                "etcd_server_learner_promote_successes",
                "Learners promoted while this member was the leader.",
            ),
            promotions_failed: failed_promotions(&r),
            autopilot: series::Autopilot::new(&r),
            gauges: Gauges::new(&r),
            registry: r,
        }
    }

    /// Counts one promotion, or why there was none.
    pub fn promoted(&self, failure: Option<&str>) {
        match failure {
            None => self.promotions.inc(),
            Some(reason) => self.promotions_failed.with_label_values(&[reason]).inc(),
        }
    }

    /// Returns how many syncs of the log there were, and how many seconds they took in all.
    pub fn log_syncs(&self) -> (u64, f64) {
        (self.wal_fsync.get_sample_count(), self.wal_fsync.get_sample_sum())
    }

    /// Counts one applied entry.
    pub(crate) fn observe_apply(&self, op: &str, success: bool, took: std::time::Duration) {
        let labels = ["v3", op, if success { "true" } else { "false" }];
        self.apply_cache.observe(&self.apply, op, success, &labels, took.as_secs_f64());
    }

    /// Counts a request that took so long.
    pub fn observe_request(&self, name: &str, success: bool, took: std::time::Duration) {
        let labels = [name, if success { "true" } else { "false" }];
        let duration = &self.requests.duration;
        self.request_cache.observe(duration, name, success, &labels, took.as_secs_f64());
    }

    /// Counts what a write did to keys. Within a transaction deletes are counted by key.
    pub fn changed(&self, request: RequestKind, changes: Option<&Changes>) {
        match request {
            RequestKind::Put => self.puts.inc(),
            RequestKind::DeleteRange => self.deletes.inc(),
            RequestKind::Txn | RequestKind::Other(_) => {}
        }
        let Some(changes) = changes else { return };
        let puts = changes.events.iter().filter(|event| event.kind == EventKind::Put);
        let (mut count, mut bytes) = (0, 0);
        for put in puts {
            count += 1;
            bytes += mvcc::key_and_value_bytes(&put.kv);
        }
        self.store.put_bytes.add(bytes as i64);
        if request == RequestKind::Txn {
            self.txns.inc();
            self.puts.inc_by(count);
            self.deletes.inc_by(changes.events.len() as u64 - count);
        }
    }

    /// Notes alarms that were raised or disarmed: each is shown from now on.
    pub(crate) fn saw_alarms(&self, alarms: &[AlarmMember]) {
        let mut shown = self.alarms_shown.lock();
        shown.extend(alarms.iter().map(named));
    }
}

/// The labels of an alarm.
fn named(alarm: &AlarmMember) -> (String, &'static str) {
    (MemberId(alarm.member_id).to_string(), alarm.alarm().as_str_name())
}
