//! [`Config`]: one typed field for everything that flags, environment and configuration file can
//! say.
//!
//! `Config::default()` is the server without any flag. A field holds what was asked for; where etcd
//! reads zero as "the usual value", a method gives the value meant.

mod sections;

use go_text::duration::GoDuration;

pub use logging::LogConfig;

pub use self::sections::{AuditConfig, DiscoveryConfig, TlsConfig, TracingConfig};
pub use crate::flags::Config;

/// The quota when `--quota-backend-bytes` is 0: 2 GiB.
pub const DEFAULT_QUOTA_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// The quota above which etcd warns: 8 GiB.
pub const MAX_SUGGESTED_QUOTA_BYTES: u64 = 8 * 1024 * 1024 * 1024;
/// The name of a member that was given none.
pub const DEFAULT_NAME: &str = "default";

pub(crate) const DEFAULT_PEER_URL: &str = "http://localhost:2380";
pub(crate) const DEFAULT_CLIENT_URL: &str = "http://localhost:2379";

impl Config {
    /// The bytes that the store may take; `None` when the quota is switched off (negative).
    pub fn quota_bytes(&self) -> Option<u64> {
        match self.quota_backend_bytes {
            0 => Some(DEFAULT_QUOTA_BYTES),
            bytes => u64::try_from(bytes).ok(),
        }
    }

    /// The number of raft ticks of an election timeout.
    pub fn election_ticks(&self) -> u64 {
        self.election_timeout_ms / self.heartbeat_interval_ms
    }

    /// Whether this member starts a new cluster (`--initial-cluster-state=new`).
    pub fn is_new_cluster(&self) -> bool {
        self.initial_cluster_state == "new"
    }

    /// The longest time until a prompt commit of the backend; 100 ms by default.
    pub fn backend_commit_interval(&self) -> GoDuration {
        or_default(self.backend_batch_interval, GoDuration::from_millis(100))
    }

    /// The most operations of one backend commit; 10,000 by default.
    pub fn backend_commit_ops(&self) -> u64 {
        u64::try_from(self.backend_batch_limit).ok().filter(|n| *n > 0).unwrap_or(10_000)
    }

    /// The revisions removed in one step of a compaction; 1,000 by default.
    pub fn compaction_batch_revisions(&self) -> u64 {
        u64::try_from(self.compaction_batch_limit)
            .ok()
            .filter(|n| *n > 0)
            .unwrap_or(thresholds::COMPACTION_BATCH as u64)
    }

    /// The pause between two steps of a compaction; 10 ms by default.
    pub fn compaction_pause(&self) -> GoDuration {
        or_default(self.compaction_sleep_interval, GoDuration::from_millis(10))
    }

    /// The period of progress notifications; 10 minutes by default, 100 ms at least.
    pub fn progress_notify_interval(&self) -> GoDuration {
        or_default(self.watch_progress_notify_interval, GoDuration::from_secs(600))
            .max(GoDuration::from_millis(100))
    }
}

fn or_default(value: GoDuration, default: GoDuration) -> GoDuration {
    if value.is_zero() { default } else { value }
}
