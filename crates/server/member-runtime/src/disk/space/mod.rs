//! Disk space and the quota: whether a write fits, and how much space a long read transaction may
//! pin. [`keeper`] measures that, `quota.rs` rejects the writes that do not fit, [`defrag`] returns
//! free pages to the file system, and [`stalls`] detects stalled disks.
//!
//! The quota limits the logical size, and the pages in use take at most
//! [`backend::Size::EXPANSION_MAX`] times as much. A read transaction that keeps more than the
//! quota of freed pages from being reused is aborted. A snapshot from the leader is stored next to
//! the old data until it replaces it. Free disk space is checked against the real pages,
//! independently of the quota.
//!
//! The backend file shrinks only through a copy, which does not fit on a full disk. So a member
//! must be able to continue with the free pages inside that file, and for that the WAL must still
//! be able to write. On a disk that is low on space, the WAL therefore cycles through small
//! segments, and the backend stops growing early enough to leave it the space for them.

pub mod defrag;
mod demand;
mod estimate;
pub mod keeper;
mod pulse;
mod quota;
pub mod stalls;
mod volume;

use std::{
    path::Path,
    sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    time::Instant,
};

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use self::{estimate::Estimate, pulse::Pulse, volume::Volumes};
use crate::common::RpcError;

/// The space that the next commit may need beyond the pending writes. It copies the pages that it
/// changes, and the originals become free only one commit later. Large pages need more.
const COMMIT_BYTES: u64 = 8 << 20;

/// With less free space than two normal segments, the WAL switches to small ones.
const WAL_DISK_LOW_BYTES: u64 = 128 << 20;
/// The size of those segments.
pub(crate) const SMALL_SEGMENT_BYTES: u64 = 8 << 20;
/// The space that a growing backend leaves to a WAL on the same disk: the next segment, and as much
/// again for the writes in progress and for the tombstones of deleted keys.
const WAL_HEADROOM_BYTES: u64 = 3 * SMALL_SEGMENT_BYTES;

/// The disks are measured again after this many bytes of writes, even during a commit, because
/// another program may have filled them. Only one write waits for that. If concurrent ones do not
/// fit, their commit waits for space.
const MEASURE_EVERY_BYTES: u64 = COMMIT_BYTES / 2;

/// Without a quota, a read transaction may pin this much, or the size of the backend if that is
/// more.
const PINNED_BYTES_WITHOUT_QUOTA: u64 = 2 << 30;
/// With less free space than this, commits need the pinned pages, so read transactions are aborted.
const DISK_SHORT_BYTES: u64 = 64 << 20;
/// A read transaction may always pin this much.
const PINNED_BYTES_MIN: u64 = 8 << 20;

/// A defragmentation that a client has requested.
struct DefragRequest {
    /// The compact revision when it arrived.
    revision: i64,
    /// Until when slow readers may delay the compactions up to that revision.
    readers_until: Instant,
    result: oneshot::Sender<Result<(), RpcError>>,
}

/// State shared by the writes that check for free space.
pub struct Disks {
    /// Held while measuring, so that concurrent writes share one measurement.
    counting: tokio::sync::Mutex<()>,
    /// Whether a commit is waiting for free disk space.
    disk_full: AtomicBool,
    /// Whether puts were being rejected for lack of disk space at the last measurement.
    rejects_puts: AtomicBool,
    /// Whether the WAL wants a Raft snapshot, so that it can delete segments.
    snapshot_request: AtomicBool,
    /// How long the oldest write to the WAL or the backend has been pending.
    stalled_seconds: AtomicU64,
    /// [`WAL_HEADROOM_BYTES`], or 0 if the WAL has its own disk.
    wal_headroom: u64,
    warned: Mutex<Option<Instant>>,
    volumes: Mutex<Volumes>,
    /// The free bytes on the backend's disk, including the reserve.
    store_free: AtomicU64,
    /// The bytes by which puts may grow the WAL.
    wal_free: AtomicU64,
    /// The total cost of all writes that have been checked.
    checked_bytes: AtomicU64,
    /// The last measurement of the backend.
    size: Mutex<backend::Size>,
    /// Its page size, which every write needs.
    page_bytes: AtomicUsize,
    /// The estimated size of its copy while the disk is low on space.
    copy_estimate: Mutex<Option<Estimate>>,
    /// The number of threads that are in [`super::commit::hurrying`].
    pub(super) hurrying: AtomicUsize,
    pub(crate) log_pulse: Pulse,
    pub(crate) store_pulse: Pulse,
    requests: Mutex<Vec<DefragRequest>>,
    requested: Notify,
}

impl Disks {
    /// Creates the state for a member with its backend and WAL in these directories.
    pub(crate) fn new(store: &Path, log: &Path) -> Disks {
        let volumes = Volumes::new(store, log);
        Disks {
            rejects_puts: AtomicBool::new(false),
            snapshot_request: AtomicBool::new(false),
            stalled_seconds: AtomicU64::new(0),
            wal_headroom: if volumes.are_shared() { WAL_HEADROOM_BYTES } else { 0 },
            counting: tokio::sync::Mutex::default(),
            disk_full: AtomicBool::new(false),
            warned: Mutex::default(),
            volumes: Mutex::new(volumes),
            store_free: AtomicU64::new(u64::MAX),
            wal_free: AtomicU64::new(u64::MAX),
            checked_bytes: AtomicU64::new(0),
            size: Mutex::default(),
            page_bytes: AtomicUsize::new(0),
            copy_estimate: Mutex::new(None),
            hurrying: AtomicUsize::new(0),
            log_pulse: Pulse::default(),
            store_pulse: Pulse::default(),
            requests: Mutex::default(),
            requested: Notify::new(),
        }
    }

    pub(crate) fn page_bytes(&self) -> usize {
        self.page_bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of pages that commits can use, in the backend's file and on its disk.
    pub(crate) fn free_pages(&self) -> u64 {
        let size = *self.size.lock();
        let on_disk = size.free.saturating_sub(self.wal_headroom);
        let free = size.allocated.saturating_sub(size.in_use).saturating_add(on_disk);
        free / size.page_bytes.max(1) as u64
    }

    pub(crate) fn wal_free(&self) -> u64 {
        self.wal_free.load(Ordering::Relaxed)
    }

    /// Returns whether the WAL must be kept small.
    pub(crate) fn is_wal_disk_low(&self) -> bool {
        self.wal_free() <= WAL_DISK_LOW_BYTES
    }

    /// Asks the apply thread for a Raft snapshot.
    pub(crate) fn request_snapshot(&self) {
        self.snapshot_request.store(true, Ordering::Relaxed);
    }

    /// Returns whether a Raft snapshot was requested since the last call.
    pub(crate) fn take_snapshot_request(&self) -> bool {
        self.snapshot_request.load(Ordering::Relaxed)
            && self.snapshot_request.swap(false, Ordering::Relaxed)
    }

    /// Returns whether the disks have space and respond. This never blocks.
    pub(crate) fn is_usable(&self) -> bool {
        let is_full = self.rejects_puts.load(Ordering::Relaxed) || self.is_disk_full();
        !is_full && self.stalled_seconds.load(Ordering::Relaxed) == 0
    }

    /// Counts a write, and returns whether it must measure the disks.
    fn count_write(&self, cost: u64) -> bool {
        let before = self.checked_bytes.fetch_add(cost, Ordering::Relaxed);
        cost >= MEASURE_EVERY_BYTES - before % MEASURE_EVERY_BYTES
    }

    fn is_disk_full(&self) -> bool {
        self.disk_full.load(Ordering::Relaxed)
    }
}

/// Why a write does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shortage {
    Quota,
    Disk,
}

/// The sizes that decide whether a write fits.
#[derive(Clone, Copy)]
struct Space {
    quota: apply::Quota,
    allocated: u64,
    in_use: u64,
    page_bytes: usize,
    /// The size that counts against the quota.
    counted: u64,
    /// The bytes by which the backend file can grow.
    backend_free: u64,
    /// The bytes by which the WAL can grow.
    wal_free: u64,
    /// The part of `backend_free` that the backend must leave to the WAL.
    wal_headroom: u64,
    /// The size of the changes that wait for a WAL sync or for the next commit.
    waiting: u64,
}

impl Space {
    /// Returns the resource that is too small for a write of this cost, if any.
    fn lacks(&self, cost: u64) -> Option<Shortage> {
        if !self.quota.fits(cost, self.counted) {
            return Some(Shortage::Quota);
        }
        self.lacks_disk(cost).then_some(Shortage::Disk)
    }

    fn lacks_disk(&self, cost: u64) -> bool {
        let needed = cost + 2 * self.waiting;
        let copied = COMMIT_BYTES * (self.page_bytes / thresholds::PAGE_BYTES).max(1) as u64;
        // The backend can use the free pages of its file, but the WAL cannot.
        let capacity =
            self.allocated.saturating_add(self.backend_free.saturating_sub(self.wal_headroom));
        self.in_use + needed + copied > capacity || needed + COMMIT_BYTES > self.wal_free
    }

    /// Returns whether a read transaction that pins this many bytes must be aborted.
    fn pins_too_much(&self, pinned: u64) -> bool {
        let most = self.quota.bytes().unwrap_or(PINNED_BYTES_WITHOUT_QUOTA.max(self.in_use));
        pinned > most || pinned > PINNED_BYTES_MIN && self.backend_free < DISK_SHORT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn space(quota: i64, [allocated, in_use, backend_free, waiting]: [u64; 4]) -> Space {
        let [allocated, in_use, backend_free, waiting] =
            [allocated, in_use, backend_free, waiting].map(|size| size * MIB);
        Space {
            quota: apply::Quota::new(quota),
            allocated,
            in_use,
            page_bytes: thresholds::PAGE_BYTES,
            counted: in_use,
            backend_free,
            wal_free: u64::MAX,
            wal_headroom: 0,
            waiting,
        }
    }

    #[test]
    fn writes_must_fit_the_quota_and_the_disk() {
        let quota = 100 * MIB as i64;
        assert_eq!(space(quota, [10, 10, 1000, 0]).lacks(MIB), None);
        assert_eq!(space(quota, [200, 99, 1000, 0]).lacks(MIB), Some(Shortage::Quota));
        assert_eq!(space(quota, [50, 50, 5, 0]).lacks(MIB), Some(Shortage::Disk));
        // The file has free pages.
        assert_eq!(space(quota, [80, 50, 0, 0]).lacks(MIB), None);
        assert_eq!(space(quota, [80, 50, 0, 15]).lacks(MIB), Some(Shortage::Disk));
        let large_pages = Space { page_bytes: 16 << 10, ..space(quota, [80, 50, 0, 0]) };
        assert_eq!(large_pages.lacks(MIB), Some(Shortage::Disk));
        let log_is_full = Space { wal_free: 8 * MIB, ..space(quota, [80, 50, 1000, 0]) };
        assert_eq!(log_is_full.lacks(MIB), Some(Shortage::Disk));
        assert_eq!(space(-1, [80, 50, u64::MAX / MIB, 0]).lacks(u64::MAX / 2), None);
    }

    #[test]
    fn a_backend_that_has_stopped_growing_leaves_the_wal_a_segment_and_reuses_its_pages() {
        let on_one_disk = |in_use, free| Space {
            wal_free: free * MIB,
            wal_headroom: WAL_HEADROOM_BYTES,
            ..space(-1, [3000, in_use, free, 0])
        };
        let free = (0..100).find(|free| on_one_disk(3000, *free).lacks(MIB).is_none()).unwrap() - 1;
        assert_eq!(on_one_disk(2000, free - SMALL_SEGMENT_BYTES / MIB).lacks(MIB), None);
    }

    #[test]
    fn a_read_transaction_may_pin_as_much_as_the_quota() {
        let large_disk = space(100 * MIB as i64, [150, 50, 1000, 0]);
        assert!(!large_disk.pins_too_much(100 * MIB) && large_disk.pins_too_much(100 * MIB + 1));
        let without = space(-1, [9000, 5000, 9000, 0]);
        assert!(!without.pins_too_much(5000 * MIB) && without.pins_too_much(5001 * MIB));
        let short = space(100 * MIB as i64, [150, 50, 63, 0]);
        assert!(!short.pins_too_much(8 * MIB) && short.pins_too_much(9 * MIB));
    }
}
