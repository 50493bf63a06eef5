//! Refuses a WAL and a backend that come from different histories.
//!
//! A restore gives the members the same IDs as before, so the IDs cannot tell an old `--wal-dir`
//! from the right one, and replaying it would undo the restore. etcd's WAL format has no
//! field that names its backend, so each rule rests on evidence that the files of a single history
//! do not show.

use std::path::Path;

use anyhow::{Result, bail};
use api::{
    ids::{RaftIndex, Term},
    raftpb::{Entry, EntryType},
};
use repair::{readers::tail::term_conflict, reports::Position};
use wal::{Keep, Wal};

use crate::settings::Settings;

/// The term of a cluster's first entries, which add its members. A restored backend has applied
/// only those.
const FIRST_TERM: u64 = 1;

/// The positions of the backend and the WAL that are compared.
#[derive(Clone, Copy)]
pub(super) struct Pair<'a> {
    /// The last entry that the backend has applied.
    pub(super) applied: (RaftIndex, Term),
    /// Whether the backend's key space has ever been written to.
    pub(super) has_revisions: bool,
    /// The index of the WAL's newest snapshot record.
    pub(super) snapshot: u64,
    /// The position before `entries`, which include every unapplied entry, and the WAL's commit
    /// index.
    pub(super) start: (RaftIndex, Term),
    pub(super) entries: &'a [Entry],
    pub(super) commit: u64,
}

/// The traces that a restore leaves in the data directory.
#[derive(Clone, Copy, Default)]
struct Restore {
    /// The `.snap` file at the applied index.
    has_snap_file: bool,
    /// A WAL that ends at the applied index and is not the one in use, while no member has run
    /// here.
    has_unused_wal: bool,
}

/// Fails if the WAL cannot be the one that produced the backend.
pub(super) fn check(settings: &Settings, snap_dir: &Path, pair: Pair<'_>) -> Result<()> {
    let (index, term) = pair.applied;
    // etcd 3.4 records no term.
    let restore = match term.0 <= FIRST_TERM && index.0 > 0 {
        true => Restore {
            has_snap_file: snap_dir.join(wal::snap::name(Term(FIRST_TERM), index)).exists(),
            has_unused_wal: has_unused_wal(settings, index.0),
        },
        false => Restore::default(),
    };
    let Some(evidence) = conflict(pair, restore) else { return Ok(()) };

    let wal_dir = settings.wal_dir.display();
    let own = settings.data_dir.join("member/wal");
    let remedy = match restore.has_unused_wal {
        true => format!(
            "The restore wrote the matching WAL to {}: start without --wal-dir, or move {wal_dir} \
             away and put that directory in its place",
            own.display()
        ),
        false => "Set --wal-dir to the WAL that belongs to this data directory, or restore again \
                  with an empty --wal-dir"
            .to_owned(),
    };
    bail!(
        "the WAL in {wal_dir} and the backend in {} come from different histories: {evidence}. \
         {remedy}",
        settings.data_dir.display()
    )
}

fn has_unused_wal(settings: &Settings, applied: u64) -> bool {
    let fs = &*settings.fs;
    let own = settings.data_dir.join("member/wal");
    let is_in_use = own.canonicalize().ok() == settings.wal_dir.canonicalize().ok();
    // The operator may have copied the WAL to `--wal-dir` and left the original behind.
    let has_run = !datadir::DataDir::new(&settings.data_dir, None).roster().is_empty();
    if is_in_use || has_run {
        return false;
    }
    let records = Wal::valid_snapshots(fs, &own).unwrap_or_default();
    let record = records.iter().find(|record| record.index == applied);
    let log = record.and_then(|at| Wal::read_keeping(fs, &own, at, Keep::NONE).ok());
    log.is_some_and(|log| log.outline.count() == 0)
}

fn conflict(pair: Pair<'_>, restore: Restore) -> Option<String> {
    let (RaftIndex(applied), term) = pair.applied;
    let is_request =
        |entry: &Entry| entry.r#type() == EntryType::EntryNormal && !entry.data.is_empty();
    let (before, after) =
        pair.entries.split_at(pair.entries.partition_point(|it| it.index <= applied));

    let (index, logged) =
        before.last().map_or(pair.start, |it| (RaftIndex(it.index), Term(it.term)));
    // A committed entry never changes its term.
    if index.0 == applied
        && (pair.snapshot + 1..=pair.commit).contains(&applied)
        && let Some(conflict) = term_conflict(Position { index, term }, logged)
    {
        return Some(conflict.to_string());
    }

    // Entries are left out only if they fill megabytes, which takes requests.
    let has_requests = pair.start.0.0 > pair.snapshot || before.iter().any(is_request);
    // A restore records a snapshot in its own WAL, because those first entries do not produce the
    // data.
    let lacks_record = restore.has_snap_file && pair.snapshot == 0;
    if lacks_record && pair.has_revisions && !has_requests {
        return Some(
            "the backend was restored from a snapshot, and this WAL has no record of that".into(),
        );
    }

    let has_run_on = after.iter().any(|entry| entry.index <= pair.commit && is_request(entry));
    (restore.has_unused_wal && has_run_on).then(|| {
        "the backend has not been used since it was restored, but this WAL has later writes".into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESTORED: Restore = Restore { has_snap_file: true, has_unused_wal: false };
    const ELSEWHERE: Restore = Restore { has_snap_file: true, has_unused_wal: true };

    /// Three additions of members in term 1, and then writes in term 2, of which 8 entries are
    /// committed.
    fn is_refused(
        snapshot: u64,
        applied: (u64, u64),
        has_revisions: bool,
        restore: Restore,
    ) -> bool {
        let entry = |index| {
            let (term, kind) = match index {
                ..=3 => (1, EntryType::EntryConfChange),
                _ => (2, EntryType::EntryNormal),
            };
            Entry { term, index, r#type: kind as i32, data: vec![1].into() }
        };
        let entries: Vec<_> = (snapshot + 1..=10).map(entry).collect();
        let applied = (RaftIndex(applied.0), Term(applied.1));
        let start = (RaftIndex(snapshot), Term(1));
        let pair = Pair { applied, has_revisions, snapshot, start, entries: &entries, commit: 8 };
        conflict(pair, restore).is_some()
    }

    #[test]
    fn a_wal_from_before_a_restore_or_from_another_term_is_refused() {
        assert!(is_refused(0, (3, 1), true, RESTORED));
        assert!(is_refused(0, (3, 0), true, RESTORED), "restored by etcdctl 3.4");
        assert!(is_refused(3, (3, 1), true, ELSEWHERE), "the old WAL began with a restore too");
        assert!(is_refused(0, (3, 1), false, ELSEWHERE), "the snapshot was empty");
        assert!(is_refused(0, (6, 3), true, Restore::default()));
    }

    #[test]
    fn the_files_of_one_history_are_accepted() {
        let none = Restore::default();
        assert!(!is_refused(0, (0, 0), false, none), "crashed before the first backend commit");
        assert!(!is_refused(0, (3, 1), false, RESTORED), "crashed before the snapshot record");
        assert!(!is_refused(0, (3, 1), true, none), "began with a prepared database");
        assert!(!is_refused(3, (3, 1), true, RESTORED), "crashed right after a restore");
        assert!(!is_refused(0, (6, 2), true, none));
        assert!(!is_refused(0, (6, 0), true, none), "etcd 3.4 records no term");
        assert!(!is_refused(0, (9, 3), true, none), "the WAL lost an overwrite without fsync");
    }
}
