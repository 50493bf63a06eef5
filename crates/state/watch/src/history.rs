//! The interface through which the hub reads past events and previous values.

use api::{
    event::{Changes, Event},
    ids::Revision,
    kv::RawKeyValue,
    range::KeyRange,
};

/// The history of the key space.
///
/// A revision is readable before the hub is notified of it, so `revision()` is never behind the
/// changes that were passed to `WatchHub::notify`. The exception is a snapshot from a leader whose
/// data has diverged.
pub trait History {
    /// Returns the newest revision that can be read.
    fn revision(&self) -> i64;

    /// Returns the oldest revision at which a new watcher can start, or -1 before the first
    /// compaction.
    fn compact_revision(&self) -> i64;

    /// Returns the oldest revision that existing watchers can read (see `WatchHub::oldest_needed`).
    fn oldest_revision(&self) -> i64;

    /// Returns consecutive revisions starting at `from`, up to `max_revisions` and about
    /// `max_bytes`. It returns at least one if there is any. It may leave out the puts of keys that
    /// are not watched, but they count towards the limits, and their revisions are returned.
    /// Events may lack their previous revisions unless `with_prev` is set.
    fn events(
        &self,
        from: i64,
        max_revisions: usize,
        max_bytes: usize,
        is_watched: &dyn Fn(&[u8]) -> bool,
        with_prev: bool,
    ) -> Result<Vec<Changes>, HistoryError>;

    /// Returns about `max_bytes` of one transaction's events, starting at the sub revision of
    /// `from`. It returns at least one if there is any.
    fn events_of(&self, from: Revision, max_bytes: usize) -> Result<Vec<Event>, HistoryError>;

    /// Returns the first revision from `from` on that changed a key of the range, or else the one
    /// after the newest. Returns `None` if `from` is compacted, or if finding out would cost more
    /// than examining `keys_max` keys.
    fn next_change(&self, range: &KeyRange, from: i64, keys_max: usize) -> Option<i64>;

    /// Returns the key-values that were put at the first of these revisions: at least one, and no
    /// more once they have `max_bytes`. One that has been compacted is `None`. It fails only if the
    /// first cannot be read.
    fn values(
        &self,
        at: &[Revision],
        max_bytes: usize,
    ) -> Result<Vec<Option<RawKeyValue>>, HistoryError>;

    /// Returns the first revision that would have to be read from the disk. This is only a hint.
    fn first_uncached(&self, revisions: &mut dyn Iterator<Item = Revision>) -> Option<Revision>;
}

#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("history before revision {compact_revision} has been compacted")]
    Compacted {
        /// The oldest revision that can be replayed.
        compact_revision: i64,
    },
    /// The member has installed a snapshot from a leader whose data has diverged.
    #[error("a snapshot has lowered the revision below that of a watcher")]
    Diverged,
    /// The backend could not be read. Watchers keep their positions.
    #[error("failed to read the event history")]
    Failed(#[source] Box<dyn std::error::Error + Send + Sync>),
}
