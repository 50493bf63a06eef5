//! Series by area, each present from the start where etcd shows it from the start. Those that have
//! no counterpart here (phases of bbolt commits, the gRPC proxy) stay at zero, as
//! `docs/reference/metrics.md` says of each.

use std::time::Duration;

use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, exponential_buckets,
};

use super::register;

/// Buckets: the first bound, the factor, how many.
type Buckets = (f64, f64, usize);
/// One millisecond to 8.192 s.
const DISK: Buckets = (0.001, 2.0, 14);
/// A hundred milliseconds to 51.2 s.
const TRANSFER: Buckets = (0.1, 2.0, 10);
/// Ten milliseconds to 163.84 s.
const HASH: Buckets = (0.01, 2.0, 15);

fn counter(r: &Registry, name: &str, help: &str) -> IntCounter {
    register(r, IntCounter::new(name, help).expect("a valid metric"))
}

fn gauge(r: &Registry, name: &str, help: &str) -> IntGauge {
    register(r, IntGauge::new(name, help).expect("a valid metric"))
}

fn options(name: &str, help: &str, (start, factor, count): Buckets) -> HistogramOpts {
    let buckets = exponential_buckets(start, factor, count).expect("valid buckets");
    HistogramOpts::new(name, help).buckets(buckets)
}

fn histogram(r: &Registry, name: &str, help: &str, buckets: Buckets) -> Histogram {
    register(r, Histogram::with_opts(options(name, help, buckets)).expect("a valid metric"))
}

fn counters(r: &Registry, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    register(r, IntCounterVec::new(Opts::new(name, help), labels).expect("a valid metric"))
}

fn gauges(r: &Registry, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
    register(r, IntGaugeVec::new(Opts::new(name, help), labels).expect("a valid metric"))
}

fn histograms(
    r: &Registry,
    name: &str,
    help: &str,
    labels: &[&str],
    buckets: Buckets,
) -> HistogramVec {
    let options = options(name, help, buckets);
    register(r, HistogramVec::new(options, labels).expect("a valid metric"))
}

macro_rules! kind {
    (counter) => {
        IntCounter
    };
    (gauge) => {
        IntGauge
    };
    (histogram) => {
        Histogram
    };
    (counters) => {
        IntCounterVec
    };
    (gauges) => {
        IntGaugeVec
    };
    (histograms) => {
        HistogramVec
    };
}

/// A group of series: its fields, and how each is registered.
macro_rules! series {
    ($(#[$doc:meta])* $group:ident {
        $($field:ident: $kind:ident $name:literal $help:literal $(($($argument:expr),*))?;)*
    }) => {
        $(#[$doc])*
        pub struct $group { $(#[doc = $help] pub $field: kind!($kind),)* }

        impl $group {
            pub(super) fn new(registry: &Registry) -> $group {
                $group { $($field: $kind(registry, $name, $help $($(, $argument)*)?),)* }
            }
        }
    };
}

series! {
    /// Leases.
    Leases {
        granted: counter "etcd_debugging_lease_granted_total" "Leases granted.";
        revoked: counter "etcd_debugging_lease_revoked_total" "Leases revoked.";
        renewed: counter "etcd_debugging_lease_renewed_total" "Lease renewals handled while this member was the leader.";
        ttl: histogram "etcd_debugging_lease_ttl_total" "TTLs of granted leases, in seconds."
            ((1.0, 2.0, 24));
    }
}

series! {
    /// The autopilot.
    Autopilot {
        changes: counters "oxetcd_autopilot_changes_total" "Membership changes made by the autopilot on this member, by action: promote, \
             remove_dead or remove_unstarted."
            (&["action"]);
    }
}

series! {
    /// Compactions of the store.
    Compactions {
        keys: counter "etcd_debugging_mvcc_db_compaction_keys_total" "Key revisions deleted by compaction.";
        last: gauge "etcd_debugging_mvcc_db_compaction_last" "Unix time of the most recent compaction, or 0 if there was none since startup.";
        pause: histogram "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds"
            "Duration of one compaction batch, in milliseconds." ((1.0, 2.0, 13));
        total: histogram "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds"
            "Duration of a whole compaction, in milliseconds." ((100.0, 2.0, 14));
        index_pause: histogram "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds"
            "Time for which applying a compaction request blocks writes, in milliseconds." ((0.5, 2.0, 14));
    }
}

series! {
    /// Timings of the responses that watch streams send.
    Sends {
        control: histogram
            "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds"
            "Time taken to prepare the response to a watch control request, such as create." (DISK);
        progress: histogram "etcd_debugging_server_watch_send_loop_progress_duration_seconds"
            "Time taken to prepare a watch progress notification." (DISK);
        events: histogram "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds"
            "Time taken to pass a watch response with events to its connection." (DISK);
        event: histogram
            "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds"
            "Time taken to pass a watch response to its connection, per event." (DISK);
        pending: gauge "etcd_debugging_mvcc_pending_events_total" "Events waiting to be sent to watchers.";
    }
}

series! {
    /// Snapshots: files of our own, and databases of the leader.
    Snapshots {
        marshal: histogram "etcd_debugging_snap_save_marshalling_duration_seconds"
            "Time taken to encode a Raft snapshot file." (DISK);
        save: histogram "etcd_debugging_snap_save_total_duration_seconds"
            "Time taken to save a Raft snapshot file." (DISK);
        fsync: histogram "etcd_snap_fsync_duration_seconds" "Latency of syncing a Raft snapshot file to disk." (DISK);
        db_fsync: histogram "etcd_snap_db_fsync_duration_seconds"
            "Latency of syncing a snapshot received from the leader to disk." (DISK);
        db_save: histogram "etcd_snap_db_save_total_duration_seconds"
            "Time taken to receive a snapshot from the leader and sync it to disk." (TRANSFER);
    }
}

series! {
    /// The store.
    Store {
        write: histogram "etcd_debugging_disk_backend_commit_write_duration_seconds"
            "Latency of a backend commit; equal to etcd_disk_backend_commit_duration_seconds." (DISK);
        defrag: histogram "etcd_disk_backend_defrag_duration_seconds"
            "Duration of a backend defragmentation." ((0.1, 2.0, 13));
        defrag_blocking: histogram "etcd_disk_backend_defrag_blocking_duration_seconds"
            "Time for which a defragmentation blocked backend commits to swap files." ((0.001, 2.0, 13));
        defragmenting: gauge "etcd_disk_defrag_inflight" "1 while a defragmentation is running, otherwise 0.";
        free: gauges "oxetcd_disk_free_bytes"
            "Free space on the file system of the WAL (of=log) or the backend (of=store), not \
             counting the space that the member has reserved." (&["of"]);
        stalled: gauges "oxetcd_disk_stalled_seconds"
            "Time for which the current write to the WAL (of=log) or the backend (of=store) \
             has been stalled." (&["of"]);
        readers: gauge "etcd_mvcc_db_open_read_transactions" "Read transactions held open to stream snapshots to clients.";
        hash: histogram "etcd_mvcc_hash_duration_seconds" "Time taken to hash the whole backend for a Hash request." (HASH);
        hash_rev: histogram "etcd_mvcc_hash_rev_duration_seconds"
            "Time taken to hash the key space up to a revision for a HashKV request." (HASH);
        put_bytes: gauge "etcd_debugging_mvcc_total_put_size_in_bytes"
            "Total size of the keys and values written by puts.";
        wal_write: histogram "etcd_disk_wal_write_duration_seconds"
            "Latency of writing a batch to the WAL, including the sync if it needs one." (DISK);
    }
}

series! {
    /// Requests and reads.
    Requests {
        duration: histograms "etcd_server_request_duration_seconds"
            "Latency of client requests from arrival to response, by request type." (&["type", "success"], DISK);
        range: histograms "etcd_server_range_duration_seconds" "Time taken to execute a range request."
            (&["success"], (0.0001, 2.0, 20));
        stream_failures: counters "etcd_network_server_stream_failures_total"
            "Watch and lease keep-alive streams that closed with an error." (&["Type", "API"]);
    }
}

series! {
    /// Checks of `/livez` and `/readyz`.
    Checks {
        result: gauges "etcd_server_healthcheck" "Latest result of each /livez and /readyz check: 1 for success, 0 for failure." (&["type", "name"]);
        total: counters "etcd_server_healthchecks_total" "Runs of each /livez and /readyz check, by result."
            (&["type", "name", "status"]);
    }
}

series! {
    /// Gauges of this member's state, set when a scrape reads them.
    State {
        cluster_version: gauges "etcd_cluster_version" "Always 1; the label is the cluster version."
            (&["cluster_version"]);
        features: gauges "etcd_server_feature_enabled" "1 if the feature gate is enabled, otherwise 0."
            (&["name", "stage"]);
        go_version: gauges "etcd_server_go_version" "Always 1; the label names the minimum Rust version in place of a Go version."
            (&["server_go_version"]);
        is_learner: gauge "etcd_server_is_learner" "1 if this member is a learner, otherwise 0.";
        alarms: gauges "etcd_debugging_server_alarms" "1 while the alarm is active for the member, and 0 after it is disarmed."
            (&["server_id", "alarm_type"]);
    }
}

series! {
    /// The v2 store, with `--enable-v2`.
    V2Store {
        expires: counter "etcd_debugging_store_expires_total" "Expired keys in the v2 store (--enable-v2).";
        reads: counters "etcd_debugging_store_reads_total" "Reads from the v2 store (--enable-v2), by action." (&["action"]);
        reads_failed: counters "etcd_debugging_store_reads_failed_total"
            "Failed reads from the v2 store (--enable-v2), by action." (&["action"]);
        writes: counters "etcd_debugging_store_writes_total" "Writes to the v2 store (--enable-v2), by action." (&["action"]);
        writes_failed: counters "etcd_debugging_store_writes_failed_total"
            "Failed writes to the v2 store (--enable-v2), by action." (&["action"]);
        watch_requests: counter "etcd_debugging_store_watch_requests_total"
            "Watch requests to the v2 store (--enable-v2).";
        watchers: gauge "etcd_debugging_store_watchers" "Active watchers on the v2 store (--enable-v2).";
    }
}

series! {
    /// Parts of etcd that this server does without: always zero.
    Absent {
        rebalance: histogram "etcd_debugging_disk_backend_commit_rebalance_duration_seconds"
            "Always 0: this measures a phase of bbolt commits, and the backend is not bbolt." (DISK);
        spill: histogram "etcd_debugging_disk_backend_commit_spill_duration_seconds"
            "Always 0: this measures a phase of bbolt commits, and the backend is not bbolt." (DISK);
        cache_hits: gauge "etcd_grpc_proxy_cache_hits_total" "Reads served from the gRPC proxy's cache. Always 0 on a member.";
        cache_keys: gauge "etcd_grpc_proxy_cache_keys_total" "Responses in the gRPC proxy's cache. Always 0 on a member.";
        cache_misses: gauge "etcd_grpc_proxy_cache_misses_total" "Reads not found in the gRPC proxy's cache. Always 0 on a member.";
        events: counter "etcd_grpc_proxy_events_coalescing_total" "Watch responses that the gRPC proxy shared among watchers. Always 0 on a member.";
        coalesced: gauge "etcd_grpc_proxy_watchers_coalescing_total"
            "Watchers that share an upstream watch in the gRPC proxy. Always 0 on a member.";
    }
}

impl Leases {
    /// Counts a grant.
    pub fn grant(&self, ttl: i64) {
        self.granted.inc();
        self.ttl.observe(ttl as f64);
    }
}

impl Requests {
    /// Counts a range that took so long.
    pub fn observe_range(&self, success: bool, took: Duration) {
        let success = if success { "true" } else { "false" };
        self.range.with_label_values(&[success]).observe(took.as_secs_f64());
    }
}

impl Checks {
    /// Counts a check of `/livez` or `/readyz`.
    pub fn record(&self, kind: &str, name: &str, passed: bool) {
        self.result.with_label_values(&[kind, name]).set(i64::from(passed));
        let status = if passed { "success" } else { "error" };
        self.total.with_label_values(&[kind, name, status]).inc();
    }
}

/// The names of the queues, in the order of [`Queue`](crate::admission::calls::Queue).
const QUEUES: [&str; 3] = ["write", "long_write", "long_read"];

/// The series of fair queuing and of the clients' memory budget. Only `refusals` names clients, and their
/// number is bounded. Clones share them.
#[derive(Clone)]
pub(crate) struct Isolation {
    pub(crate) waiting: [IntGauge; 3],
    pub(crate) waits: [Histogram; 3],
    pub(crate) memory_used: IntGauge,
    pub(crate) memory_limit: IntGauge,
    pub(crate) refused_exhausted: IntCounter,
    pub(crate) refused_too_large: IntCounter,
    pub(crate) closed: IntCounter,
    pub(crate) refusals: IntGaugeVec,
}

impl Isolation {
    pub(crate) fn new(r: &Registry) -> Isolation {
        let help = "Requests that wait in a fair queue: write, long_write or long_read.";
        let waiting = gauges(r, "oxetcd_client_queue_length", help, &["queue"]);
        let help = "Time spent in a fair queue by the requests that had to wait.";
        let options = HistogramOpts::new("oxetcd_client_queue_wait_seconds", help)
            .buckets(exponential_buckets(0.001, 4.0, 8).expect("valid buckets"));
        let waits = register(r, HistogramVec::new(options, &["queue"]).expect("a valid metric"));
        let help = "Requests refused for lack of memory, because the budget was exhausted or the \
                    request or its response was too_large.";
        let options = Opts::new("oxetcd_client_memory_refusals_total", help);
        let refused =
            register(r, IntCounterVec::new(options, &["reason"]).expect("a valid metric"));
        Isolation {
            waiting: QUEUES.map(|queue| waiting.with_label_values(&[queue])),
            waits: QUEUES.map(|queue| waits.with_label_values(&[queue])),
            memory_used: gauge(
                r,
                "oxetcd_client_memory_bytes",
                "Memory reserved for the requests, responses and watch backlogs of all clients.",
            ),
            memory_limit: gauge(
                r,
                "oxetcd_client_memory_limit_bytes",
                "The memory budget of all clients, from --client-memory-bytes or its default.",
            ),
            refusals: gauges(
                r,
                "oxetcd_client_recent_refusals",
                "Requests of a client that a limit has refused. A series disappears five minutes after \
                 its last refusal, and there are at most 64.",
                &["client", "limit"],
            ),
            refused_exhausted: refused.with_label_values(&["exhausted"]),
            refused_too_large: refused.with_label_values(&["too_large"]),
            closed: counter(
                r,
                "oxetcd_client_stalled_connections_closed_total",
                "Connections closed because they had stalled while holding memory that others needed.",
            ),
        }
    }
}
