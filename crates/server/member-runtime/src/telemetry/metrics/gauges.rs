//! Gauges that are set when a scrape reads them.

use prometheus::{IntGauge, IntGaugeVec, Registry};

use super::{gauge, labelled};

/// Gauges that are set when a scrape reads them.
pub(super) struct Gauges {
    pub(super) has_leader: IntGauge,
    pub(super) is_leader: IntGauge,
    pub(super) committed: IntGauge,
    pub(super) applied: IntGauge,
    pub(super) db_size: IntGauge,
    pub(super) db_file_in_use: IntGauge,
    pub(super) db_file: IntGauge,
    pub(super) db_in_use: IntGauge,
    pub(super) quota: IntGauge,
    pub(super) keys: IntGauge,
    pub(super) revision: IntGauge,
    pub(super) compact_revision: IntGauge,
    pub(super) watchers: IntGauge,
    pub(super) watch_streams: IntGauge,
    pub(super) auth_revision: IntGauge,
    pub(super) slow_watchers: IntGauge,
    pub(super) version: IntGaugeVec,
    pub(super) server_id: IntGaugeVec,
}

impl Gauges {
    /// Registers them.
    pub(super) fn new(r: &Registry) -> Gauges {
        Gauges {
            has_leader: gauge(
                r,
                "etcd_server_has_leader",
                "1 if this member knows a leader, otherwise 0.",
            ),
            is_leader: gauge(
                r,
                "etcd_server_is_leader",
                "1 if this member is the leader, otherwise 0.",
            ),
            committed: gauge(
                r,
                "etcd_server_proposals_committed_total",
                "Index of the latest committed Raft entry.",
            ),
            applied: gauge(
                r,
                "etcd_server_proposals_applied_total",
                "Index of the latest applied Raft entry.",
            ),
            db_size: gauge(
                r,
                "etcd_mvcc_db_total_size_in_bytes",
                "Backend size that counts against the quota. Unlike in etcd, it excludes free \
             pages; see oxetcd_store_file_size_bytes for the file size.",
            ),
            db_file_in_use: gauge(
                r,
                "oxetcd_store_file_in_use_bytes",
                "Size of the pages in use in the backend file, after compression.",
            ),
            db_file: gauge(
                r,
                "oxetcd_store_file_size_bytes",
                "Size of the backend file, including free pages.",
            ),
            db_in_use: gauge(
                r,
                "etcd_mvcc_db_total_size_in_use_in_bytes",
                "Size of the backend data before compression; equal to \
             etcd_mvcc_db_total_size_in_bytes.",
            ),
            quota: gauge(
                r,
                "etcd_server_quota_backend_bytes",
                "Backend quota in bytes (--quota-backend-bytes).",
            ),
            keys: gauge(r, "etcd_debugging_mvcc_keys_total", "Number of keys in the key space."),
            revision: gauge(
                r,
                "etcd_debugging_mvcc_current_revision",
                "Current revision of the key space.",
            ),
            compact_revision: gauge(
                r,
                "etcd_debugging_mvcc_compact_revision",
                "Revision of the latest compaction.",
            ),
            watchers: gauge(r, "etcd_debugging_mvcc_watcher_total", "Active watchers."),
            watch_streams: gauge(
                r,
                "etcd_debugging_mvcc_watch_stream_total",
                "Open watch streams.",
            ),
            auth_revision: gauge(
                r,
                "etcd_debugging_auth_revision",
                "Current revision of the users and roles.",
            ),
            slow_watchers: gauge(
                r,
                "etcd_debugging_mvcc_slow_watcher_total",
                "Watchers that are behind and are catching up from the key history.",
            ),
            version: labelled(
                r,
                "etcd_server_version",
                "Always 1; the label is the etcd version that this server implements.",
                "server_version",
            ),
            server_id: labelled(
                r,
                "etcd_server_id",
                "Always 1; the label is this member's ID in hexadecimal.",
                "server_id",
            ),
        }
    }
}
