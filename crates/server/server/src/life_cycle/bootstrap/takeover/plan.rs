//! Checks that etcd's database and WAL belong together, and decides what the import must correct.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use api::ids::{ClusterId, MemberId, RaftIndex, Term};
use backend::{
    DbSum, Op,
    engine::{self, Adoption},
    schema::meta,
};
use member_runtime::peers;
use membership::{Membership, Version};
use wal::{Keep, Wal};

use super::source::{Stored, Timeline, log_correction, members_at};
use crate::{
    life_cycle::bootstrap::{NO_WAL, check_learners, reversible},
    settings::Settings,
};

/// The most entries that a crashed etcd is assumed to have applied before they were in its WAL.
const CRASH_GAP_MAX: u64 = 1_000;

/// The result of the checks that need no import.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) member: MemberId,
    pub(super) cluster: ClusterId,
    pub(super) history: Timeline,
    /// The rows in which the backend must differ from etcd's file.
    pub(super) corrections: Vec<Op>,
    /// The release of etcd, if the takeover is reversible.
    pub(super) release: Option<Version>,
    /// The last entry in the file, if the WAL lacks it and a snapshot must be recorded there.
    pub(super) unrecorded: Option<(RaftIndex, Term)>,
    /// Whether the backend gets a lower consistent index than the file has.
    pub(super) is_lowered: bool,
}

impl Plan {
    pub(super) fn make(
        settings: &Settings,
        snap_dir: &Path,
        adoption: &mut Adoption,
    ) -> Result<Plan> {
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
