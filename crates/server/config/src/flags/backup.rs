//! Flags for continuous backup. etcd has none of them.

use super::kind::Kind;
use super::row::{
    Agreement::{Same, SameBy},
    Flag, Group, Status, rows,
};
use super::shared;

pub(super) const BACKUP: &[Flag] = rows! { Group::Backup;
    "backup-url", Kind::Text(|c| &mut c.backup_url), Status::Extension,
    "Enable continuous backup to this location: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, \
     az://CONTAINER/PREFIX or file:///DIR. Use the same URL on all members; the leader uploads.",
    SameBy(shared::location);
    "backup-encryption-key", Kind::Text(|c| &mut c.backup_encryption_key), Status::Extension,
    "Path of an age key file, as created by age-keygen, with which to encrypt the backup. \
     Members need only the public key; a restore needs the secret key. The file is reloaded \
     when it changes.",
    SameBy(shared::encryption);
    "backup-upload-interval", Kind::Duration(|c| &mut c.backup_upload_interval), Status::Extension,
    "Interval at which new writes are uploaded, from 100ms to 10m. A longer interval makes fewer \
     requests, but a disaster can lose the writes of one interval.",
    Same;
    "backup-wal-limit", Kind::Uint("uint64", |c| &mut c.backup_log_limit), Status::Extension,
    "Size, such as 4GiB, up to which the WAL is retained while the backup cannot be uploaded. Above \
     it, old WAL files are purged and the backup has a gap until the next full backup.",
    Same;
    "backup-keep", Kind::Duration(|c| &mut c.backup_keep), Status::Extension,
    "Retention period for point-in-time restore. Any moment within this period can be restored.",
    Same;
    "backup-keep-daily", Kind::Uint("uint", |c| &mut c.backup_keep_daily), Status::Extension,
    "Number of days for which one restore point per day is retained.",
    Same;
    "backup-verify-interval", Kind::Duration(|c| &mut c.backup_verify_interval), Status::Extension,
    "Interval at which the leader verifies the backup, by a test restore if possible and \
     otherwise by checksums; 0 disables verification.",
    Same;
};
