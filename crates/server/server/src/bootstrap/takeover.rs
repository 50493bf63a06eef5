//! Takes over a data dir that etcd, a restore or an export wrote.
//!
//! Everything up to [`Adoption::commit`] only reads etcd's files, so etcd still starts from the data dir
//! after a failed check or a crash. If the rest of the start fails, [`Takeover::revert`] undoes the commit.
//! The one earlier write is a snapshot record after a crash of etcd, from which etcd starts too.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, bail, ensure};
use api::{
    ids::{ClusterId, MemberId, RaftIndex, Term},
    raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState, Snapshot, SnapshotMetadata},
    walpb,
};
use apply::StateMachine;
use backend::{
    Backend, DbSum, Op,
    engine::{self, ADOPTED_NAME, Adopted, Adoption, LmdbBackend, LmdbOptions},
    schema::meta,
};
use member_runtime::peers;
use membership::{Membership, Version};
use prost::Message as _;
use wal::{Keep, Outline, Wal};

use super::{NO_WAL, check_learners, recover, reversible, wal_options};
use crate::settings::Settings;

/// The free disk space that the import must leave, so that the member can commit its first writes.
const FREE_BYTES_MIN: u64 = 32 << 20;
/// The most entries that a crashed etcd is assumed to have applied before they were in its WAL.
const CRASH_GAP_MAX: u64 = 1_000;
/// From this cluster version on, etcd reads its members from the backend.
const MEMBERS_IN_BACKEND: Version = Version { major: 3, minor: 6, patch: 0 };

/// A committed takeover of a member that has not run yet.
pub(crate) struct Takeover {
    snap_dir: PathBuf,
    is_reversible: bool,
    /// Whether `--restore-from` wrote the database, which is then not worth keeping.
    is_seed: bool,
    /// The marker, if this takeover has written it.
    new_marker: Option<PathBuf>,
}

impl Takeover {
    /// Completes the takeover once the member has started. A reversible member also removes its
    /// former backend, because the operator is never asked to.
    pub(crate) fn finish(self) {
        if self.is_seed {
            let _harmless = fs::remove_file(self.snap_dir.join(ADOPTED_NAME));
        }
        let former = self.snap_dir.join(repair::export::EXPORTED_NAME);
        if self.is_reversible
            && former.exists()
            && let Err(error) = fs::remove_dir_all(&former)
        {
            tracing::warn!(%error, path = %former.display(), "failed to remove the former backend");
        }
    }

    /// Gives the data dir back to etcd after the start has failed with `cause`.
    pub(crate) fn revert(self, cause: &anyhow::Error) {
        // Another process has opened the new backend, and may be serving from it.
        if matches!(cause.downcast_ref(), Some(backend::Error::Locked(_))) {
            return;
        }
        // A marker that stays does no harm to etcd.
        let _ = self.new_marker.map(fs::remove_file);
        match Adoption::revert(&self.snap_dir) {
            Ok(()) => tracing::warn!("reverted the takeover; etcd can start from the data dir"),
            Err(error) => tracing::error!(
                %error,
                path = %self.snap_dir.display(),
                "failed to revert the takeover; before starting etcd, rename db.adopted to db and \
                 remove the directory oxetcd"
            ),
        }
    }
}

/// Converts etcd's `db` into the member's backend. Returns `None` if there is nothing to take over.
pub(super) fn run(
    settings: &Settings,
    snap_dir: &Path,
    options: LmdbOptions,
) -> Result<Option<Takeover>> {
    let Some(mut adoption) = Adoption::begin(snap_dir)? else { return Ok(None) };
    if let Some(mark) = engine::open_db(&adoption.source)?.mark() {
        tracing::info!(
            "data-as-of" = datadir::describe_mark(mark),
            "the etcd database is a copy that oxetcd kept; any later writes must come from the WAL"
        );
    }
    let plan = Plan::make(settings, snap_dir, &mut adoption)?;
    let (backend, adopted) = match import(&adoption, snap_dir, options) {
        // Every restart during a downgrade exports and takes over, and `db` is newer than both copies.
        Err(backend::Error::Full(_)) if snap_dir.join(repair::export::EXPORTED_NAME).exists() => {
            tracing::warn!(
                "not enough disk space to import the database; removing the backends from before \
                 the last export"
            );
            let _none = fs::remove_file(snap_dir.join(ADOPTED_NAME));
            fs::remove_dir_all(snap_dir.join(repair::export::EXPORTED_NAME))?;
            import(&adoption, snap_dir, options)
        }
        imported => imported,
    }
    .map_err(|error| match error {
        backend::Error::Full(_) => anyhow::Error::from(error).context(format!(
            "importing the etcd database needs free space for a second copy of it, plus {} MiB",
            FREE_BYTES_MIN >> 20
        )),
        error => error.into(),
    })?;
    backend.commit(&plan.corrections)?;
    if settings.config.memory_mlock() {
        backend.lock_memory()?;
    }
    // Loading the state once proves that the member can start from it.
    let backend: Arc<dyn Backend> = Arc::new(backend);
    let config = recover::apply_config(settings, plan.member, plan.cluster);
    let (mut machine, _) = StateMachine::open(backend.clone(), config)?;
    let Timeline { snapshot, log } = &plan.history;
    recover::seed_v2(settings, &*backend, Some(snapshot), &mut machine, log)?;
    if let Some(at) = plan.unrecorded {
        record(settings, snap_dir, &member_core::snapshots::cut(&machine.shared(), at))
            .context("failed to record the state of the database in the WAL")?;
    }
    drop((machine, backend));
    let marker = settings.dir().path_of::<datadir::Reversible>();
    let new_marker = Some(marker).filter(|marker| !marker.exists());
    if let Some(release) = plan.release {
        reversible::mark(settings, release)?;
    }
    let keeps_db = plan.release.is_some() && !plan.is_lowered;
    adoption.commit(keeps_db)?;
    tracing::info!(
        path = %snap_dir.join(engine::DB_NAME).display(),
        "renamed-to" = (!keeps_db).then_some(ADOPTED_NAME),
        "reversible-to" = plan.release.map(member_runtime::peers::versions::shown),
        bytes = adopted.bytes,
        "consistent-index" = adopted.consistent.map(|(index, _)| index.0),
        "took over the etcd database; {}",
        match keeps_db {
            true => "etcd can start from the data dir until etcdctl finalize-migration is run",
            false => "the original file is kept and can be removed",
        }
    );
    Ok(Some(Takeover {
        snap_dir: snap_dir.to_owned(),
        is_reversible: plan.release.is_some(),
        is_seed: !settings.config.restore_from().is_empty(),
        new_marker,
    }))
}

/// Records a database that is ahead of the WAL as if the leader had sent it. That is safe because etcd
/// applies only committed entries, and has synced every vote and every entry that it acknowledged.
fn record(settings: &Settings, snap_dir: &Path, snapshot: &Snapshot) -> Result<()> {
    let (fs, at) = (&settings.fs, snapshot.metadata.clone().unwrap_or_default());
    tracing::warn!(
        "consistent-index" = at.index,
        "etcd was stopped before the WAL had all applied entries; continuing from its database"
    );
    let records = Wal::newest_snapshots(&**fs, &settings.wal_dir)?.into_iter();
    let start = records.max_by_key(|record| record.index).unwrap_or_default();
    let options = wal_options(settings);
    let (mut wal, log) =
        Wal::open_keeping(fs.clone(), &settings.wal_dir, &start, options, Keep::NONE)?;
    let old = log.hard_state;
    let vote = if at.term > old.term { 0 } else { old.vote };
    let state = HardState { term: old.term.max(at.term), vote, commit: at.index };
    repair::recreate::record(&mut wal, &**fs, snap_dir, snapshot, &state)?;
    Ok(wal.close()?)
}

fn import(
    adoption: &Adoption,
    snap_dir: &Path,
    options: LmdbOptions,
) -> Result<(LmdbBackend, Adopted), backend::Error> {
    let check_space = || match engine::free_disk_space(snap_dir) {
        Some(free) if free < FREE_BYTES_MIN => Err(backend::Error::Full(snap_dir.to_owned())),
        _ => Ok(()),
    };
    // On a full disk, LMDB would crash when it maps its lock file.
    check_space()?;
    let imported = adoption.import(options, &mut |done, total| {
        let path = adoption.source.display();
        tracing::info!(%path, done, total, "importing the etcd database");
    })?;
    check_space()?;
    Ok(imported)
}

/// The rows of a bbolt file that describe the cluster.
struct Stored {
    /// The consistent index and its term, which 3.4 does not record.
    applied: Option<(RaftIndex, Term)>,
    members: Membership,
    /// Whether etcd 3.6 or later, or an export, wrote the file.
    is_recent: bool,
    /// Whether an export or a restore of oxetcd wrote the file, and etcd has not opened it since.
    is_unmodified: bool,
}

impl Stored {
    fn read(db: &Path) -> Result<Stored> {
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
    fn reversible_to(&self, settings: &Settings, snap_dir: &Path) -> Option<Version> {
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
struct Timeline {
    snapshot: Snapshot,
    log: Outline,
}

impl Timeline {
    /// Starts at the newest snapshot that has a readable `.snap` file, as etcd does, or else at the
    /// beginning of the WAL. `log` follows the last of `records`.
    fn find(
        settings: &Settings,
        snap_dir: &Path,
        records: &[walpb::Snapshot],
        log: Outline,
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
fn snapshot_of(settings: &Settings, snap_dir: &Path, record: &walpb::Snapshot) -> Option<Snapshot> {
    match record.index {
        0 => Some(Snapshot::default()),
        _ => recover::snapshot_at(&*settings.fs, snap_dir, record),
    }
}

/// Returns the membership after entry `applied`. `stored` is the one in the buckets.
fn members_at(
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

/// The result of the checks that need no import.
#[derive(Default)]
struct Plan {
    member: MemberId,
    cluster: ClusterId,
    history: Timeline,
    /// The rows in which the backend must differ from etcd's file.
    corrections: Vec<Op>,
    /// The release of etcd, if the takeover is reversible.
    release: Option<Version>,
    /// The last entry in the file, if the WAL lacks it and a snapshot must be recorded there.
    unrecorded: Option<(RaftIndex, Term)>,
    /// Whether the backend gets a lower consistent index than the file has.
    is_lowered: bool,
}

impl Plan {
    fn make(settings: &Settings, snap_dir: &Path, adoption: &mut Adoption) -> Result<Plan> {
        let (fs, wal_dir) = (&*settings.fs, &settings.wal_dir);
        let mut stored = Stored::read(&adoption.source)?;
        if !Wal::exists(fs, wal_dir).context("failed to look for the WAL")? {
            ensure!(stored.applied.is_none(), NO_WAL);
            let corrections = Membership::default().corrections(&stored.members);
            let release = stored.reversible_to(settings, snap_dir);
            return Ok(Plan { corrections, release, ..Plan::default() });
        }
        let mut records = Wal::valid_snapshots(fs, wal_dir).context("failed to read the WAL")?;
        records.sort_by_key(|record| record.index);
        let newest = records.last().context("the WAL has no snapshot record")?;
        let log =
            Wal::read_keeping(fs, wal_dir, newest, Keep::NONE).context("failed to read the WAL")?;

        let (RaftIndex(mut applied), Term(mut term)) = stored.applied.unwrap_or_default();
        if applied < newest.index {
            // etcd was stopped while it installed a snapshot from the leader.
            let received = peers::received_path(snap_dir, RaftIndex(newest.index));
            ensure!(
                received.exists(),
                "database file ({} index {applied}) does not match with snapshot (index {}): the \
                 entries in between are not in the WAL. After a restore, check that --wal-dir is not \
                 the WAL from before it. If a previous takeover left db.adopted, rename it to db; \
                 otherwise restore a snapshot, or remove the member and add it again",
                adoption.source.display(),
                newest.index
            );
            DbSum::verify(&vfs::os::OsFs, &received)?;
            stored = Stored::read(&received)?;
            adoption.replace_source(received)?;
            (applied, term) = (newest.index, newest.term);
        }
        let reached = log.outline.last().0.min(RaftIndex(applied));
        let mut reached = (reached.0, log.outline.term(reached).map_or(newest.term, |term| term.0));
        // A follower applies committed entries while it writes them, possibly over older ones.
        let is_ahead = reached.0 < applied || log.hard_state.commit < applied && reached.1 < term;
        let is_swap =
            settings.dir().is_reversible() && snap_dir.join(repair::export::EXPORTED_NAME).is_dir();
        // An etcd that lacked its --wal-dir has started a new WAL, and written other entries to its file.
        let own = settings.data_dir.join("member/wal");
        let has_other_wal = own.canonicalize().ok() != wal_dir.canonicalize().ok()
            && repair::log::Log::read(fs, &own).is_ok_and(|other| other.last.index >= applied);
        ensure!(
            !is_swap
                || !(has_other_wal
                    || is_ahead && stored.members.is_only(MemberId(log.metadata.node_id))),
            "etcd has run with another WAL than {}, so its database and oxetcd's backend have \
             different writes. To keep etcd's, start with the --wal-dir that etcd had. To keep \
             oxetcd's, move db out of {}, and rename {} there to {}",
            wal_dir.display(),
            snap_dir.display(),
            repair::export::EXPORTED_NAME,
            engine::STORE_NAME
        );
        // After a swap, a short gap is caused by a crash, and a long one indicates an outdated WAL.
        let is_crash = is_ahead && is_swap && term > 0 && applied - reached.0 <= CRASH_GAP_MAX;
        let unrecorded = is_crash.then_some((RaftIndex(applied), Term(term)));
        if unrecorded.is_some() {
            reached = (applied, term);
        }
        let history = Timeline::find(settings, snap_dir, &records, log.outline);
        let entries = history.log.entries(fs, wal_dir, RaftIndex(0));
        // 3.6 can write a snapshot whose members are ahead of its index, so its buckets are preferred.
        // Not at the snapshot itself, though: an older etcdctl may have restored the file.
        let members = match unrecorded.is_some() || stored.is_recent && reached.0 > newest.index {
            true => stored.members.clone(),
            false => members_at(&stored.members, &history.snapshot, entries, applied)?,
        };
        let member = MemberId(log.metadata.node_id);
        let is_lowered = is_ahead && unrecorded.is_none();
        if is_lowered {
            if !members.is_only(member) {
                bail!(
                    "the database has applied entry {applied}, which is not in the WAL. If etcd was \
                     killed, start it, let it catch up and stop it; otherwise check --wal-dir, or \
                     remove the member and add it again"
                );
            }
            // etcd would silently skip the next writes. No other member depends on these indexes.
            tracing::warn!(
                "consistent-index" = applied,
                "wal-last-index" = reached.0,
                "the consistent index is ahead of the WAL; lowering it, since this is the only member"
            );
        }
        ensure!(
            !members.is_removed(member),
            "the member has been permanently removed from the cluster"
        );
        check_learners(settings, members.members())?;

        let mut corrections = members.corrections(&stored.members);
        log_correction(&stored.members, &members);
        if stored.applied.is_some() {
            corrections.extend(meta::put_consistent(RaftIndex(reached.0), Term(reached.1)));
        }
        let release = stored.reversible_to(settings, snap_dir);
        if is_swap {
            corrections.extend(reversible::own_settings(settings, RaftIndex(applied)));
        }
        let cluster = ClusterId(log.metadata.cluster_id);
        Ok(Plan { member, cluster, history, corrections, release, unrecorded, is_lowered })
    }
}

/// Corrects a backend into which an earlier release copied stale buckets. That is possible while
/// etcd's file exists, and until the member records a Raft snapshot with the wrong members.
pub(super) fn repair_members(
    settings: &Settings,
    snap_dir: &Path,
    backend: &dyn Backend,
    at: &walpb::Snapshot,
    log: &Outline,
) -> Result<()> {
    // The operator may have renamed the file back, to run etcd in the meantime.
    let read = |name| Stored::read(&snap_dir.join(name)).ok();
    let Some(original) = read(ADOPTED_NAME).or_else(|| read(engine::DB_NAME)) else {
        return Ok(());
    };
    // A copy made by `etcdctl backup` has empty buckets on purpose.
    if original.is_recent || original.members.members().next().is_none() {
        return Ok(());
    }
    let Some(snapshot) = snapshot_of(settings, snap_dir, at) else { return Ok(()) };
    let view = backend.read()?;
    let (applied, _) = meta::read_consistent(&*view)?.unwrap_or_default();
    let stored = Membership::load(&*view, ClusterId::default(), settings.learners_max.min(1))?;
    drop(view);
    // The stale members may have caused an addition to be rejected that the replay would accept.
    let first = members_at(&stored, &snapshot, std::iter::empty(), 0)?;
    let mut was_repaired = false;
    let entries = log.entries(&*settings.fs, &settings.wal_dir, RaftIndex(0)).inspect(|entry| {
        let readds =
            |entry: &Entry| entry.index <= applied.0 && readds_a_voter(entry, &first, &stored);
        was_repaired |= entry.as_ref().is_ok_and(readds);
    });
    let members = members_at(&stored, &snapshot, entries, applied.0)?;
    if was_repaired {
        return Ok(());
    }
    let is_known = |id| stored.member(id).or(first.member(id)).is_some();
    if members.members().all(|member| is_known(member.id)) && log_correction(&stored, &members) {
        backend.commit(&members.corrections(&stored))?;
    }
    Ok(())
}

/// Whether an entry added a current member that was a voter of the snapshot already. Only stale members
/// allow that: the operator has repaired them, as `--force-new-cluster` does, and that repair must stay.
fn readds_a_voter(entry: &Entry, at_snapshot: &Membership, stored: &Membership) -> bool {
    let is_change = entry.r#type == EntryType::EntryConfChange as i32;
    let change = is_change.then(|| ConfChange::decode(&entry.data[..]).ok()).flatten();
    change.is_some_and(|change| {
        let id = MemberId(change.node_id);
        change.r#type() == ConfChangeType::ConfChangeAddNode
            && at_snapshot.member(id).is_some_and(|member| !member.is_learner)
            && stored.member(id).is_some()
    })
}

/// Returns whether the voters, learners or peer URLs differ, and logs the difference.
fn log_correction(stored: &Membership, actual: &Membership) -> bool {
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

#[cfg(test)]
mod tests {
    use membership::{Change, Member};

    use super::*;

    fn members(voters: &[u64], learners: &[u64]) -> Membership {
        let mut members = Membership::new(ClusterId(1), 1);
        for id in voters.iter().chain(learners) {
            let member = Member {
                id: MemberId(*id),
                is_learner: learners.contains(id),
                ..Member::default()
            };
            members.apply(&Change::Add(member), &mut Vec::new());
        }
        members
    }

    #[test]
    fn a_forced_new_cluster_is_distinguished_from_an_addition_and_a_promotion() {
        let readds = |node_id| {
            let data = ConfChange { node_id, ..ConfChange::default() }.encode_to_vec().into();
            let entry =
                Entry { r#type: EntryType::EntryConfChange as i32, data, ..Entry::default() };
            readds_a_voter(&entry, &members(&[1, 2], &[3]), &members(&[1, 3, 4], &[]))
        };
        assert_eq!([1, 2, 3, 4].map(readds), [true, false, false, false]);
    }
}
