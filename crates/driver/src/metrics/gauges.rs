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
            has_leader: gauge(r, "etcd_server_has_leader", "1 when a leader is known."),
            is_leader: gauge(r, "etcd_server_is_leader", "1 when this member leads."),
            committed: gauge(
                r,
                "etcd_server_proposals_committed_total",
                "The highest committed raft index.",
            ),
            applied: gauge(
                r,
                "etcd_server_proposals_applied_total",
                "The highest applied raft index.",
            ),
            db_size: gauge(
                r,
                "etcd_mvcc_db_total_size_in_bytes",
                "Bytes of the store that count against the quota.",
            ),
            db_file_in_use: gauge(
                r,
                "oxetcd_store_file_in_use_bytes",
                "Bytes of the pages in use in the store's file, after compression.",
            ),
            db_file: gauge(
                r,
                "oxetcd_store_file_size_bytes",
                "Size of the store's file, free pages included.",
            ),
            db_in_use: gauge(
                r,
                "etcd_mvcc_db_total_size_in_use_in_bytes",
                "Bytes of the store that hold data, as if nothing were compressed.",
            ),
            quota: gauge(r, "etcd_server_quota_backend_bytes", "The quota of the store."),
            keys: gauge(r, "etcd_debugging_mvcc_keys_total", "Live keys."),
            revision: gauge(r, "etcd_debugging_mvcc_current_revision", "The current revision."),
            compact_revision: gauge(
                r,
                "etcd_debugging_mvcc_compact_revision",
                "The revision last compacted to.",
            ),
            watchers: gauge(r, "etcd_debugging_mvcc_watcher_total", "Watchers."),
            watch_streams: gauge(r, "etcd_debugging_mvcc_watch_stream_total", "Watch streams."),
            auth_revision: gauge(
                r,
                "etcd_debugging_auth_revision",
                "The revision of users and roles.",
            ),
            slow_watchers: gauge(
                r,
                "etcd_debugging_mvcc_slow_watcher_total",
                "Watchers that catch up from history.",
            ),
            version: labelled(r, "etcd_server_version", "1 at the version.", "server_version"),
            server_id: labelled(r, "etcd_server_id", "1 at the member's id.", "server_id"),
        }
    }
}
