//! Repairs the membership of a takeover that did not check it against etcd's snapshot and WAL.

use std::path::Path;

use anyhow::Result;
use api::{
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::{ConfChange, ConfChangeType, Entry, EntryType},
    walpb,
};
use backend::{
    Backend,
    engine::{self, ADOPTED_NAME},
    schema::meta,
};
use membership::Membership;
use prost::Message as _;
use repair::{readers::pairing::term_conflict, reports::Position};
use wal::LogOutline;

use super::source::{Stored, log_correction, members_at, snapshot_of};
use crate::settings::Settings;

/// Corrects a backend into which such a takeover copied stale buckets. That is possible while
/// etcd's file exists, and until the member records a Raft snapshot with the wrong members.
pub(crate) fn repair_members(
    settings: &Settings,
    snap_dir: &Path,
    backend: &dyn Backend,
    at: &walpb::Snapshot,
    log: &LogOutline,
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
    let (applied, term) = meta::read_consistent(&*view)?.unwrap_or_default();
    let stored = Membership::load(&*view, ClusterId::default(), settings.learners_max.min(1))?;
    drop(view);
    // A WAL that does not lead to this backend says nothing about its members.
    let position = Position { index: applied, term };
    if log.term(applied).is_none_or(|logged| term_conflict(position, logged).is_some()) {
        return Ok(());
    }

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

/// Whether an entry added a current member that was a voter of the snapshot already. Only stale
/// members allow that: the operator has repaired them, as `--force-new-cluster` does, and that
/// repair must stay.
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
