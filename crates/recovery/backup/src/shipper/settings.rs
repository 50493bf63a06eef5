//! The numbers of a shipper, with their reasons.

/// The numbers of a shipper. Times are milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// A segment is cut so long after the one before. An acknowledged write is in the bucket after half of
    /// this and the time of a PUT; twice as often would double what requests cost.
    pub cut_ms: u64,
    /// Bytes of entries after which a segment is cut at once. With two on their way it is what a member
    /// has in memory for the backup; a PUT of so much takes 0.3 s at 100 Mbit/s.
    pub segment_bytes: usize,
    /// Segments on their way at a time. The second hides the latency of the first; more would only be
    /// lost together.
    pub puts: usize,
    /// A leader lists its history so often. The log stays until the bucket shows that it has it.
    pub list_ms: u64,
    /// A follower does, while its log moves. Its log stays so much longer.
    pub follow_ms: u64,
    /// A listing may show what was stored only after so long. What is missing then is lost.
    pub late_ms: u64,
    /// Every object of the bucket is listed so often, for retention.
    pub audit_ms: u64,
    /// A request for the bucket is given up after so long: a PUT of a segment over a slow line ends, and a
    /// connection that hangs does not hold up the backup for long.
    pub request_ms: u64,
    /// So is one for a base or a proof: 100 GB at 250 Mbit/s.
    pub base_ms: u64,
    /// The pause after a failure, and the longest one; it doubles with each failure.
    pub pause_ms: (u64, u64),
    /// A new base after so long: a restore replays at most the entries of a day.
    pub base_every_ms: u64,
    /// Or when the segments since the last one are larger than it, and than this: then a restore is
    /// faster with a new one.
    pub base_after_bytes: u64,
    /// The log on the disk may grow to this while the bucket does not take it (`--backup-log-limit`).
    /// Beyond it the log is let go, and a new history begins later.
    pub log_bytes_max: u64,
    /// The backup is proven so often (`--backup-verify-interval`); 0 for never.
    pub verify_every_ms: u64,
    /// A history is first proven at this age, and a proof that failed is first tried again after it: late
    /// enough to have segments, soon enough for the operator who has just set it up.
    pub verify_first_ms: u64,
    /// How segments are merged.
    pub merge: crate::merge::Policy,
    /// What is kept.
    pub keep: crate::retention::Keep,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            cut_ms: 500,
            segment_bytes: 4 << 20,
            puts: 2,
            list_ms: 10_000,
            follow_ms: 30_000,
            late_ms: 30_000,
            audit_ms: 3_600_000,
            request_ms: 60_000,
            base_ms: 3_600_000,
            pause_ms: (500, 30_000),
            base_every_ms: 24 * 3_600_000,
            base_after_bytes: 256 << 20,
            log_bytes_max: 4 << 30,
            verify_every_ms: 24 * 3_600_000,
            verify_first_ms: 600_000,
            merge: crate::merge::Policy::default(),
            keep: crate::retention::Keep::default(),
        }
    }
}
