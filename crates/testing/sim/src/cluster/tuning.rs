//! The tuning constants of the members of a run. They are either the shipped ones, or drawn so that
//! a short run reaches limits that the shipped ones reach only after hours.

use member_core::{commits, snapshots, wal_writer::Keep};
use mvcc::{CheckpointRules, RecentLimits};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use watch::hub::Budget;

/// The constants that all members of a run share.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// Whether these are the shipped constants.
    pub is_shipped: bool,
    /// Whether the backend is LMDB. Otherwise it is in memory.
    pub lmdb: bool,
    pub(super) compress: bool,
    /// Whether the members maintain a database for etcd.
    pub(super) is_reversible: bool,
    pub(super) raft: raft_node::Config,
    pub(super) snapshot_count: u64,
    pub(super) log: snapshots::Limits,
    pub(super) one_thread_entries_max: usize,
    pub(super) wal: wal::Options,
    pub(super) keep: Keep,
    pub(super) commits: commits::Rule,
    pub(super) recent: RecentLimits,
    pub(super) watch: Budget,
    compaction_batch: usize,
    defragment_bytes: usize,
}

/// The work that the storage of a member does at one flush.
#[derive(Clone, Copy)]
pub(super) struct Steps {
    pub(super) compaction_batch: usize,
    pub(super) checkpoint_steps: usize,
    pub(super) defragment_bytes: usize,
}

fn one_of<T: Copy>(rng: &mut StdRng, values: &[T]) -> T {
    *values.choose(rng).expect("there are values to choose from")
}

impl Tuning {
    /// The defaults of the server, on LMDB. Only WAL segments are smaller, because the simulated
    /// disk holds all of their bytes in memory.
    pub fn shipped() -> Tuning {
        Tuning {
            is_shipped: true,
            lmdb: true,
            compress: true,
            is_reversible: false,
            raft: raft_node::Config::new(api::ids::MemberId(0), 0),
            snapshot_count: thresholds::SNAPSHOT_COUNT as u64,
            log: snapshots::Limits {
                memory_count: thresholds::LOG_TRIM_ENTRIES as u64,
                catchup: thresholds::SNAPSHOT_CATCHUP_ENTRIES as u64,
                install_ms: snapshots::INSTALL_MS,
            },
            one_thread_entries_max: thresholds::ONE_THREAD_ENTRIES_MAX,
            wal: wal::Options { segment_bytes: 256 << 10, ..wal::Options::default() },
            keep: Keep { segments: 5, snapshots: 5 },
            commits: commits::Rule::default(),
            recent: RecentLimits::default(),
            watch: Budget::ETCD,
            compaction_batch: thresholds::COMPACTION_BATCH,
            defragment_bytes: thresholds::DEFRAGMENT_STEP_BYTES,
        }
    }

    /// Draws each constant independently, from small values and the shipped one.
    pub fn draw(rng: &mut StdRng) -> Tuning {
        let shipped = Tuning::shipped();
        if rng.random_bool(0.1) {
            return shipped;
        }
        let snapshot_count = one_of(rng, &[8, 8, 8, 15, 15, 15, 60, 200]);
        let memory_count = one_of(
            rng,
            &[5, snapshot_count, snapshot_count, snapshot_count, shipped.log.memory_count],
        );
        let max_revisions = one_of(rng, &[2, 2, 5, 50, shipped.watch.max_revisions]);
        let raft = shipped.raft;
        Tuning {
            is_shipped: false,
            lmdb: rng.random_bool(0.1),
            compress: rng.random_bool(0.8),
            is_reversible: max_revisions == 50,
            raft: raft_node::Config {
                pre_vote: rng.random_bool(0.8),
                max_size_per_msg: one_of(rng, &[256, 16 << 10, raft.max_size_per_msg]),
                max_inflight: one_of(rng, &[8, raft.max_inflight]),
                max_log_bytes: one_of(rng, &[4 << 10, raft.max_log_bytes, raft.max_log_bytes]),
                max_ahead_bytes: one_of(rng, &[500, raft.max_ahead_bytes, raft.max_ahead_bytes]),
                catch_up_rate: one_of(rng, &[0, 1 << 20, raft.catch_up_rate]),
                waiting_timeout_ms: one_of(rng, &[1_000, raft.waiting_timeout_ms]),
                ..raft
            },
            snapshot_count,
            log: snapshots::Limits {
                memory_count,
                catchup: rng.random_range(0..=memory_count * 2 / 3),
                install_ms: one_of(rng, &[0, 500, 5_000]),
            },
            one_thread_entries_max: one_of(rng, &[2, 3, 3, 10, shipped.one_thread_entries_max]),
            wal: wal::Options {
                segment_bytes: one_of(rng, &[1 << 10, 1 << 10, 4 << 10, 32 << 10]),
                sync: true,
                zero_fill: rng.random_bool(0.3),
            },
            keep: Keep {
                segments: one_of(rng, &[1, 1, 1, 2, 5]),
                snapshots: one_of(rng, &[1, 1, 5]),
            },
            // This follows from another draw, so that it does not change the other constants of a
            // seed.
            commits: match max_revisions {
                2 => commits::Rule { lazy_interval: shipped.commits.interval, ..shipped.commits },
                5 => commits::Rule { prompt_ops: 5, full_ops: 20, ..shipped.commits },
                _ => shipped.commits,
            },
            recent: RecentLimits {
                bytes: one_of(rng, &[2 << 10, shipped.recent.bytes]),
                revisions: one_of(
                    rng,
                    &[0, 10, shipped.recent.revisions, shipped.recent.revisions],
                ),
            },
            watch: Budget {
                max_watchers: one_of(rng, &[1, 2, shipped.watch.max_watchers]),
                max_revisions,
                max_bytes: one_of(rng, &[40 * max_revisions, shipped.watch.max_bytes]),
            },
            compaction_batch: one_of(rng, &[5, 30, 30, shipped.compaction_batch]),
            defragment_bytes: one_of(rng, &[4 << 10, 32 << 10, shipped.defragment_bytes]),
        }
    }

    /// Draws the work of one flush.
    pub(super) fn steps(&self, rng: &mut StdRng) -> Steps {
        let mut up_to = |max| if self.is_shipped { max } else { rng.random_range(1..=max) };
        Steps {
            compaction_batch: up_to(self.compaction_batch),
            defragment_bytes: up_to(self.defragment_bytes),
            checkpoint_steps: rng.random_range(0..4),
        }
    }

    /// Draws the rules for index checkpoints in one life of a member. Tiny chunks give the next
    /// life an index of many chunks. Even the shipped rules start early, because no run has a
    /// million versions.
    pub(super) fn checkpoint_rules(&self, rng: &mut StdRng) -> CheckpointRules {
        let versions_min = rng.random_range(8..65);
        let shipped = CheckpointRules::default().starting_at(versions_min);
        match rng.random_range(0..4) {
            _ if self.is_shipped => shipped,
            0 | 1 => CheckpointRules::small(versions_min, rng.random_range(2..9)),
            _ => shipped.in_steps_of(one_of(rng, &[1, 1, 1, 4 << 10])),
        }
    }
}

impl Steps {
    /// The steps with which a member finishes its work at the end of a run.
    pub(super) const LARGE: Steps =
        Steps { compaction_batch: 1000, checkpoint_steps: 0, defragment_bytes: 1 << 20 };
}
