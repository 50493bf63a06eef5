//! Reads the state of the cluster from etcd's files: the database, the snapshots and the WAL.

use std::path::Path;

use anyhow::{Context, Result};
use api::{
    ids::{ClusterId, RaftIndex, Term},
    raftpb::{Entry, Snapshot, SnapshotMetadata},
    walpb,
};
use backend::{Backend, engine, schema::meta};
use membership::{Membership, Version};
use wal::{Keep, LogOutline, Wal};

use crate::{
    life_cycle::bootstrap::{recover, reversible},
    settings::Settings,
};

/// From this cluster version on, etcd reads its members from the backend.
const MEMBERS_IN_BACKEND: Version = Version { major: 3, minor: 6, patch: 0 };

/// The rows of a bbolt file that describe the cluster.
pub(super) struct Stored {
    /// The consistent index and its term, which 3.4 does not record.
    pub(super) applied: Option<(RaftIndex, Term)>,
    pub(super) members: Membership,
    /// Whether etcd 3.6 or later, or an export, wrote the file.
    pub(super) is_recent: bool,
    /// Whether an export or a restore of oxetcd wrote the file, and etcd has not opened it since.
    is_unmodified: bool,
}

impl Stored {
    pub(super) fn read(db: &Path) -> Result<Stored> {
        let db = engine::open_db(db)?;
        let buckets = backend::image::cluster_buckets(&db)?;
        let view = buckets.read()?;
        meta::check_storage_version(&*view)?;
        let members = Membership::load(&*view, ClusterId::default(), 1)?;
        let is_recent = members.cluster_version() >= Some(MEMBERS_IN_BACKEND);
        Ok(Stored {
            applied: meta::read_consistent(&*view)?,
            members,
            is_recent,
            is_unmodified: db.is_unmodified(),
        })
    }

    /// Returns the release for which a takeover is reversible. That is every file that comes from etcd,
    /// and a restored one whose cluster was still at an older version. Undoing an export is not.
    pub(super) fn reversible_to(&self, settings: &Settings, snap_dir: &Path) -> Option<Version> {
        let (release, requested) =
            (repair::export::release_of(&self.members), reversible::requested(settings));
        let is_older = self.members.cluster_version().is_some() && release < repair::export::NEWEST;
        let is_restored = is_older && !snap_dir.join(repair::export::EXPORTED_NAME).exists();
        let is_marked = settings.dir().is_reversible();
        let is_wanted = is_marked || requested.is_some() || !self.is_unmodified || is_restored;
        is_wanted.then(|| {
            requested.filter(|_| self.members.cluster_version().is_none()).unwrap_or(release)
        })
    }
}

/// A Raft snapshot and the WAL entries after it.
#[derive(Default)]
pub(super) struct Timeline {
    pub(super) snapshot: Snapshot,
    pub(super) log: LogOutline,
}

impl Timeline {
    /// Starts at the newest snapshot that has a readable `.snap` file, as etcd does, or else at the
    /// beginning of the WAL. `log` follows the last of `records`.
    pub(super) fn find(
        settings: &Settings,
        snap_dir: &Path,
        records: &[walpb::Snapshot],
        log: LogOutline,
    ) -> Timeline {
        let Some((newest, older)) = records.split_last() else { return Timeline::default() };
        if let Some(snapshot) = snapshot_of(settings, snap_dir, newest) {
            return Timeline { snapshot, log };
        }
        let earlier = older.iter().rev().find_map(|record| {
            let snapshot = snapshot_of(settings, snap_dir, record)?;
            let log = Wal::read_keeping(&*settings.fs, &settings.wal_dir, record, Keep::NONE);
            let log = log.ok()?.outline;
            (log.last().0.0 >= newest.index).then_some(Timeline { snapshot, log })
        });
        earlier.unwrap_or_else(|| {
            // From 3.5 on, the WAL record has the conf state too.
            let walpb::Snapshot { index, term, conf_state } = newest.clone();
            let metadata = Some(SnapshotMetadata { conf_state, index, term });
            Timeline { snapshot: Snapshot { metadata, ..Snapshot::default() }, log }
        })
    }
}

/// Returns the snapshot of a WAL record. The record at index 0 stands for the empty one.
pub(super) fn snapshot_of(
    settings: &Settings,
    snap_dir: &Path,
    record: &walpb::Snapshot,
) -> Option<Snapshot> {
    match record.index {
        0 => Some(Snapshot::default()),
        _ => recover::snapshot_at(&*settings.fs, snap_dir, record),
    }
}

/// Returns the membership after entry `applied`. `stored` is the one in the buckets.
pub(super) fn members_at(
    stored: &Membership,
    snapshot: &Snapshot,
    entries: impl Iterator<Item = Result<Entry, wal::Error>>,
    applied: u64,
) -> Result<Membership> {
    let mut members = match snapshot.metadata {
        Some(_) => stored.at_snapshot(snapshot),
        None => Membership::new(stored.cluster_id, stored.max_learners),
    };
    for entry in entries {
        let entry = entry.context("failed to read the WAL")?;
        if entry.index > applied {
            break;
        }
        // Stale buckets have too many members, not too few, so they tell which learners were admitted.
        members.replay(&entry, |id| stored.member(id).is_some() || stored.is_removed(id));
    }
    Ok(members)
}

/// Returns whether the voters, learners or peer URLs differ, and logs the difference.
pub(super) fn log_correction(stored: &Membership, actual: &Membership) -> bool {
    let [stale, corrected] = [stored, actual].map(|members| {
        let members = members.members().map(|member| {
            let role = if member.is_learner { " (learner)" } else { "" };
            format!("{}={}{role}", member.id, member.peer_urls.join(","))
        });
        members.collect::<Vec<_>>().join(" ")
    });
    if stale != corrected {
        tracing::warn!(
            stale,
            corrected,
            "the members in the backend differ from the Raft snapshot and the WAL; correcting them"
        );
    }
    stale != corrected
}
