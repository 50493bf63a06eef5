//! Reads the WAL for the shippers, and checks that it has every entry that the backup needs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ::backup::{
    catalog::Catalog,
    shipper::{LogState, Response},
};
use api::{ids::RaftIndex, raftpb::Entry};
use wal::{Followed, Follower};

use super::{Backup, Live, World, wal_dir};
use crate::{
    allowance::Allowance,
    cluster::{bucket::entries_of, world::damage::Damage},
    tally::{excuse, ran},
    verdict::{Check, RunError, fail},
};

/// What the members' WALs have returned, and what they may lack.
#[derive(Default)]
pub(super) struct Reads {
    /// The last entry that any shipper has read.
    pub(super) last_entry: Entry,
    /// The entries that were read for an upload by another leader than their own.
    pub(super) inherited: BTreeSet<u64>,
    /// The members whose WAL was above its limit at their last tick.
    pub(super) over_limit: BTreeSet<u64>,
    /// The last entry that each member's WAL had while it was above its limit.
    purgeable: BTreeMap<u64, RaftIndex>,
    /// The last entry that a leader could have purged at the limit, or had received as a snapshot.
    pub(super) lacked_by_leader: RaftIndex,
}

impl Reads {
    pub(super) fn note_tick(
        &mut self,
        member: u64,
        state: &LogState,
        is_over_limit: bool,
        snapshot: u64,
    ) {
        let purgeable = self.purgeable.entry(member).or_default();
        // The WAL can be purged until the tick at which it is below the limit again.
        if self.over_limit.remove(&member) || is_over_limit {
            *purgeable = state.last.max(*purgeable);
        }
        self.over_limit.extend(is_over_limit.then_some(member));
        if state.leads {
            self.lacked_by_leader = self.lacked_by_leader.max(*purgeable).max(RaftIndex(snapshot));
        }
    }
}

impl Live {
    pub(super) fn read_committed(
        &self,
        (from, to): (RaftIndex, RaftIndex),
        bytes_max: usize,
    ) -> Result<Followed, wal::Error> {
        let applied = self.workers.apply.at().min(self.workers.env.durable);
        let fs = Arc::new(self.workers.env.disk.fs.clone());
        Follower::new(fs, &wal_dir(), from).read(applied, to, bytes_max)
    }
}

impl World {
    pub(super) fn read_log(
        &mut self,
        member: u64,
        (from, to): (RaftIndex, RaftIndex),
        bytes_max: usize,
    ) -> Result<Response, RunError> {
        let slot = &self.slots[&member];
        let (Some(live), Some(backup)) = (&slot.live, &mut self.backup) else {
            return Ok(Response::Gone);
        };
        let is_comparison = bytes_max == 1;

        ran(Check::WalRetained);
        match live.read_committed((from, to), bytes_max) {
            Ok(Followed::Entries(entries)) => {
                let reads = &mut backup.reads;
                let term = live.consensus.node().status().term;
                let inherited = entries.iter().filter(|it| !is_comparison && it.term != term.0);
                reads.inherited.extend(inherited.map(|it| it.index));
                if let Some(last) = entries.last().filter(|it| it.index > reads.last_entry.index) {
                    reads.last_entry = last.clone();
                }
                Ok(Response::Entries(entries))
            }
            Ok(Followed::Gone) => {
                excuse(if from.0 <= live.workers.env.disk.replaced {
                    Allowance::EntryInSnapshot
                } else if Some(&from) <= backup.reads.purgeable.get(&member) {
                    Allowance::EntryBeyondWalLimit
                } else if is_comparison && backup.is_no_end(from) {
                    Allowance::ComparedEntry
                } else if backup.has_damage(from, from.next())
                    || backup.has_expired(from, self.now_us)
                        && backup.has_damage(from, RaftIndex(u64::MAX))
                {
                    Allowance::EntryOfLostSegment
                } else if slot.damage == Some(Damage::Wal) {
                    Allowance::CorruptWalUnread
                } else {
                    let what = format!("the log of member {member} let go of entry {from}");
                    return fail(Check::WalRetained, format!("{what}, which no backup has"));
                });
                Ok(Response::Gone)
            }
            Err(error) if slot.damage == Some(Damage::Wal) => {
                excuse(Allowance::CorruptWalUnread);
                Ok(Response::Failed(error.to_string()))
            }
            Err(error) => fail(
                Check::Storage,
                format!("the log of member {member} cannot be followed: {error}"),
            ),
        }
    }
}

impl Backup {
    /// Whether an own object with one of these entries was lost or corrupted.
    pub(super) fn has_damage(&self, from: RaftIndex, to: RaftIndex) -> bool {
        let mut damaged = self.bucket.damaged().filter_map(entries_of);
        damaged
            .any(|(timeline, first, last)| !self.is_rival(&timeline) && first <= to && from <= last)
    }

    /// Whether a comparison with an entry cannot decide where the backup continues: another cluster
    /// has uploaded that index, or an own timeline continues after it.
    fn is_no_end(&self, index: RaftIndex) -> bool {
        let before = RaftIndex(index.0.saturating_sub(1));
        let catalog = Catalog::read(self.bucket.all());
        let mut own = catalog.timelines.iter().filter(|(timeline, _)| !self.is_rival(timeline));
        self.promises.rival_entries.contains(&index.0)
            || own.any(|(_, contents)| {
                contents.reach(before) > index
                    || contents.full_backups.keys().any(|it| it.index > index)
            })
    }
}
