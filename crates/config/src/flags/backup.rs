//! Flags of the continuous backup. None of them is etcd's.

use super::kind::Kind;
use super::row::{Flag, Group, Status, rows};

pub(super) const BACKUP: &[Flag] = rows! { Group::Backup;
    "backup-url", Kind::Text(|c| &mut c.backup_url), Status::Built("not a flag of etcd"),
    "Keep a continuous backup here: s3://BUCKET/PREFIX, gs://, az:// or file:///DIR.";
    "backup-encryption-key", Kind::Text(|c| &mut c.backup_encryption_key),
    Status::Built("not a flag of etcd"),
    "Encrypt the backup for the keys in this file, which age-keygen makes.";
    "backup-log-limit", Kind::Uint("uint64", |c| &mut c.backup_log_limit),
    Status::Built("not a flag of etcd"),
    "Bytes that the raft log may grow to while the backup cannot be stored.";
    "backup-keep", Kind::Duration(|c| &mut c.backup_keep), Status::Built("not a flag of etcd"),
    "Time for which every moment can be restored.";
    "backup-keep-daily", Kind::Uint("uint", |c| &mut c.backup_keep_daily),
    Status::Built("not a flag of etcd"),
    "Days for which one state a day can be restored.";
    "backup-verify-interval", Kind::Duration(|c| &mut c.backup_verify_interval),
    Status::Built("not a flag of etcd"),
    "Time between two restores into nowhere that prove the backup; 0 for none.";
};
