//! Constants and derived values of [`Config`], whose fields are generated from the flag table.
//!
//! A field holds the value as it was given. Where etcd treats zero as "use the default", a method
//! here returns the effective value.

mod sections;

use go_text::duration::GoDuration;

pub use logging::LogConfig;

pub use self::sections::{AuditConfig, DiscoveryConfig, TlsConfig, TracingConfig};
pub use crate::flags::Config;

/// The quota when `--quota-backend-bytes` is 0: 2 GiB.
pub const DEFAULT_QUOTA_BYTES: u64 = 2 * 1024 * 1024 * 1024;
pub const DEFAULT_NAME: &str = "default";

pub(crate) const DEFAULT_PEER_URL: &str = "http://localhost:2380";
pub(crate) const DEFAULT_CLIENT_URL: &str = "http://localhost:2379";

impl Config {
    /// Returns the backend's size limit, or `None` if a negative value disables it.
    pub fn quota_bytes(&self) -> Option<u64> {
        match self.quota_backend_bytes {
            0 => Some(DEFAULT_QUOTA_BYTES),
            bytes => u64::try_from(bytes).ok(),
        }
    }

    /// Returns the election timeout in Raft ticks.
    pub fn election_ticks(&self) -> u64 {
        self.election_timeout_ms / self.heartbeat_interval_ms
    }

    /// Whether this member starts a new cluster (`--initial-cluster-state=new`).
    pub fn is_new_cluster(&self) -> bool {
        self.initial_cluster_state == "new" && !self.auto_membership
    }

    /// Whether `--self-heal` is set or implied.
    pub fn heals(&self) -> bool {
        self.self_heal || self.auto_membership
    }

    /// Returns the backend's batch interval, which is 100 ms by default.
    pub fn backend_commit_interval(&self) -> GoDuration {
        or_default(self.backend_batch_interval, GoDuration::from_millis(100))
    }

    /// Returns the maximum number of operations in a backend commit, which is 10,000 by default.
    pub fn backend_commit_ops(&self) -> u64 {
        u64::try_from(self.backend_batch_limit).ok().filter(|n| *n > 0).unwrap_or(10_000)
    }

    /// Returns the number of revisions in one compaction batch, which is 1,000 by default.
    pub fn compaction_batch_revisions(&self) -> u64 {
        u64::try_from(self.compaction_batch_limit)
            .ok()
            .filter(|n| *n > 0)
            .unwrap_or(thresholds::COMPACTION_BATCH as u64)
    }

    /// Returns the pause between compaction batches, which is 10 ms by default.
    pub fn compaction_pause(&self) -> GoDuration {
        or_default(self.compaction_sleep_interval, GoDuration::from_millis(10))
    }

    /// Returns the interval of progress notifications: 10 minutes by default, and at least 100 ms.
    pub fn progress_notify_interval(&self) -> GoDuration {
        or_default(self.watch_progress_notify_interval, GoDuration::from_secs(600))
            .max(GoDuration::from_millis(100))
    }
}

fn or_default(value: GoDuration, default: GoDuration) -> GoDuration {
    if value.is_zero() { default } else { value }
}
