//! Tuning flags, unsafe flags, and flags that select how the program runs.

use super::kind::Kind;
use super::row::{AS_IN_ETCD, Agreement::Same, Flag, Group, Status, rows};

pub(super) const FEATURES: &[Flag] = rows! { Group::Features;
    "corrupt-check-time", Kind::Duration(|c| &mut c.corrupt_check_time), AS_IN_ETCD,
    "Interval at which the leader compares the key-value hashes of all members and raises the \
     CORRUPT alarm on a mismatch; 0 disables the check.";
    "compact-hash-check-time", Kind::Duration(|c| &mut c.compact_hash_check_time), AS_IN_ETCD,
    "Interval at which the leader compares the hashes that members computed during compaction. \
     Used only with the CompactHashCheck feature gate.";
    "scrub-interval", Kind::Duration(|c| &mut c.scrub_interval), Status::Extension,
    "Interval at which the member reads its whole backend and verifies every checksum; 0 \
     disables scrubbing.";
    "self-heal", Kind::Bool(|c| &mut c.self_heal), Status::Extension,
    "When this member's backend or WAL is corrupt, automatically replace the member with a copy \
     from healthy peers. After `etcdutl recover`, automatically rejoin the recovered cluster. The \
     member gets a new ID. Set it on every member.",
    Same;
    "compaction-batch-limit", Kind::Int("int", |c| &mut c.compaction_batch_limit), AS_IN_ETCD,
    "Maximum number of revisions deleted in one compaction batch; 0 means 1000.";
    "compaction-sleep-interval", Kind::Duration(|c| &mut c.compaction_sleep_interval), AS_IN_ETCD,
    "Pause between compaction batches; 0 means 10ms.";
    "watch-progress-notify-interval", Kind::Duration(|c| &mut c.watch_progress_notify_interval),
    AS_IN_ETCD,
    "Interval between progress notifications to idle watchers that requested them; 0 means 10m. \
     Values below 100ms are raised to 100ms.";
    "warning-apply-duration", Kind::Duration(|c| &mut c.warning_apply_duration), AS_IN_ETCD,
    "Log a warning when applying a request takes longer than this.";
    "bootstrap-defrag-threshold-megabytes",
    Kind::Uint("uint", |c| &mut c.bootstrap_defrag_threshold_megabytes),
    Status::Built("Defragmentation runs in the background and does not delay startup."),
    "Defragment the backend at startup if that would free at least this many megabytes; 0 \
     disables it.";
    "backend-compression", Kind::Bool(|c| &mut c.store_compression), Status::Extension,
    "Compress newly written values in the backend file when that saves space.";
    "auto-defrag-percent", Kind::Uint("uint", |c| &mut c.auto_defrag_percent), Status::Extension,
    "Defragment the backend online when at least this percentage of its file, and at least 64 \
     MiB, has been free for --auto-defrag-delay; 0 disables automatic defragmentation.";
    "auto-defrag-delay", Kind::Duration(|c| &mut c.auto_defrag_delay), Status::Extension,
    "Time for which free space must stay above --auto-defrag-percent before automatic \
     defragmentation starts.";
    "disk-stall-timeout", Kind::Duration(|c| &mut c.disk_stall_timeout), Status::Extension,
    "Exit with status 1 when a write to the WAL or the backend has stalled for this long; 0 \
     waits indefinitely.";
    "downgrade-check-time", Kind::Duration(|c| &mut c.downgrade_check_time), AS_IN_ETCD,
    "Interval at which the leader checks whether a cluster downgrade has finished.";
    "snapshot-catchup-entries", Kind::Uint("uint64", |c| &mut c.snapshot_catchup_entries),
    AS_IN_ETCD,
    "Number of Raft entries retained after a snapshot, so that a slow follower can catch up \
     without receiving a full snapshot.";
};

pub(super) const UNSAFE: &[Flag] = rows! { Group::Unsafe;
    "force-new-cluster", Kind::Bool(|c| &mut c.force_new_cluster), AS_IN_ETCD,
    "Remove all other members and start as a single-member cluster with the existing data, which \
     must include a WAL. Entries that this member does not know to be committed are discarded. \
     Prefer etcdutl recover.";
    "unsafe-no-fsync", Kind::Bool(|c| &mut c.unsafe_no_fsync), AS_IN_ETCD,
    "Do not sync writes to disk. A power failure or an operating system crash can lose \
     acknowledged writes and corrupt the data directory.";
};

pub(super) const INVOCATION: &[Flag] = rows! { Group::Invocation;
    "config-file", Kind::Text(|c| &mut c.config_file), AS_IN_ETCD,
    "Path of a YAML or JSON configuration file. If set, all other flags and their environment \
     variables are ignored.";
    "version", Kind::Bool(|c| &mut c.print_version), AS_IN_ETCD,
    "Print the version and exit.";
};
