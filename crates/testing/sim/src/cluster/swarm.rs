//! The parameters of a run. Each seed draws its own mix of members, clients, delays and faults, so
//! that rare combinations occur (swarm testing).

use rand::{RngExt, rngs::StdRng};

use super::tuning::Tuning;
use crate::shape::Shape;

/// The parameters of one run. An optional `_ms` field of a fault is the mean time between such
/// faults, and `None` disables them.
#[derive(Clone, Debug)]
pub struct Swarm {
    /// The number of founding members.
    pub members: u64,
    pub clients: usize,
    /// How long faults are injected, in simulated milliseconds.
    pub duration_ms: u64,
    /// The range of message delays.
    pub delay_us: (u64, u64),
    /// Lost messages per 1,000.
    pub loss: u32,
    /// Duplicated messages per 1,000. Forwarded proposals are never duplicated, because they travel
    /// on a stream.
    pub duplication: u32,
    /// The range of sync durations.
    pub sync_us: (u64, u64),
    /// Syncs per 1,000 that take a hundred times as long.
    pub slow_syncs: u32,
    /// One member loses power or is killed.
    pub crash_ms: Option<u64>,
    /// Every member loses power at once.
    pub blackout_ms: Option<u64>,
    /// Some links are cut, possibly in one direction, and later restored.
    pub partition_ms: Option<u64>,
    pub pause_ms: Option<u64>,
    /// A sync or a write of the WAL fails.
    pub disk_failure_ms: Option<u64>,
    /// A WAL write or a backend commit finds the disk full.
    pub full_disk_ms: Option<u64>,
    /// A bit flips in a WAL or a backend, or a disk is wiped. The member is then replaced.
    pub corruption_ms: Option<u64>,
    pub clock_jump_ms: Option<u64>,
    /// Clocks run up to 5 % fast or slow.
    pub drift: bool,
    pub transfer_ms: Option<u64>,
    /// A member is added as learner, promoted or removed.
    pub membership_ms: Option<u64>,
    pub defragmentation_ms: Option<u64>,
    /// A member, usually the leader, is stopped gracefully.
    pub stop_ms: Option<u64>,
    /// A member, and the factor by which all its syncs are slower.
    pub slow_disk: Option<(u64, u64)>,
    /// Whether the members start with the WALs of commit 30cf536.
    pub older: bool,
    /// The number of clients that increment a counter under a lock.
    pub lockers: usize,
    /// Whether users, roles and permissions change.
    pub auth: bool,
    /// Votes per 1,000 that are followed by a power loss.
    pub vote_crashes: u32,
    /// How often in 1,000 an idle state machine stalls before it starts new work.
    pub apply_stalls: u32,
    /// The interval at which the operator compacts, in milliseconds.
    pub compaction_ms: Option<u64>,
    pub quota_bytes: Option<u64>,
    pub shape: Shape,
    pub tuning: Tuning,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultKind {
    Crash,
    Blackout,
    Partition,
    Pause,
    DiskFailure,
    FullDisk,
    Corruption,
    ClockJump,
    Transfer,
    Membership,
    Defragmentation,
    Stop,
}

impl FaultKind {
    /// Every kind, in the order in which they are drawn.
    pub(super) const ALL: [FaultKind; 12] = [
        FaultKind::Crash,
        FaultKind::Blackout,
        FaultKind::Partition,
        FaultKind::Pause,
        FaultKind::DiskFailure,
        FaultKind::FullDisk,
        FaultKind::Corruption,
        FaultKind::ClockJump,
        FaultKind::Transfer,
        FaultKind::Membership,
        FaultKind::Defragmentation,
        FaultKind::Stop,
    ];
}

impl Swarm {
    pub fn draw(rng: &mut StdRng) -> Swarm {
        let maybe = |rng: &mut StdRng, chance: f64, least: u64, most: u64| {
            rng.random_bool(chance).then(|| rng.random_range(least..most))
        };
        let slowest = [300, 2_000, 20_000, 150_000][rng.random_range(0..4)];
        let slowest_sync = [200, 2_000, 20_000][rng.random_range(0..3)];
        let members = [1, 1, 2, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5][rng.random_range(0..15)];
        let auth = rng.random_bool(0.3);
        let shape = Shape::draw(rng, auth);
        let bytes = shape.bytes() as u64;
        Swarm {
            members,
            clients: rng.random_range(1..8),
            duration_ms: rng.random_range(10_000..40_000),
            delay_us: (100, slowest),
            loss: if rng.random_bool(0.5) { rng.random_range(0..100) } else { 0 },
            duplication: if rng.random_bool(0.5) { rng.random_range(0..100) } else { 0 },
            sync_us: (50, slowest_sync),
            slow_syncs: if rng.random_bool(0.3) { rng.random_range(0..50) } else { 0 },
            crash_ms: maybe(rng, 0.7, 500, 8_000),
            blackout_ms: maybe(rng, 0.2, 5_000, 20_000),
            partition_ms: maybe(rng, 0.6, 1_000, 10_000),
            pause_ms: maybe(rng, 0.4, 1_000, 10_000),
            disk_failure_ms: maybe(rng, 0.4, 2_000, 15_000),
            full_disk_ms: maybe(rng, 0.3, 2_000, 15_000),
            corruption_ms: maybe(rng, 0.25, 4_000, 15_000),
            clock_jump_ms: maybe(rng, 0.2, 2_000, 15_000),
            drift: rng.random_bool(0.3),
            transfer_ms: maybe(rng, 0.4, 500, 8_000),
            membership_ms: maybe(rng, 0.12, 300, 1_500).or_else(|| maybe(rng, 0.3, 2_000, 8_000)),
            defragmentation_ms: maybe(rng, 0.3, 1_000, 10_000),
            stop_ms: maybe(rng, 0.3, 1_000, 8_000),
            slow_disk: rng
                .random_bool(0.2)
                .then(|| (rng.random_range(1..=members), [10, 50, 200][rng.random_range(0..3)])),
            // The old WALs contain users.
            older: members == 3 && auth && rng.random_bool(0.3),
            lockers: if rng.random_bool(0.4) { rng.random_range(2..5) } else { 0 },
            auth,
            vote_crashes: if rng.random_bool(0.2) { rng.random_range(0..500) } else { 0 },
            apply_stalls: if rng.random_bool(0.3) { rng.random_range(0..500) } else { 0 },
            compaction_ms: maybe(rng, 0.2, 200, 3_000),
            // An empty backend counts as two pages.
            quota_bytes: maybe(rng, 0.15, bytes / 4, bytes * 3 / 2)
                .map(|bytes| bytes + 2 * thresholds::PAGE_BYTES as u64),
            shape,
            tuning: Tuning::draw(rng),
        }
    }

    /// The mean time between faults of a kind.
    pub(super) fn mean_ms(&self, kind: FaultKind) -> Option<u64> {
        match kind {
            FaultKind::Crash => self.crash_ms,
            FaultKind::Blackout => self.blackout_ms,
            FaultKind::Partition => self.partition_ms,
            FaultKind::Pause => self.pause_ms,
            FaultKind::DiskFailure => self.disk_failure_ms,
            FaultKind::FullDisk => self.full_disk_ms,
            FaultKind::Corruption => self.corruption_ms,
            FaultKind::ClockJump => self.clock_jump_ms,
            FaultKind::Transfer => self.transfer_ms,
            FaultKind::Membership => self.membership_ms,
            FaultKind::Defragmentation => self.defragmentation_ms,
            FaultKind::Stop => self.stop_ms,
        }
    }
}
