//! The intervals and limits of a shipper, with their reasons.

/// The intervals and limits of a shipper. Times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The interval between segments (`--backup-upload-interval`). It sets both the writes that a
    /// disaster can lose and the number of requests.
    pub cut_ms: u64,
    /// A segment is cut at once when its entries reach this size; uploading it takes 0.3 s at 100
    /// Mbit/s. The same amount of uploaded segments is kept in memory to be combined.
    pub segment_bytes: usize,
    /// The number of concurrent segment uploads. The second hides the latency of the first.
    pub puts: usize,
    /// The interval at which the leader confirms its uploads by a listing.
    pub list_ms: u64,
    /// The interval between listings on an idle leader, and on a follower while there are writes.
    pub follow_ms: u64,
    /// An uploaded object that a listing does not show after this time is lost.
    pub late_ms: u64,
    /// The interval between listings of the whole prefix, which retention needs.
    pub audit_ms: u64,
    /// The time limit of a request, long enough for a segment on a slow connection.
    pub request_ms: u64,
    /// The time limit of a full backup, a verification or an audit, in addition to the time for its
    /// bytes.
    pub full_backup_limit_ms: u64,
    /// The first and the longest pause after a failure; it doubles with each failure.
    pub pause_ms: (u64, u64),
    /// The lag, beyond `cut_ms`, that is reported. With `follow_ms` it stays below a minute.
    pub lag_max_ms: u64,
    /// A leader that finds entries of a later term in the backup has probably been replaced. If it
    /// still leads after this time, they are another cluster's.
    pub doubt_ms: u64,
    /// The interval between full backups, which bounds the entries that a restore replays.
    pub full_backup_every_ms: u64,
    /// A full backup is also taken when the segments after the last one are larger than it and than
    /// this.
    pub full_backup_after_bytes: u64,
    /// The size to which the WAL may grow while uploads fail (`--backup-wal-limit`).
    pub log_bytes_max: u64,
    /// The interval between verifications (`--backup-verify-interval`); 0 disables them.
    pub verify_every_ms: u64,
    /// The time until a new timeline is verified, and until a failed verification is retried: late
    /// enough to include segments, and soon enough for the operator who has just set it up.
    pub verify_first_ms: u64,
    pub merge: crate::merge::Policy,
    pub keep: crate::retention::Keep,
}

impl Settings {
    /// Returns the time that `bytes` take on the slowest connection that is waited for, which has 2
    /// Mbit/s.
    pub(super) fn transfer_ms(bytes: u64) -> u64 {
        bytes / 250
    }

    /// The default settings with another interval between segments.
    pub fn uploading_every(cut_ms: u64) -> Settings {
        let defaults = Settings::default();
        let list_ms = cut_ms.saturating_mul(20).clamp(defaults.list_ms, defaults.follow_ms);
        Settings { cut_ms, list_ms, ..defaults }
    }
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            cut_ms: 500,
            segment_bytes: thresholds::BACKUP_SEGMENT_BYTES,
            puts: 2,
            list_ms: 10_000,
            follow_ms: 30_000,
            late_ms: 30_000,
            audit_ms: 3_600_000,
            request_ms: 60_000,
            full_backup_limit_ms: 3_600_000,
            pause_ms: (500, 30_000),
            lag_max_ms: 25_000,
            doubt_ms: 10_000,
            full_backup_every_ms: 24 * 3_600_000,
            full_backup_after_bytes: 256 << 20,
            log_bytes_max: 4 << 30,
            verify_every_ms: 24 * 3_600_000,
            verify_first_ms: 600_000,
            merge: crate::merge::Policy::default(),
            keep: crate::retention::Keep::default(),
        }
    }
}
