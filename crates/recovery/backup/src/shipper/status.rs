//! Everything that an operator wants to see of a shipper.

use api::ids::RaftIndex;

use crate::names::History;

/// How the backup is. Counters begin with the process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// What the shipper is doing now.
    pub doing: Doing,
    /// The history that it writes, or has seen last.
    pub history: Option<History>,
    /// Everything up to this entry is in the bucket, as far as this member knows.
    pub index: RaftIndex,
    /// The revision of the store that can be restored at least.
    pub revision: i64,
    /// The last moment that can be restored, in unix milliseconds.
    pub time_ms: u64,
    /// Committed entries that are not in the bucket. Of a follower: since it looked last.
    pub entries_behind: u64,
    /// How long the oldest of them has been waiting, in milliseconds.
    pub behind_ms: u64,
    /// When the newest base was made, in unix milliseconds; 0 if there is none.
    pub base_time_ms: u64,
    /// When a restore last proved the backup, by anybody, in unix milliseconds; 0 if none has.
    pub restored_ms: u64,
    /// When all that a restore needs was last read and found whole, with or without a restore.
    pub checked_ms: u64,
    /// Why this member's last proof failed; empty once there is a newer one.
    pub verify_error: String,
    /// Segments that were stored.
    pub segments: u64,
    /// Their bytes, without the envelope.
    pub bytes: u64,
    /// Bases that were made.
    pub bases: u64,
    /// Segments that others were merged to.
    pub merged: u64,
    /// Objects that were deleted, and deletions that the bucket refused.
    pub deleted: u64,
    /// See `deleted`.
    pub refused: u64,
    /// Times that objects were missing which the bucket had said to have.
    pub lost: u64,
    /// Histories that were begun.
    pub histories: u64,
    /// Requests that failed or were not answered in time.
    pub failures: u64,
    /// Of those, how many since the last success.
    pub failures_in_a_row: u64,
    /// Why the last one failed. Stays after a success.
    pub last_error: String,
}

/// What a shipper is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Doing {
    /// It has not seen the bucket yet.
    #[default]
    Starting,
    /// Another member leads: it looks on, and keeps its log until the bucket has it.
    Following,
    /// It looks for the place to go on.
    Joining,
    /// The first base of a history is being made: nothing can be restored from it yet.
    Beginning,
    /// It ships.
    Shipping,
    /// The log has grown beyond its limit: it is let go, and a new history will begin.
    Overflowing,
}

impl Doing {
    /// In a few words.
    pub fn text(self) -> &'static str {
        match self {
            Doing::Starting => "reading the state of the backup",
            Doing::Following => "following the leader",
            Doing::Joining => "finding the position to resume from",
            Doing::Beginning => "taking the first full backup",
            Doing::Shipping => "uploading",
            Doing::Overflowing => "discarding WAL entries: the size limit was reached",
        }
    }
}
