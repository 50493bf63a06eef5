//! [`Config`]: one typed field for everything that flags, environment and configuration file can
//! say.
//!
//! `Config::default()` is the server without any flag. A field holds what was asked for; where etcd
//! reads zero as "the usual value", a method gives the value meant.

mod sections;

use go_text::duration::GoDuration;

pub use logging::LogConfig;

pub use self::sections::{AuditConfig, DiscoveryConfig, TlsConfig, TracingConfig};
use crate::Url;
use crate::gates::FeatureGates;
use crate::urls::UrlList;

/// The quota when `--quota-backend-bytes` is 0: 2 GiB.
pub const DEFAULT_QUOTA_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// The quota above which etcd warns: 8 GiB.
pub const MAX_SUGGESTED_QUOTA_BYTES: u64 = 8 * 1024 * 1024 * 1024;
/// The name of a member that was given none.
pub const DEFAULT_NAME: &str = "default";

pub(crate) const DEFAULT_PEER_URL: &str = "http://localhost:2380";
pub(crate) const DEFAULT_CLIENT_URL: &str = "http://localhost:2379";

/// Makes [`Config`] of rows `access name: type = default;`. Only this crate fills the fields. Others get a
/// method that returns the value (`copy`) or a reference (`lend`), or none (`keep`).
macro_rules! settings {
    (@keep $($row:tt)*) => {};
    (@copy $(#[$doc:meta])* $name:ident $type:ty) => {
        $(#[$doc])* pub fn $name(&self) -> $type { self.$name }
    };
    (@lend $(#[$doc:meta])* $name:ident $type:ty) => {
        $(#[$doc])* pub fn $name(&self) -> &$type { &self.$name }
    };
    ($($(#[$doc:meta])* $access:ident $name:ident: $type:ty = $default:expr;)*) => {
        /// The configuration of one server.
        #[derive(Clone, Debug, PartialEq)]
        pub struct Config { $(pub(crate) $name: $type,)* }

        impl Default for Config {
            fn default() -> Config { Config { $($name: $default,)* } }
        }

        impl Config { $(settings!(@$access $(#[$doc])* $name $type);)* }
    };
}

settings! {
    /// `--name`: the member's name.
    lend name: String = DEFAULT_NAME.into();
    /// `--data-dir`. Never empty once [`crate::parse`] has returned: `${name}.etcd` by default.
    lend data_dir: String = String::new();
    /// `--wal-dir`: another directory for the raft log; empty for `<data-dir>/member/wal`.
    lend wal_dir: String = String::new();
    /// `--snapshot-count`: applied entries between snapshots.
    copy snapshot_count: u64 = thresholds::SNAPSHOT_COUNT as u64;
    /// `--snapshot-catchup-entries`: log entries kept for slow followers.
    copy snapshot_catchup_entries: u64 = thresholds::SNAPSHOT_CATCHUP_ENTRIES as u64;
    /// `--max-snapshots`: snapshot files kept.
    copy max_snapshots: u64 = 5;
    /// `--max-wals`: segment files kept.
    copy max_wals: u64 = 5;
    /// `--heartbeat-interval`: milliseconds of a raft tick.
    copy heartbeat_interval_ms: u64 = 100;
    /// `--election-timeout`: milliseconds without a leader until an election.
    copy election_timeout_ms: u64 = 1_000;
    /// `--initial-election-tick-advance`.
    copy initial_election_tick_advance: bool = true;
    /// `--listen-peer-urls`.
    lend listen_peer_urls: UrlList = one_url(DEFAULT_PEER_URL);
    /// `--listen-client-urls`.
    lend listen_client_urls: UrlList = one_url(DEFAULT_CLIENT_URL);
    /// `--listen-client-http-urls`: when not empty, the client URLs serve gRPC only.
    lend listen_client_http_urls: UrlList = UrlList::default();
    /// `--listen-metrics-urls`: further listeners for metrics and health.
    lend listen_metrics_urls: UrlList = UrlList::default();
    /// `--listen-console-urls`: the listeners of the web console.
    lend listen_console_urls: UrlList = UrlList::default();
    /// `--console-allow-edits`.
    copy console_allow_edits: bool = false;
    /// `--console-allow-keys-without-tls`.
    copy console_allow_keys_without_tls: bool = false;
    /// `--console-allowed-hosts`.
    lend console_allowed_hosts: Vec<String> = Vec::new();
    /// `--initial-advertise-peer-urls`.
    lend initial_advertise_peer_urls: UrlList = one_url(DEFAULT_PEER_URL);
    /// `--advertise-client-urls`.
    lend advertise_client_urls: UrlList = one_url(DEFAULT_CLIENT_URL);
    /// `--memory-mlock`.
    copy memory_mlock: bool = false;
    /// `--quota-backend-bytes` as given; [`Config::quota_bytes`] is its meaning.
    copy quota_backend_bytes: i64 = 0;
    /// `--quota-prefixes` as given; see [`Config::prefix_quotas`].
    keep quota_prefixes: Vec<String> = Vec::new();
    /// `--backend-bbolt-freelist-type`.
    lend backend_freelist_type: String = String::new();
    /// `--backend-batch-interval` as given.
    copy backend_batch_interval: GoDuration = GoDuration::ZERO;
    /// `--backend-batch-limit` as given.
    copy backend_batch_limit: i64 = 0;
    /// `--max-txn-ops`: operations in each list of a transaction.
    copy max_txn_ops: u64 = 128;
    /// `--max-request-bytes`: the largest proposal.
    copy max_request_bytes: u64 = 1_572_864;
    /// `--max-cpus`, or 0 for the CPUs that are available.
    copy max_cpus: u64 = 0;
    /// `--max-concurrent-streams` of one client connection.
    copy max_concurrent_streams: u32 = u32::MAX;
    /// `--grpc-keepalive-min-time` between pings of a client.
    copy grpc_keepalive_min_time: GoDuration = GoDuration::from_secs(5);
    /// `--grpc-keepalive-interval` of the server's pings; zero is off.
    copy grpc_keepalive_interval: GoDuration = GoDuration::from_secs(2 * 60 * 60);
    /// `--grpc-keepalive-timeout` for the answer to a ping; zero is off.
    copy grpc_keepalive_timeout: GoDuration = GoDuration::from_secs(20);
    /// `--socket-reuse-port`: SO_REUSEPORT on listeners.
    copy socket_reuse_port: bool = false;
    /// `--socket-reuse-address`: SO_REUSEADDR on listeners.
    copy socket_reuse_address: bool = false;
    /// `--raft-read-timeout` of a peer connection; at least 5 s.
    copy raft_read_timeout: GoDuration = GoDuration::from_secs(5);
    /// `--raft-write-timeout` of a peer connection; at least 5 s.
    copy raft_write_timeout: GoDuration = GoDuration::from_secs(5);
    /// `--enable-grpc-gateway`: the JSON gateway below `/v3/`.
    copy enable_grpc_gateway: bool = true;
    /// `--feature-gates`.
    lend feature_gates: FeatureGates = FeatureGates::default();
    /// `--initial-cluster` as given; see [`Config::initial_members`].
    lend initial_cluster: String = format!("{DEFAULT_NAME}={DEFAULT_PEER_URL}");
    /// `--initial-cluster-state`: `new` or `existing`.
    lend initial_cluster_state: String = "new".into();
    /// `--initial-cluster-token`.
    lend initial_cluster_token: String = "etcd-cluster".into();
    /// The `--discovery-*` flags.
    lend discovery: DiscoveryConfig = DiscoveryConfig::default();
    /// `--enable-v2`.
    copy enable_v2: bool = false;
    /// `--strict-reconfig-check`.
    copy strict_reconfig_check: bool = true;
    /// `--pre-vote`.
    copy pre_vote: bool = true;
    /// `--auto-compaction-mode`: `periodic` or `revision`.
    lend auto_compaction_mode: String = "periodic".into();
    /// `--auto-compaction-retention` as given; see [`Config::auto_compaction_retention`].
    keep auto_compaction_retention: String = "0".into();
    /// `--max-learners`.
    copy max_learners: i64 = 1;
    /// `--autopilot`.
    copy autopilot: bool = false;
    /// `--autopilot-dead-after`.
    copy autopilot_dead_after: GoDuration = GoDuration::from_secs(5 * 60);
    /// `--fair-queuing`.
    copy fair_queuing: bool = true;
    /// `--client-weights`, as `CLIENT=WEIGHT`.
    keep client_weights: Vec<String> = Vec::new();
    /// `--client-memory-bytes`, or 0 for a share of the available memory.
    copy client_memory_bytes: u64 = 0;
    /// `--reversible-to`, or an empty string.
    lend reversible_to: String = String::new();
    /// `--leader-priority`.
    copy leader_priority: i64 = 0;
    /// `--autopilot-start-within`.
    copy autopilot_start_within: GoDuration = GoDuration::from_secs(10 * 60);
    /// `--autopilot-permanent-learners`.
    lend autopilot_permanent_learners: Vec<String> = Vec::new();
    /// TLS of the client listeners.
    lend client_tls: TlsConfig = TlsConfig::default();
    /// TLS between members.
    lend peer_tls: TlsConfig = TlsConfig::default();
    /// `--self-signed-cert-validity` in years.
    copy self_signed_cert_validity: u64 = 1;
    /// `--cipher-suites`.
    lend cipher_suites: Vec<String> = Vec::new();
    /// `--tls-min-version`.
    lend tls_min_version: String = "TLS1.2".into();
    /// `--tls-max-version`.
    lend tls_max_version: String = String::new();
    /// `--cors`: origins allowed; `*` for all.
    lend cors: UrlList = UrlList::of_value("*");
    /// `--host-whitelist`: values of the Host header allowed; `*` for all.
    lend host_whitelist: Vec<String> = vec!["*".into()];
    /// `--auth-token`.
    lend auth_token: String = "simple".into();
    /// `--bcrypt-cost`.
    copy bcrypt_cost: u64 = 10;
    /// `--auth-token-ttl` in seconds.
    copy auth_token_ttl: u64 = 300;
    /// `--watch-requires-permission`.
    copy watch_needs_right: bool = false;
    /// `--enable-pprof`.
    copy enable_pprof: bool = false;
    /// `--metrics`: `basic` or `extensive`.
    lend metrics: String = "basic".into();
    /// Everything about the log.
    lend log: LogConfig = LogConfig::default();
    /// The `--audit-log-*` flags.
    lend audit: AuditConfig = AuditConfig::default();
    /// `--warning-unary-request-duration`: a slower request is logged.
    copy warning_unary_request_duration: GoDuration = GoDuration::from_millis(300);
    /// `--warning-apply-duration`: a slower apply is logged.
    copy warning_apply_duration: GoDuration = GoDuration::from_millis(100);
    /// The `--distributed-tracing-*` flags.
    lend tracing: TracingConfig = TracingConfig::default();
    /// `--corrupt-check-time`; zero is off.
    copy corrupt_check_time: GoDuration = GoDuration::ZERO;
    /// `--compact-hash-check-time`.
    copy compact_hash_check_time: GoDuration = GoDuration::from_secs(60);
    /// `--self-heal`.
    copy self_heal: bool = false;
    /// `--scrub-interval`; zero is off.
    copy scrub_interval: GoDuration = GoDuration::from_secs(24 * 3600);
    /// `--backup-url`; empty for no backup.
    lend backup_url: String = String::new();
    /// `--backup-encryption-key`; empty for none.
    lend backup_encryption_key: String = String::new();
    /// `--backup-upload-interval`.
    copy backup_upload_interval: GoDuration = GoDuration::from_nanos(500_000_000);
    /// `--backup-wal-limit` in bytes.
    copy backup_log_limit: u64 = 4 << 30;
    /// `--backup-keep`.
    copy backup_keep: GoDuration = GoDuration::from_secs(7 * 24 * 3600);
    /// `--backup-keep-daily` in days.
    copy backup_keep_daily: u64 = 30;
    /// `--backup-verify-interval`.
    copy backup_verify_interval: GoDuration = GoDuration::from_secs(24 * 3600);
    /// `--compaction-batch-limit` as given.
    copy compaction_batch_limit: i64 = 0;
    /// `--compaction-sleep-interval` as given.
    copy compaction_sleep_interval: GoDuration = GoDuration::ZERO;
    /// `--watch-progress-notify-interval` as given.
    copy watch_progress_notify_interval: GoDuration = GoDuration::ZERO;
    /// `--downgrade-check-time`.
    copy downgrade_check_time: GoDuration = GoDuration::from_secs(5);
    /// `--bootstrap-defrag-threshold-megabytes`.
    copy bootstrap_defrag_threshold_megabytes: u64 = 0;
    /// `--backend-compression`.
    copy store_compression: bool = true;
    /// `--auto-defrag-percent`; zero is off.
    copy auto_defrag_percent: u64 = 50;
    /// `--auto-defrag-delay`.
    copy auto_defrag_delay: GoDuration = GoDuration::from_secs(600);
    /// `--disk-stall-timeout`; zero is off.
    copy disk_stall_timeout: GoDuration = GoDuration::ZERO;
    /// `--force-new-cluster`.
    copy force_new_cluster: bool = false;
    /// `--unsafe-no-fsync`.
    copy unsafe_no_fsync: bool = false;
    keep discovery_fallback: String = "exit".into();
    keep v2_deprecation: Vec<String> = Vec::new();
    keep config_file: String = String::new();
    keep print_version: bool = false;
}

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

fn one_url(text: &str) -> UrlList {
    UrlList::of(vec![Url::parse(text).expect("a default URL is valid")])
}
