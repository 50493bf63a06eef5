//! Aliases of oxetcd's own flags, and flags that etcd 3.7 no longer has.
//!
//! etcd 3.7 ignores the flags of 0.4 and rejects the `experimental-` flags of 3.4 to 3.6. Here the
//! latter map to their current names with a warning, so that an older manifest still starts.

use super::kind::Kind;
use super::row::{Agreement, Flag, Group, Status};

const RENAMED: Status = Status::Supported("etcd 3.7 rejects this name.");

const fn older(name: &'static str, kind: Kind, status: Status) -> Flag {
    Flag { name, field: "", kind, group: Group::Older, help: "", status, agreement: Agreement::Own }
}

const fn alias(name: &'static str, current: &'static str) -> Flag {
    older(name, Kind::OlderName(current), Status::Alias)
}

const fn ignored(name: &'static str) -> Flag {
    older(name, Kind::Ignored, Status::Harmless("etcd ignores it too."))
}

const fn gate(name: &'static str, gate: &'static str) -> Flag {
    older(name, Kind::OlderGate(gate), RENAMED)
}

/// Declares `experimental-NAME` as an older name of the flag `NAME`.
macro_rules! experimental {
    ($name:literal) => {
        older(concat!("experimental-", $name), Kind::OlderName($name), RENAMED)
    };
}

pub(super) const OLDER: &[Flag] = &[
    alias("watch-needs-right", "watch-requires-permission"),
    alias("backup-log-limit", "backup-wal-limit"),
    alias("store-compression", "backend-compression"),
    ignored("cluster-active-size"),
    ignored("cluster-remove-delay"),
    ignored("cluster-sync-interval"),
    ignored("config"),
    ignored("force"),
    ignored("max-result-buffer"),
    ignored("max-retry-attempts"),
    ignored("peer-heartbeat-interval"),
    ignored("peer-election-timeout"),
    ignored("retry-interval"),
    ignored("snapshot"),
    ignored("v"),
    ignored("vv"),
    ignored("test.coverprofile"),
    ignored("test.outputdir"),
    gate("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    gate("experimental-compact-hash-check-enabled", "CompactHashCheck"),
    gate("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
    gate("experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    gate("experimental-txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
    gate("experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    experimental!("watch-progress-notify-interval"),
    experimental!("corrupt-check-time"),
    experimental!("compact-hash-check-time"),
    experimental!("compaction-batch-limit"),
    experimental!("compaction-sleep-interval"),
    experimental!("downgrade-check-time"),
    experimental!("warning-apply-duration"),
    experimental!("warning-unary-request-duration"),
    experimental!("memory-mlock"),
    experimental!("bootstrap-defrag-threshold-megabytes"),
    experimental!("snapshot-catchup-entries"),
    experimental!("peer-skip-client-san-verification"),
    experimental!("enable-distributed-tracing"),
    experimental!("distributed-tracing-address"),
    experimental!("distributed-tracing-service-name"),
    experimental!("distributed-tracing-instance-id"),
    experimental!("distributed-tracing-sampling-rate"),
    experimental!("backend-bbolt-freelist-type"),
];
