//! Room in the store: whether a write fits, and how much of it a long view may keep. [`keeper`] does what
//! follows from that, [`defrag`] gives free pages back, and [`stalls`] watches for disks that hang.
//!
//! The quota limits the logical size, and the pages in use take at most [`backend::Size::EXPANSION_MAX`]
//! times as much. A read transaction that keeps more than the quota of freed pages from being reused is
//! aborted. A snapshot from the leader is stored next to the old data until it replaces it. Free disk
//! space is checked against the real pages, independently of the quota.

pub mod defrag;
pub mod keeper;
mod pulse;
pub mod stalls;
mod volume;

use std::{
    path::Path,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Instant,
};

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::failure::Failure;
use pulse::Pulse;
use volume::Volumes;

/// Bytes that the next commit may need beyond the pending writes: it writes pages anew, and the old
/// ones are free only one commit later.
const COMMIT_BYTES: u64 = 8 << 20;

/// Bytes of writes after which the disks are measured again, also before a commit has ended: another
/// program may have filled them. Only one write waits for that; if those beside it do not fit, their
/// commit waits for room.
const MEASURE_EVERY_BYTES: u64 = COMMIT_BYTES / 2;

/// Freed pages that a view may keep without a quota, or as many bytes as the store has.
const PINNED_BYTES_WITHOUT_QUOTA: u64 = 2 << 30;
/// A disk that has less than this left is needed for commits: views that keep something are given up.
const DISK_SHORT_BYTES: u64 = 64 << 20;
/// So little is nothing.
const PINNED_BYTES_MIN: u64 = 8 << 20;

/// A request for a defragmentation: the revision that was compacted to by then, and its answer.
type Request = (i64, oneshot::Sender<Result<(), Failure>>);

/// State shared by the writes that check for free space.
pub struct Room {
    /// One counts, the others take what it found.
    counting: tokio::sync::Mutex<()>,
    /// Whether a commit waits for room on the disk.
    disk_full: AtomicBool,
    warned: Mutex<Option<Instant>>,
    volumes: Mutex<Volumes>,
    /// Free bytes on the disk of the store, the reserve included.
    store_free: AtomicU64,
    /// Bytes by which puts may let the log grow.
    log_room: AtomicU64,
    /// The sum of the costs of all writes that have asked for room.
    asked: AtomicU64,
    log_pulse: Pulse,
    store_pulse: Pulse,
    requests: Mutex<Vec<Request>>,
    requested: Notify,
}

impl Room {
    /// The room of a member that has store and log in these folders.
    pub(crate) fn new(store: &Path, log: &Path) -> Room {
        Room {
            counting: tokio::sync::Mutex::default(),
            disk_full: AtomicBool::new(false),
            warned: Mutex::default(),
            volumes: Mutex::new(Volumes::new(store, log)),
            store_free: AtomicU64::new(u64::MAX),
            log_room: AtomicU64::new(u64::MAX),
            asked: AtomicU64::new(0),
            log_pulse: Pulse::default(),
            store_pulse: Pulse::default(),
            requests: Mutex::default(),
            requested: Notify::new(),
        }
    }

    /// Bytes by which puts may let the log grow.
    pub(crate) fn log_room(&self) -> u64 {
        self.log_room.load(Ordering::Relaxed)
    }

    /// The writes to the log.
    pub(crate) fn log_pulse(&self) -> &Pulse {
        &self.log_pulse
    }

    /// The commits of the store.
    pub(crate) fn store_pulse(&self) -> &Pulse {
        &self.store_pulse
    }

    /// Counts a write, and tells whether it is the one that has to measure the disks.
    fn count_write(&self, cost: u64) -> bool {
        let before = self.asked.fetch_add(cost, Ordering::Relaxed);
        cost >= MEASURE_EVERY_BYTES - before % MEASURE_EVERY_BYTES
    }

    fn is_disk_full(&self) -> bool {
        self.disk_full.load(Ordering::Relaxed)
    }
}

/// Why a write does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Short {
    Quota,
    Disk,
}

/// The sizes that count.
#[derive(Clone, Copy)]
struct Space {
    quota: apply::Quota,
    allocated: u64,
    in_use: u64,
    /// Against the quota.
    counted: u64,
    /// By which the file can grow.
    room: u64,
    /// By which the log can.
    log_room: u64,
    /// Changes that wait for the log, or for the next commit.
    waiting: u64,
}

impl Space {
    /// Names the space, quota or disk, that is too small for a write of this cost.
    fn lacks(&self, cost: u64) -> Option<Short> {
        if !self.quota.has_room(cost, self.counted) {
            return Some(Short::Quota);
        }
        self.lacks_disk(cost).then_some(Short::Disk)
    }

    fn lacks_disk(&self, cost: u64) -> bool {
        let needed = cost + 2 * self.waiting + COMMIT_BYTES;
        // Free pages of the file are as good as those of the disk, but not for the log.
        self.in_use + needed > self.allocated.saturating_add(self.room) || needed > self.log_room
    }

    /// Whether a view that keeps so much from being used again must go.
    fn pins_too_much(&self, pinned: u64) -> bool {
        let most = self.quota.bytes().unwrap_or(PINNED_BYTES_WITHOUT_QUOTA.max(self.in_use));
        pinned > most || pinned > PINNED_BYTES_MIN && self.room < DISK_SHORT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn space(quota: i64, [allocated, in_use, room, waiting]: [u64; 4]) -> Space {
        let [allocated, in_use, room, waiting] =
            [allocated, in_use, room, waiting].map(|size| size * MIB);
        Space {
            quota: apply::Quota::new(quota),
            allocated,
            in_use,
            counted: in_use,
            room,
            log_room: u64::MAX,
            waiting,
        }
    }

    #[test]
    fn writes_need_room_within_the_quota_and_on_the_disk() {
        let quota = 100 * MIB as i64;
        assert_eq!(space(quota, [10, 10, 1000, 0]).lacks(MIB), None);
        assert_eq!(space(quota, [200, 99, 1000, 0]).lacks(MIB), Some(Short::Quota));
        assert_eq!(space(quota, [50, 50, 5, 0]).lacks(MIB), Some(Short::Disk));
        // The file has free pages.
        assert_eq!(space(quota, [80, 50, 0, 0]).lacks(MIB), None);
        assert_eq!(space(quota, [80, 50, 0, 15]).lacks(MIB), Some(Short::Disk));
        let log_is_full = Space { log_room: 8 * MIB, ..space(quota, [80, 50, 1000, 0]) };
        assert_eq!(log_is_full.lacks(MIB), Some(Short::Disk));
        assert_eq!(space(-1, [80, 50, u64::MAX / MIB, 0]).lacks(u64::MAX / 2), None);
    }

    #[test]
    fn a_view_may_keep_as_much_as_the_quota() {
        let roomy = space(100 * MIB as i64, [150, 50, 1000, 0]);
        assert!(!roomy.pins_too_much(100 * MIB) && roomy.pins_too_much(100 * MIB + 1));
        let without = space(-1, [9000, 5000, 9000, 0]);
        assert!(!without.pins_too_much(5000 * MIB) && without.pins_too_much(5001 * MIB));
        let short = space(100 * MIB as i64, [150, 50, 63, 0]);
        assert!(!short.pins_too_much(8 * MIB) && short.pins_too_much(9 * MIB));
    }
}
