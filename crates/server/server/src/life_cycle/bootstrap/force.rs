//! `--force-new-cluster`: the member continues alone with the data it has. Entries that are not
//! known to be committed are discarded, and all other members are removed by entries that are
//! committed immediately.

use anyhow::{Context, Result, ensure};
use api::{
    ids::{MemberId, RaftIndex},
    raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState},
};
use membership::{Member, Membership};
use prost::Message;
use wal::Wal;

use crate::life_cycle;

/// The peer URL that etcd gives a member that is not in its own member list.
const PEER_URL: &str = "http://localhost:2380";

/// Whether the flag applies to a member whose WAL ends at `last`. It is meant for the data that the
/// operator started the process on, so it does not apply to an empty WAL or after a restart in
/// place: a member that self-healing has just replaced would split off as an empty cluster.
pub(super) fn applies(last: u64) -> bool {
    let applies = last > 0 && !life_cycle::has_restarted();
    if !applies {
        tracing::warn!(
            "ignoring --force-new-cluster because the member has no data or has restarted itself"
        );
    }
    applies
}

/// Appends the entries that make `own` the only member. `members` are as of `applied`.
pub(super) fn make_alone(
    own: MemberId,
    members: &Membership,
    applied: RaftIndex,
    hard_state: &mut HardState,
    entries: &mut Vec<Entry>,
    wal: &mut Wal,
) -> Result<()> {
    let (commit, members) = committed_state(own, members, applied, hard_state.commit, entries);

    let uncommitted = entries.iter().filter(|entry| entry.index > commit).count();
    if uncommitted > 0 {
        tracing::warn!(
            "commit-index-from-wal" = commit,
            "number-of-discarded-entries" = uncommitted,
            "discarding uncommitted WAL entries"
        );
    }
    entries.retain(|entry| entry.index <= commit);

    let changes = changes(own, &members)?;
    let added: Vec<Entry> = (commit + 1..)
        .zip(changes)
        .map(|(index, change)| Entry {
            term: hard_state.term,
            index,
            r#type: EntryType::EntryConfChange as i32,
            data: change.encode_to_vec().into(),
        })
        .collect();

    hard_state.commit = commit + added.len() as u64;
    wal.save(Some(hard_state), &added).context("failed to save hard state and entries")?;
    wal.sync().context("failed to save hard state and entries")?;
    entries.extend(added);

    tracing::info!(
        "local-member-id" = %own,
        "wal-commit-index" = commit,
        "commit-index" = hard_state.commit,
        "forcing restart member"
    );
    Ok(())
}

/// Returns the index of the last entry that is known to be committed, and the members after it.
fn committed_state(
    own: MemberId,
    members: &Membership,
    applied: RaftIndex,
    mut commit: u64,
    entries: &[Entry],
) -> (u64, Membership) {
    let mut members = members.clone();
    for entry in entries.iter().filter(|entry| entry.index > applied.0) {
        if !repair::readers::tail::is_committed(
            RaftIndex(entry.index),
            RaftIndex(commit),
            &members,
            own,
        ) {
            break;
        }
        members.replay(entry, |_| false);
        commit = commit.max(entry.index);
    }
    (commit, members)
}

/// Returns the changes that first make `own` a voter, then remove the others in ascending order.
fn changes(own: MemberId, members: &Membership) -> Result<Vec<ConfChange>> {
    ensure!(
        !members.is_removed(own),
        "cannot force a new cluster: member {own} was removed, and its ID cannot be used again. Use the \
         data dir of a remaining member, or restore a snapshot"
    );

    let add = |context| Some(change(ConfChangeType::ConfChangeAddNode, own, context));
    let bare = Member { id: own, ..Member::default() };
    let placed = Member { peer_urls: vec![PEER_URL.to_owned()], ..bare.clone() };
    let placed = membership::member_to_json(&placed);
    let is_url_taken =
        members.members().flat_map(|other| &other.peer_urls).any(|url| url == PEER_URL);

    let (first, last) = match members.member(own) {
        Some(Member { is_learner: false, .. }) => (None, None),
        Some(_) => (add(membership::change_context(&bare, true)), None),
        // Adding it with that URL would be rejected, and the removals would leave no voter.
        None if is_url_taken => {
            let update = change(ConfChangeType::ConfChangeUpdateNode, own, placed);
            (add(membership::member_to_json(&bare)), Some(update))
        }
        None => (add(placed), None),
    };

    let others = members.members().filter(|other| other.id != own);
    let removals =
        others.map(|other| change(ConfChangeType::ConfChangeRemoveNode, other.id, vec![]));
    Ok(first.into_iter().chain(removals).chain(last).collect())
}

fn change(kind: ConfChangeType, id: MemberId, context: Vec<u8>) -> ConfChange {
    ConfChange { r#type: kind as i32, node_id: id.0, context: context.into(), id: 0 }
}

#[cfg(test)]
mod tests {
    use membership::Change;

    use super::*;

    const OWN: MemberId = MemberId(5);

    fn cluster(members: &[(u64, bool, &str)]) -> Membership {
        let members = members.iter().map(|&(id, is_learner, url)| Member {
            id: MemberId(id),
            is_learner,
            peer_urls: vec![url.to_owned()],
            ..Member::default()
        });
        Membership::from_members(api::ids::ClusterId(1), 1, members)
    }

    #[test]
    fn every_change_is_valid_and_leaves_a_voter() {
        for (mut members, url) in [
            (cluster(&[(5, false, "a"), (9, false, "b"), (2, true, "c")]), "a"),
            (cluster(&[(5, true, "a"), (9, false, "b")]), "a"),
            (cluster(&[(5, false, "a")]), "a"),
            (cluster(&[(9, false, "b")]), PEER_URL),
            (cluster(&[(9, false, PEER_URL)]), PEER_URL),
        ] {
            for change in changes(OWN, &members).unwrap() {
                members.apply(&members.validate(&change).unwrap(), &mut Vec::new());
                assert!(members.voters().any(|voter| voter.id == OWN));
            }
            assert!(members.is_only(OWN));
            assert_eq!(members.member(OWN).unwrap().peer_urls, [url]);
        }
    }

    #[test]
    fn a_removed_member_is_refused() {
        let mut members = cluster(&[(5, false, "a"), (9, false, "b")]);
        members.apply(&Change::Remove(OWN), &mut Vec::new());
        assert!(changes(OWN, &members).unwrap_err().to_string().contains("was removed"));
    }
}
