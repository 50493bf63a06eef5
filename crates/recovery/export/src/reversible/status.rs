//! Decides whether etcd can start on the data directory, and when its database must be renewed.

use std::sync::Arc;

use api::{ids::RaftIndex, oxetcdpb::Reversibility};
use membership::Version;

use super::activity::{Totals, WalActivity};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 3_600_000;
/// Renewals that only the passing of time causes write about this much per hour at most. It is the
/// default quota.
const HOURLY_BYTES: u64 = 2 << 30;
/// The number of etcd's synced commits that a renewal must save, and the bytes that it may write
/// for each of them.
const COMMITS_MIN: u64 = 2_000;
const BYTES_PER_COMMIT: u64 = 16 << 10;
/// etcd commits the writes of each such interval, and rewrites at least these bytes for that: a
/// meta page, the root, and the leaves of the keys and of the consistent index.
const ETCD_BATCH_MS: u64 = 100;
const ETCD_BATCH_BYTES: u64 = 16 << 10;
/// A backend up to this size is renewed after a minute even for a single write. That is what etcd
/// writes in a minute for one request a second.
const TINY_BYTES: u64 = 1 << 20;
/// On a disk that is low on space, the WAL may grow to this size, which is that of one small
/// segment.
const LOW_DISK_WAL_BYTES: u64 = 8 << 20;
/// What etcd allocates ahead: a WAL segment, and a step of its database file.
const ETCD_RESERVE_BYTES: u64 = 80 << 20;

const DISPUTED: &str =
    "it would replay a membership change, a version change or a v2 request by its own rules";
const REVIVES_TOKENS: &str = "it would replay logins, and accept their expired tokens again";

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A small database is not renewed for the size of the WAL before an ordinary Raft snapshot
    /// would be due, which is after this many entries or after [`Limits::bytes_min`].
    pub entries_min: u64,
    pub bytes_min: u64,
    /// `--quota-backend-bytes`, which etcd also enforces while it replays the WAL.
    pub quota: Option<u64>,
    /// `--auth-token-ttl`, if tokens are simple ones.
    pub token_ttl_ms: Option<u64>,
    pub retry_ms: u64,
    /// Whether the file must stay in any case, because a program would delete the data without it.
    pub needs_file: bool,
}

impl Limits {
    /// Returns the size of the WAL at which a database of `size` bytes is renewed. Twice its size
    /// bounds the extra writes. Near the quota it is less, because etcd replays faster than it
    /// compacts, so its file can grow by the whole WAL and the overhead of its pages.
    pub(super) fn wal_bytes_max(&self, size: u64) -> u64 {
        let within_quota = self.quota.map_or(u64::MAX, |quota| quota.saturating_sub(size) / 2);
        within_quota.clamp(size / 4, size.saturating_mul(2))
    }
}

/// The state of the member at one time.
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    pub applied: RaftIndex,
    /// The release of etcd that the cluster version allows.
    pub release: Version,
    pub has_v2_data: bool,
    /// Whether the backend is known to have corrupt rows, or to differ from those of other members.
    pub is_corrupt: bool,
    /// The logical size of the backend.
    pub size: u64,
    pub free_bytes: u64,
    /// Whether the WAL must be kept small.
    pub is_disk_low: bool,
    /// Whether writes are rejected for lack of space.
    pub is_disk_full: bool,
    /// The first entry that the backup has yet to read from the WAL.
    pub log_held_from: Option<RaftIndex>,
    pub now_ms: u64,
    /// The wall clock, in which ages are measured because they span restarts.
    pub unix_ms: u64,
}

/// A database that belongs to the WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Database {
    /// The last entry in it.
    pub index: RaftIndex,
    pub bytes: u64,
    /// The oldest release that can read both the file and the WAL after it.
    pub release: Version,
}

/// What a mirror knew after a step. A copy still follows the member's [`WalActivity`], so its
/// report stays true during a long renewal.
#[derive(Clone, Debug)]
pub struct Status {
    pub limits: Limits,
    pub activity: Arc<WalActivity>,
    /// The file, or the reason why there is none.
    pub database: Result<Database, String>,
    /// Why etcd could not read the WAL.
    pub wal_error: Option<String>,
    /// The error of the last renewal, if it has failed.
    pub(super) failure: Option<String>,
    pub(super) renewals: u64,
    /// The work that the file contains.
    pub(super) seen: Totals,
    /// The index and the byte counter from which etcd loads the WAL. After a restart, that can be
    /// before the file's last entry.
    pub(super) wal_start: (RaftIndex, u64),
    /// The wall times at which the file was written, last had every write, and last had every
    /// login.
    pub(super) written_ms: u64,
    pub(super) had_writes_ms: u64,
    pub(super) had_logins_ms: u64,
    pub(super) etcd_writes: EtcdWrites,
}

/// A lower bound of what etcd would have written to its database since the last renewal.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EtcdWrites {
    pub(super) bytes: u64,
    /// The last write that is counted, and the time of that count.
    counted: Option<(u64, u64)>,
}

impl EtcdWrites {
    fn follow(&mut self, last_write: u64, now_ms: u64) {
        if let Some((counted, counted_ms)) = self.counted.replace((last_write, now_ms)) {
            let batches = now_ms.saturating_sub(counted_ms) / ETCD_BATCH_MS;
            self.bytes += ETCD_BATCH_BYTES * batches.min(last_write.saturating_sub(counted));
        }
    }
}

impl Status {
    /// Describes what a swap would do if the member were killed now.
    pub fn report(&self, facts: Facts) -> Reversibility {
        let common = Reversibility {
            release: self.release(facts).short(),
            renewals: self.renewals,
            renewal_error: self.failure.clone().unwrap_or_default(),
            ..Reversibility::default()
        };
        let database = match &self.database {
            Ok(database) => database,
            Err(reason) => return Reversibility { obstacle: reason.clone(), ..common },
        };

        let shortage = self.shortage(database, facts);
        let is_renewable = shortage.is_none() && self.failure.is_none();
        let obstacle = shortage.or_else(|| self.replay_obstacle(facts)).unwrap_or_default();
        Reversibility {
            is_pending: is_renewable && !obstacle.is_empty(),
            obstacle,
            database_bytes: database.bytes,
            wal_bytes: self.wal_bytes(),
            commits: self.commits(),
            age_ms: self.age_ms(facts),
            ..common
        }
    }

    /// Describes the lack of disk space for etcd's replay, if there is one.
    fn shortage(&self, database: &Database, facts: Facts) -> Option<String> {
        let needed = self.space_needed(database, facts);
        if needed <= facts.free_bytes {
            return None;
        }

        let needed = needed.div_ceil(1 << 20);
        let free = facts.free_bytes >> 20;
        Some(format!(
            "replaying the WAL may need {needed} MiB of disk space, but {free} MiB are free"
        ))
    }

    /// Returns why etcd cannot or must not replay the WAL after the file.
    fn replay_obstacle(&self, facts: Facts) -> Option<String> {
        if self.wal_error.is_some() {
            self.wal_error.clone()
        } else if self.activity.is_disputed(self.release(facts)) {
            Some(DISPUTED.to_owned())
        } else if self.has_old_logins(facts, |ttl_ms| ttl_ms) {
            Some(REVIVES_TOKENS.to_owned())
        } else {
            None
        }
    }

    /// Advances the times up to which the file is known to be complete.
    pub(super) fn follow(&mut self, facts: Facts) {
        if let Ok(database) = &mut self.database {
            database.release = database.release.max(facts.release);
        }
        self.etcd_writes.follow(self.activity.write.get(), facts.now_ms);

        // A clock that was set back must not postpone renewals by as much.
        let time = |lacks: bool, ms: u64| if lacks { ms.min(facts.unix_ms) } else { facts.unix_ms };
        self.written_ms = self.written_ms.min(facts.unix_ms);
        self.had_writes_ms = time(self.lacks_writes(), self.had_writes_ms);
        self.had_logins_ms = time(self.lacks(self.activity.login.get()), self.had_logins_ms);
    }

    /// Returns whether the file must be renewed now.
    pub(super) fn is_due(&self, facts: Facts) -> bool {
        let Ok(database) = &self.database else { return true };
        self.lacks_cluster_change()
            || self.is_slow_to_replay(facts)
            || self.lacks_space(database, facts)
            || self.is_old(database, facts) && self.is_affordable(facts)
    }

    /// Returns whether the members or the version have changed, or the leader has sent a snapshot.
    fn lacks_cluster_change(&self) -> bool {
        self.activity.totals().changes != self.seen.changes
            || self.lacks(self.activity.cluster.get())
    }

    /// Returns whether etcd would load so much, or sync so often, that a renewal pays off.
    fn is_slow_to_replay(&self, facts: Facts) -> bool {
        let limits = self.limits;
        let bytes = self.wal_bytes();
        let entries = facts.applied.0.saturating_sub(self.wal_start.0.0);
        let is_snapshot_due = entries > limits.entries_min || bytes > limits.bytes_min;
        let is_wal_large = is_snapshot_due && bytes >= limits.wal_bytes_max(facts.size);

        let commits_max = COMMITS_MIN.max(facts.size / BYTES_PER_COMMIT);
        is_wal_large || self.commits() >= commits_max
    }

    /// Returns whether a renewal would free space that the member or etcd's replay needs.
    fn lacks_space(&self, database: &Database, facts: Facts) -> bool {
        let is_short = facts.is_disk_low || self.space_needed(database, facts) > facts.free_bytes;
        is_short && self.wal_bytes() >= LOW_DISK_WAL_BYTES
    }

    /// Returns whether the file lacks something that can wait until a renewal is affordable: an old
    /// write, a login that is about to expire, or a disputed entry. A write is old after nearly a
    /// minute if the renewal costs no more than etcd's commits, and otherwise after nearly an hour.
    fn is_old(&self, database: &Database, facts: Facts) -> bool {
        let is_cheap = facts.size <= self.etcd_writes.bytes.max(TINY_BYTES);
        self.age_ms(facts) >= early(if is_cheap { MINUTE_MS } else { HOUR_MS })
            || self.has_old_logins(facts, early)
            || self.lacks(self.activity.last_disputed(database.release))
    }

    /// Returns whether another renewal stays within [`HOURLY_BYTES`].
    fn is_affordable(&self, facts: Facts) -> bool {
        let pause_ms = early(facts.size.saturating_mul(HOUR_MS) / HOURLY_BYTES);
        facts.unix_ms.saturating_sub(self.written_ms) >= pause_ms
    }

    /// Returns whether the WAL that is kept for etcd is about to fill its disk.
    pub(super) fn wal_needs_space(&self, facts: Facts) -> bool {
        facts.is_disk_low && self.wal_bytes() >= LOW_DISK_WAL_BYTES
    }

    /// Returns whether etcd would replay nothing that has an effect.
    pub(super) fn is_current(&self, facts: Facts) -> bool {
        !self.lacks_writes()
            && !self.lacks(self.activity.login.get())
            && !self.activity.is_disputed(self.release(facts))
    }

    fn release(&self, facts: Facts) -> Version {
        self.database.as_ref().map_or(facts.release, |it| it.release.max(facts.release))
    }

    fn lacks(&self, index: u64) -> bool {
        self.database.as_ref().is_ok_and(|database| database.index.0 < index)
    }

    /// A record that is ahead of the file is that of a snapshot from the leader.
    fn lacks_writes(&self) -> bool {
        self.lacks(self.activity.write.get().max(self.activity.recorded.get()))
    }

    fn age_ms(&self, facts: Facts) -> u64 {
        match self.lacks_writes() {
            true => facts.unix_ms.saturating_sub(self.had_writes_ms).max(1),
            false => 0,
        }
    }

    /// Returns whether the file lacks a login that is older than `limit` of the tokens' TTL.
    fn has_old_logins(&self, facts: Facts, limit: impl Fn(u64) -> u64) -> bool {
        let age_ms = facts.unix_ms.saturating_sub(self.had_logins_ms);
        self.lacks(self.activity.login.get())
            && self.limits.token_ttl_ms.is_some_and(|ttl_ms| age_ms >= limit(ttl_ms))
    }

    /// Counts the synced commits of etcd's replay.
    fn commits(&self) -> u64 {
        self.activity.totals().commits - self.seen.commits
    }

    /// Estimates the memory of the entries that etcd would load.
    fn wal_bytes(&self) -> u64 {
        self.activity.totals().bytes - self.wal_start.1
    }

    /// Estimates the disk space that etcd needs. It replays faster than it compacts, and its pages
    /// can be half empty. The backend's growth counts too, because a small entry can add many rows.
    fn space_needed(&self, database: &Database, facts: Facts) -> u64 {
        let replayed = self.activity.totals().bytes - self.seen.bytes;
        2 * replayed.max(facts.size.saturating_sub(database.bytes)) + ETCD_RESERVE_BYTES
    }
}

/// Shortens a period by a sixth, which is left for the renewal itself.
fn early(period_ms: u64) -> u64 {
    period_ms - period_ms / 6
}
