//! The table of a member's metrics. To add a metric, add a row and regenerate
//! `docs/reference/metrics.md`.
//!
//! Those of gRPC calls are in `grpc.rs`. The metrics of the peer transport and of the process are
//! rendered directly as text, in `network.rs` and `process.rs`.

use std::{collections::BTreeSet, time::Instant};

use config::Config;
use parking_lot::Mutex;
use prometheus::{IntCounter, Registry};

use super::{grpc::GrpcMetrics, histogram_cache::HistogramCache};
use crate::{
    calls::Isolation,
    common::series::{Buckets, series},
};

/// 1 ms to 8.192 s.
const DISK: Buckets = (0.001, 2.0, 14);
/// 100 ms to 51.2 s.
const TRANSFER: Buckets = (0.1, 2.0, 10);
/// 10 ms to 163.84 s.
const HASH: Buckets = (0.01, 2.0, 15);

series! {
    /// All metrics of a member, except those that each scrape builds from scratch.
    Metrics(r, config: &Config) {
        scraping: IntGauge "promhttp_metric_handler_requests_in_flight"
            "Scrapes currently being served.";
        ranges: IntCounter "etcd_mvcc_range_total" "Range operations served by this member.";
        puts: IntCounter "etcd_mvcc_put_total" "Put operations applied by this member.";
        deletes: IntCounter "etcd_mvcc_delete_total" "Delete operations applied by this member.";
        txns: IntCounter "etcd_mvcc_txn_total" "Transactions executed by this member.";
        proposals_pending: IntGauge "etcd_server_proposals_pending"
            "Proposals submitted by this member that have not been applied yet.";
        proposals_failed: IntCounter "etcd_server_proposals_failed_total"
            "Proposals that timed out, or were dropped or canceled, before they were applied.";
        leader_changes: IntCounter "etcd_server_leader_changes_seen_total"
            "Leader changes seen by this member.";
        forked_peers: IntGauge "oxetcd_forked_peers"
            "Peer URLs that have called this member and run another history under its cluster ID.";
        heartbeats_late: IntCounter "etcd_server_heartbeat_send_failures_total"
            "Heartbeats that this member sent late as the leader, usually due to overload.";
        late_ticks: IntGauge "oxetcd_late_ticks"
            "Ticks in the last five election timeouts at which heartbeats or entries were overdue.";
        cut_off: IntGauge "oxetcd_cut_off"
            "1 while this member is cut off from the leader, otherwise 0.";
        leader_slow: IntGauge "oxetcd_leader_slow"
            "1 while this follower and a quorum receive the leader's messages late, otherwise 0.";
        slow_leader_replacements: IntCounter "oxetcd_slow_leader_replacements_total"
            "Attempts to replace a slow leader in which this member took part.";
        snapshots_applying: IntGauge "etcd_server_snapshot_apply_in_progress_total"
            "1 while this member is applying a snapshot from the leader, otherwise 0.";
        read_indexes_failed: IntCounter "etcd_server_read_indexes_failed_total"
            "Read index requests for linearizable reads that failed.";
        read_indexes_slow: IntCounter "etcd_server_slow_read_indexes_total"
            "Read index requests for linearizable reads that timed out.";
        slow_applies: IntCounter "etcd_server_slow_apply_total"
            "Applied Raft entries and reads that took longer than --warning-apply-duration.";
        wal_fsync: Histogram "etcd_disk_wal_fsync_duration_seconds" (DISK)
            "Latency of writing a batch to the WAL and syncing it to disk.";
        wal_bytes: IntGauge "etcd_disk_wal_write_bytes_total" "Bytes written to the WAL.";
        backend_commit: Histogram "etcd_disk_backend_commit_duration_seconds" (DISK)
            "Latency of a backend commit, with its sync but without the time in which it yields \
             to the WAL.";
        lease_expired: IntCounter "etcd_debugging_server_lease_expired_total"
            "Leases revoked because they expired.";
        health_success: IntCounter "etcd_server_health_success" "Successful /health checks.";
        health_failures: IntCounter "etcd_server_health_failures" "Failed /health checks.";
        watch_events: IntCounter "etcd_debugging_mvcc_events_total" "Events sent to watchers.";
        promotions: IntCounter "etcd_server_learner_promote_successes"
            "Learners promoted while this member was the leader.";
        snapshot_duration: Histogram "etcd_disk_backend_snapshot_duration_seconds" (0.01, 2.0, 17)
            "Time taken to send a backend snapshot to a client.";
        apply: HistogramVec "etcd_server_apply_duration_seconds"
            ["version", "op", "success"] (0.0001, 2.0, 20)
            "Time taken to apply one Raft entry, by operation.";
        promotions_failed: IntCounterVec "etcd_server_learner_promote_failures" ["Reason"]
            "Failed learner promotions while this member was the leader, by reason.";
        scrapes: IntCounterVec "promhttp_metric_handler_requests_total" ["code"]
            "Scrapes of the metrics endpoint, by HTTP status code.";
    } => with {
        pub(crate) registry: Registry = r.clone();
        pub grpc: GrpcMetrics = GrpcMetrics::new(r, config.metrics() == "extensive");
        pub(crate) isolation: Isolation = Isolation::new(r);
        pub(crate) leases: Leases = Leases::new(r);
        pub autopilot: Autopilot = Autopilot::new(r);
        pub(crate) compactions: Compactions = Compactions::new(r);
        pub sends: Sends = Sends::new(r);
        pub(crate) snapshots: Snapshots = Snapshots::new(r);
        pub store: Store = Store::new(r);
        pub requests: Requests = Requests::new(r);
        pub checks: Checks = Checks::new(r);
        pub(crate) state: State = State::new(r);
        pub(crate) v2: V2Store = V2Store::new(r);
        pub(crate) backup: Option<Backup> = (!config.backup_url().is_empty()).then(|| Backup::new(r));
        _absent: Absent = Absent::new(r);
        pub(super) apply_cache: HistogramCache = HistogramCache::default();
        pub(super) request_cache: HistogramCache = HistogramCache::default();
        /// Events that watch streams have taken from their queues. It is not exposed.
        pub events_taken: IntCounter = IntCounter::new("events_taken", "Not shown.").expect("valid");
        /// When the running compaction started.
        pub(crate) compaction_began: Mutex<Option<Instant>> = Mutex::default();
        /// The labels of all alarms seen so far. A disarmed alarm keeps its series, with the
        /// value 0.
        pub(crate) alarms_shown: Mutex<BTreeSet<(String, &'static str)>> = Mutex::default();
    }

    /// The member's state, which is set at each scrape.
    State(r) {
        has_leader: IntGauge "etcd_server_has_leader"
            "1 if this member knows a leader, otherwise 0.";
        is_leader: IntGauge "etcd_server_is_leader" "1 if this member is the leader, otherwise 0.";
        committed: IntGauge "etcd_server_proposals_committed_total"
            "Index of the latest committed Raft entry.";
        applied: IntGauge "etcd_server_proposals_applied_total"
            "Index of the latest applied Raft entry.";
        db_size: IntGauge "etcd_mvcc_db_total_size_in_bytes"
            "Backend size that counts against the quota. Unlike in etcd, it excludes free pages; \
             see oxetcd_store_file_size_bytes for the file size.";
        db_file_in_use: IntGauge "oxetcd_store_file_in_use_bytes"
            "Size of the pages in use in the backend file, after compression.";
        db_file: IntGauge "oxetcd_store_file_size_bytes"
            "Size of the backend file, including free pages.";
        disk_full: IntGauge "oxetcd_disk_full"
            "1 while the disk of the WAL or the backend is too full for puts, otherwise 0.";
        corrupt: IntGauge "oxetcd_store_corrupt"
            "1 while the backend has rows that are known to be corrupt, otherwise 0.";
        waiting: IntGauge "oxetcd_member_waiting"
            "1 while this member runs but does not accept clients yet, otherwise 0.";
        compaction_waiting: IntGauge "oxetcd_store_compaction_waiting_seconds"
            "Time for which a compaction has freed nothing, because a slow reader or watcher needs \
             an older revision; otherwise 0.";
        db_in_use: IntGauge "etcd_mvcc_db_total_size_in_use_in_bytes"
            "Size of the backend data before compression; equal to \
             etcd_mvcc_db_total_size_in_bytes.";
        quota: IntGauge "etcd_server_quota_backend_bytes"
            "Backend quota in bytes (--quota-backend-bytes).";
        keys: IntGauge "etcd_debugging_mvcc_keys_total" "Number of keys in the key space.";
        revision: IntGauge "etcd_debugging_mvcc_current_revision"
            "Current revision of the key space.";
        compact_revision: IntGauge "etcd_debugging_mvcc_compact_revision"
            "Revision of the latest compaction.";
        watchers: IntGauge "etcd_debugging_mvcc_watcher_total" "Active watchers.";
        watch_streams: IntGauge "etcd_debugging_mvcc_watch_stream_total" "Open watch streams.";
        auth_revision: IntGauge "etcd_debugging_auth_revision"
            "Current revision of the users and roles.";
        slow_watchers: IntGauge "etcd_debugging_mvcc_slow_watcher_total"
            "Watchers that are behind and are catching up from the key history.";
        version: IntGaugeVec "etcd_server_version" ["server_version"]
            "Always 1; the label is the etcd version that this server implements.";
        server_id: IntGaugeVec "etcd_server_id" ["server_id"]
            "Always 1; the label is this member's ID in hexadecimal.";
        cluster_version: IntGaugeVec "etcd_cluster_version" ["cluster_version"]
            "Always 1; the label is the cluster version.";
        features: IntGaugeVec "etcd_server_feature_enabled" ["name", "stage"]
            "1 if the feature gate is enabled, otherwise 0.";
        go_version: IntGaugeVec "etcd_server_go_version" ["server_go_version"]
            "Always 1; the label names the minimum Rust version in place of a Go version.";
        build: IntGaugeVec "oxetcd_build_info" ["version", "commit"]
            "Always 1; the labels are the version of oxetcd and the commit that was built.";
        is_learner: IntGauge "etcd_server_is_learner" "1 if this member is a learner, otherwise 0.";
        alarms: IntGaugeVec "etcd_debugging_server_alarms" ["server_id", "alarm_type"]
            "1 while the alarm is active for the member, and 0 after it is disarmed.";
    }

    Leases(r) {
        granted: IntCounter "etcd_debugging_lease_granted_total" "Leases granted.";
        revoked: IntCounter "etcd_debugging_lease_revoked_total" "Leases revoked.";
        renewed: IntCounter "etcd_debugging_lease_renewed_total"
            "Lease renewals handled while this member was the leader.";
        ttl: Histogram "etcd_debugging_lease_ttl_total" (1.0, 2.0, 24)
            "TTLs of granted leases, in seconds.";
    }

    Autopilot(r) {
        changes: IntCounterVec "oxetcd_autopilot_changes_total" ["action"]
            "Membership changes made by the autopilot on this member, by action: promote, \
             remove_dead or remove_unstarted.";
    }

    Compactions(r) {
        keys: IntCounter "etcd_debugging_mvcc_db_compaction_keys_total"
            "Key revisions deleted by compaction.";
        last: IntGauge "etcd_debugging_mvcc_db_compaction_last"
            "Unix time of the most recent compaction, or 0 if there was none since startup.";
        pause: Histogram "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds"
            (1.0, 2.0, 13)
            "Duration of one compaction batch, in milliseconds.";
        total: Histogram "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds"
            (100.0, 2.0, 14)
            "Duration of a whole compaction, in milliseconds.";
        index_pause: Histogram "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds"
            (0.5, 2.0, 14)
            "Time for which applying a compaction request blocks writes, in milliseconds.";
    }

    /// The responses that watch streams send.
    Sends(r) {
        control: Histogram "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds"
            (DISK)
            "Time taken to prepare the response to a watch control request, such as create.";
        progress: Histogram "etcd_debugging_server_watch_send_loop_progress_duration_seconds" (DISK)
            "Time taken to prepare a watch progress notification.";
        events: Histogram "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds"
            (DISK)
            "Time taken to pass a watch response with events to its connection.";
        event: Histogram "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds"
            (DISK)
            "Time taken to pass a watch response to its connection, per event.";
        pending: IntGauge "etcd_debugging_mvcc_pending_events_total"
            "Events waiting to be sent to watchers.";
    }

    /// The member's own Raft snapshot files, and the snapshots that it receives from the leader.
    Snapshots(r) {
        marshal: Histogram "etcd_debugging_snap_save_marshalling_duration_seconds" (DISK)
            "Time taken to encode a Raft snapshot file.";
        save: Histogram "etcd_debugging_snap_save_total_duration_seconds" (DISK)
            "Time taken to save a Raft snapshot file.";
        fsync: Histogram "etcd_snap_fsync_duration_seconds" (DISK)
            "Latency of writing and syncing a Raft snapshot file.";
        db_fsync: Histogram "etcd_snap_db_fsync_duration_seconds" (DISK)
            "Latency of syncing a snapshot received from the leader to disk.";
        db_save: Histogram "etcd_snap_db_save_total_duration_seconds" (TRANSFER)
            "Time taken to receive a snapshot from the leader and sync it to disk.";
    }

    /// The backend and the disks.
    Store(r) {
        write: Histogram "etcd_debugging_disk_backend_commit_write_duration_seconds" (DISK)
            "Latency of a backend commit, including the time in which it yields to the WAL.";
        defrag: Histogram "etcd_disk_backend_defrag_duration_seconds" (0.1, 2.0, 13)
            "Duration of a backend defragmentation.";
        defrag_blocking: Histogram "etcd_disk_backend_defrag_blocking_duration_seconds"
            (0.001, 2.0, 13)
            "Time for which a defragmentation blocked backend commits to swap files.";
        defragmenting: IntGauge "etcd_disk_defrag_inflight"
            "1 while a defragmentation is running, otherwise 0.";
        free: IntGaugeVec "oxetcd_disk_free_bytes" ["of"]
            "Free space on the file system of the WAL (of=log) or the backend (of=store), not \
             counting the space that the member has reserved.";
        stalled: IntGaugeVec "oxetcd_disk_stalled_seconds" ["of"]
            "Time for which the current write to the WAL (of=log) or the backend (of=store) has \
             been stalled.";
        readers: IntGauge "etcd_mvcc_db_open_read_transactions"
            "Read transactions held open to stream snapshots to clients.";
        hash: Histogram "etcd_mvcc_hash_duration_seconds" (HASH)
            "Time taken to hash the whole backend for a Hash request.";
        hash_rev: Histogram "etcd_mvcc_hash_rev_duration_seconds" (HASH)
            "Time taken to hash the key space up to a revision for a HashKV request.";
        put_bytes: IntGauge "etcd_debugging_mvcc_total_put_size_in_bytes"
            "Total size of the keys and values written by puts.";
        wal_write: Histogram "etcd_disk_wal_write_duration_seconds" (DISK)
            "Latency of writing a batch to the WAL, including the sync if it needs one.";
    }

    Requests(r) {
        outcomes: IntCounterVec "oxetcd_request_outcomes_total" ["kind", "result"]
            "Writes, and reads that needed a quorum, by result: ok, slow (over a second) or failed \
             (timed out or overloaded). Failures that clients cause are not counted.";
        duration: HistogramVec "etcd_server_request_duration_seconds" ["type", "success"] (DISK)
            "Latency of client requests from arrival to response, by request type.";
        range: HistogramVec "etcd_server_range_duration_seconds" ["success"] (0.0001, 2.0, 20)
            "Time taken to execute a range request.";
        stream_failures: IntCounterVec "etcd_network_server_stream_failures_total" ["Type", "API"]
            "Watch and lease keep-alive streams that closed with an error.";
        redirects: IntCounter "oxetcd_client_redirects_total"
            "Calls and streams that were sent to other members while this one was cut off.";
    }

    /// The checks of `/livez` and `/readyz`.
    Checks(r) {
        result: IntGaugeVec "etcd_server_healthcheck" ["type", "name"]
            "Latest result of each /livez and /readyz check: 1 for success, 0 for failure.";
        total: IntCounterVec "etcd_server_healthchecks_total" ["type", "name", "status"]
            "Runs of each /livez and /readyz check, by result.";
    }

    V2Store(r) {
        expires: IntCounter "etcd_debugging_store_expires_total"
            "Expired keys in the v2 store (--enable-v2).";
        reads: IntCounterVec "etcd_debugging_store_reads_total" ["action"]
            "Reads from the v2 store (--enable-v2), by action.";
        reads_failed: IntCounterVec "etcd_debugging_store_reads_failed_total" ["action"]
            "Failed reads from the v2 store (--enable-v2), by action.";
        writes: IntCounterVec "etcd_debugging_store_writes_total" ["action"]
            "Writes to the v2 store (--enable-v2), by action.";
        writes_failed: IntCounterVec "etcd_debugging_store_writes_failed_total" ["action"]
            "Failed writes to the v2 store (--enable-v2), by action.";
        watch_requests: IntCounter "etcd_debugging_store_watch_requests_total"
            "Watch requests to the v2 store (--enable-v2).";
        watchers: IntGauge "etcd_debugging_store_watchers"
            "Active watchers on the v2 store (--enable-v2).";
    }

    /// Registered only with `--backup-url`.
    Backup(r) {
        problems: IntGaugeVec "oxetcd_backup_problem" ["problem"]
            "1 for each kind of problem that the backup has, otherwise 0.";
        healthy: IntGauge "oxetcd_backup_healthy"
            "1 if recent writes can be restored and the backup has no problem, otherwise 0.";
        lag: IntGauge "oxetcd_backup_lag_seconds"
            "Age of the oldest committed write that could not be restored at the last check.";
        revision: IntGauge "oxetcd_backup_revision"
            "Latest revision known to be restorable from the backup.";
        entries: IntGauge "oxetcd_backup_pending_entries"
            "Committed Raft entries that are not yet confirmed to be restorable.";
        time: IntGauge "oxetcd_backup_last_time_seconds" "Unix time of the latest restore point.";
        full_backup_time: IntGauge "oxetcd_backup_base_time_seconds"
            "Unix time of the latest full backup, or 0 if there is none.";
        restored: IntGauge "oxetcd_backup_restored_age_seconds"
            "Time since a test restore last verified the backup, or the age of the backup timeline \
             if none has.";
        checked: IntGauge "oxetcd_backup_checked_age_seconds"
            "Time since the backup was last verified by a test restore or by checksums, or the age \
             of the backup timeline if it never was.";
        verify_failed: IntGauge "oxetcd_backup_verify_failed"
            "1 if the latest verification of the backup failed, otherwise 0.";
        ships: IntGauge "oxetcd_backup_is_shipping"
            "1 if this member is the one that uploads the backup, otherwise 0.";
        segments: IntCounter "oxetcd_backup_segments_total"
            "Backup segments (batches of Raft entries) uploaded by this member.";
        bytes: IntCounter "oxetcd_backup_bytes_total"
            "Uncompressed size of the backup segments uploaded by this member.";
        full_backups: IntCounter "oxetcd_backup_bases_total" "Full backups uploaded by this member.";
        failures: IntCounter "oxetcd_backup_failures_total"
            "Requests to the backup storage that failed or timed out.";
        lost: IntCounter "oxetcd_backup_lost_total"
            "Times that successfully uploaded objects were later missing or corrupt.";
    }

    /// Replication, the reversible migration and certificates. Each scrape builds them from
    /// scratch, because their label values change. A vector without labels is absent until it is
    /// set.
    Cluster(r) {
        conditions: GaugeVec "oxetcd_conditions" ["code", "level"]
            "The member's current conditions, by the code and the level of the doctor's finding. \
             There is no series for a code without any.";
        autopilot: GaugeVec "oxetcd_autopilot_enabled"
            "1 if the autopilot is enabled, otherwise 0.";
        match_index: GaugeVec "oxetcd_member_match_index" ["member_id"]
            "Index of the latest Raft entry known to be on the member's disk. Leader only.";
        behind_entries: GaugeVec "oxetcd_member_behind_entries" ["member_id"]
            "Committed Raft entries that the member does not have yet. Leader only.";
        behind_seconds: GaugeVec "oxetcd_member_behind_seconds" ["member_id"]
            "Age of the oldest committed entry that the member does not have yet. Leader only.";
        silent_seconds: GaugeVec "oxetcd_member_silent_seconds" ["member_id"]
            "Time since the member last responded to the leader. Leader only.";
        promotable: GaugeVec "oxetcd_member_promotable" ["member_id"]
            "1 if the learner is ready for promotion, otherwise 0. Leader only.";
        state: GaugeVec "oxetcd_member_state" ["member_id", "state"]
            "Always 1; the state label is the member's replication state: leader, in_sync, behind, \
             snapshot, silent or unstarted. Leader only.";
        failure_tolerance: GaugeVec "oxetcd_cluster_failure_tolerance"
            "In-sync voting members that can fail without a loss of quorum. Leader only.";
        reversible: GaugeVec "oxetcd_reversible" ["release"]
            "1 if the release of etcd in the label can start on the data directory now, or 0 if \
             that is not safe. Absent unless the migration is reversible.";
        reversible_wal_bytes: GaugeVec "oxetcd_reversible_wal_bytes"
            "Estimated size of the WAL entries that etcd would load and replay after a swap.";
        reversible_age: GaugeVec "oxetcd_reversible_age_seconds"
            "Time for which member/snap/db has lacked a write, or 0 if it has all of them.";
        reversible_commits: GaugeVec "oxetcd_reversible_commits"
            "Synced commits that etcd would need to replay the WAL, mostly for lease revocations.";
        reversible_renewals: IntCounterVec "oxetcd_reversible_renewals_total"
            "Renewals of the database that is kept for etcd.";
        certificate_days: GaugeVec "oxetcd_certificate_days_left" ["kind", "file", "common_name"]
            "Whole days until the certificate expires. The kind label is own, authority (a trusted \
             CA) or client.";
        certificate_expiry: GaugeVec "oxetcd_certificate_expiry_time_seconds"
            ["kind", "file", "common_name"]
            "Unix time at which the certificate expires.";
    }

    /// Prefix quotas, built at each scrape. The labels come from the operator, never from clients.
    Quotas(r) {
        limits: IntGaugeVec "oxetcd_prefix_quota_bytes" ["prefix"]
            "Limit of a prefix quota; 0 if there is none. The label is the prefix or pattern.";
        sizes: IntGaugeVec "oxetcd_prefix_quota_used_bytes" ["prefix"]
            "Size of the prefix, including history. For a pattern with a wildcard, the size of the \
             largest prefix that it limits.";
        rejections: IntCounter "oxetcd_prefix_quota_rejections_total"
            "Writes that this member rejected because they would exceed a prefix quota.";
    }

    /// Built at each scrape if there is an audit log.
    Audit(r) {
        written: IntCounter "oxetcd_audit_records_total" "Records written to the audit log.";
        dropped: IntCounter "oxetcd_audit_dropped_records_total"
            "Audit records dropped because their queue was full.";
        rejected: IntCounter "oxetcd_audit_rejections_total"
            "Requests rejected because the audit log could not be written.";
        failing: IntGauge "oxetcd_audit_failing"
            "1 while the audit log cannot be written or cannot keep up, otherwise 0.";
    }

    /// Metrics of parts of etcd that this server does not have. They are always 0.
    Absent(r) {
        rebalance: Histogram "etcd_debugging_disk_backend_commit_rebalance_duration_seconds" (DISK)
            "Always 0: this measures a phase of bbolt commits, and the backend is not bbolt.";
        spill: Histogram "etcd_debugging_disk_backend_commit_spill_duration_seconds" (DISK)
            "Always 0: this measures a phase of bbolt commits, and the backend is not bbolt.";
        cache_hits: IntGauge "etcd_grpc_proxy_cache_hits_total"
            "Reads served from the gRPC proxy's cache. Always 0 on a member.";
        cache_keys: IntGauge "etcd_grpc_proxy_cache_keys_total"
            "Responses in the gRPC proxy's cache. Always 0 on a member.";
        cache_misses: IntGauge "etcd_grpc_proxy_cache_misses_total"
            "Reads not found in the gRPC proxy's cache. Always 0 on a member.";
        events: IntCounter "etcd_grpc_proxy_events_coalescing_total"
            "Watch responses that the gRPC proxy shared among watchers. Always 0 on a member.";
        coalesced: IntGauge "etcd_grpc_proxy_watchers_coalescing_total"
            "Watchers that share an upstream watch in the gRPC proxy. Always 0 on a member.";
    }
}
