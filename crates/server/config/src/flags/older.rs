//! Aliases of oxetcd's own flags, and flags that etcd 3.7 no longer has.
//!
//! etcd 3.7 ignores the flags of 0.4 and rejects the `experimental-` flags of 3.4 to 3.6. Here the
//! latter map to their current names with a warning, so that an older manifest still starts.

use super::kind::Kind;
use super::row::{Flag, Group, Status, rows};

const IGNORED: Status = Status::Harmless("etcd ignores it too.");
const RENAMED: Status = Status::Built("etcd 3.7 rejects this name.");

pub(super) const OLDER: &[Flag] = rows! { Group::Older;
    "watch-needs-right", Kind::OlderName("watch-requires-permission"), Status::Alias, "";
    "backup-log-limit", Kind::OlderName("backup-wal-limit"), Status::Alias, "";
    "store-compression", Kind::OlderName("backend-compression"), Status::Alias, "";
    "cluster-active-size", Kind::Ignored, IGNORED, "";
    "cluster-remove-delay", Kind::Ignored, IGNORED, "";
    "cluster-sync-interval", Kind::Ignored, IGNORED, "";
    "config", Kind::Ignored, IGNORED, "";
    "force", Kind::Ignored, IGNORED, "";
    "max-result-buffer", Kind::Ignored, IGNORED, "";
    "max-retry-attempts", Kind::Ignored, IGNORED, "";
    "peer-heartbeat-interval", Kind::Ignored, IGNORED, "";
    "peer-election-timeout", Kind::Ignored, IGNORED, "";
    "retry-interval", Kind::Ignored, IGNORED, "";
    "snapshot", Kind::Ignored, IGNORED, "";
    "v", Kind::Ignored, IGNORED, "";
    "vv", Kind::Ignored, IGNORED, "";
    "test.coverprofile", Kind::Ignored, IGNORED, "";
    "test.outputdir", Kind::Ignored, IGNORED, "";
    "experimental-initial-corrupt-check", Kind::OlderGate("InitialCorruptCheck"), RENAMED, "";
    "experimental-compact-hash-check-enabled", Kind::OlderGate("CompactHashCheck"), RENAMED, "";
    "experimental-enable-lease-checkpoint", Kind::OlderGate("LeaseCheckpoint"), RENAMED, "";
    "experimental-enable-lease-checkpoint-persist", Kind::OlderGate("LeaseCheckpointPersist"),
    RENAMED, "";
    "experimental-txn-mode-write-with-shared-buffer",
    Kind::OlderGate("TxnModeWriteWithSharedBuffer"), RENAMED, "";
    "experimental-stop-grpc-service-on-defrag", Kind::OlderGate("StopGRPCServiceOnDefrag"),
    RENAMED, "";
    "experimental-watch-progress-notify-interval",
    Kind::OlderName("watch-progress-notify-interval"), RENAMED, "";
    "experimental-corrupt-check-time", Kind::OlderName("corrupt-check-time"), RENAMED, "";
    "experimental-compact-hash-check-time", Kind::OlderName("compact-hash-check-time"), RENAMED, "";
    "experimental-compaction-batch-limit", Kind::OlderName("compaction-batch-limit"), RENAMED, "";
    "experimental-compaction-sleep-interval", Kind::OlderName("compaction-sleep-interval"),
    RENAMED, "";
    "experimental-downgrade-check-time", Kind::OlderName("downgrade-check-time"), RENAMED, "";
    "experimental-warning-apply-duration", Kind::OlderName("warning-apply-duration"), RENAMED, "";
    "experimental-warning-unary-request-duration",
    Kind::OlderName("warning-unary-request-duration"), RENAMED, "";
    "experimental-memory-mlock", Kind::OlderName("memory-mlock"), RENAMED, "";
    "experimental-bootstrap-defrag-threshold-megabytes",
    Kind::OlderName("bootstrap-defrag-threshold-megabytes"), RENAMED, "";
    "experimental-snapshot-catchup-entries", Kind::OlderName("snapshot-catchup-entries"),
    RENAMED, "";
    "experimental-peer-skip-client-san-verification",
    Kind::OlderName("peer-skip-client-san-verification"), RENAMED, "";
    "experimental-enable-distributed-tracing", Kind::OlderName("enable-distributed-tracing"),
    RENAMED, "";
    "experimental-distributed-tracing-address", Kind::OlderName("distributed-tracing-address"),
    RENAMED, "";
    "experimental-distributed-tracing-service-name",
    Kind::OlderName("distributed-tracing-service-name"), RENAMED, "";
    "experimental-distributed-tracing-instance-id",
    Kind::OlderName("distributed-tracing-instance-id"), RENAMED, "";
    "experimental-distributed-tracing-sampling-rate",
    Kind::OlderName("distributed-tracing-sampling-rate"), RENAMED, "";
    "experimental-backend-bbolt-freelist-type", Kind::OlderName("backend-bbolt-freelist-type"),
    RENAMED, "";
};
