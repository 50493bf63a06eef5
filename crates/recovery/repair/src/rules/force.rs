//! `--force-new-cluster`: the member continues alone with the data it has. Entries that are not
//! known to be committed are discarded, and all other members are removed by entries that are
//! committed immediately.

use api::{
    ids::{MemberId, RaftIndex},
    raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState},
};
use membership::{Member, Membership};
use prost::Message;

use crate::readers::tail;

/// The peer URL that etcd gives a member that is not in its own member list.
const PEER_URL: &str = "http://localhost:2380";

#[derive(Debug, thiserror::Error)]
#[error(
    "cannot force a new cluster: member {0} was removed, and its ID cannot be used again. Use the \
     data dir of a remaining member, or restore a snapshot"
)]
pub struct Removed(MemberId);

/// What a member must save to its WAL to continue alone.
pub struct Forced {
    /// The last entry that it keeps.
    pub kept: RaftIndex,
    /// The entries that follow it.
    pub added: Vec<Entry>,
    pub hard_state: HardState,
}

/// Returns the entries that make `own` the only member. `members` are as of `applied`.
pub fn plan(
    own: MemberId,
    members: &Membership,
    applied: RaftIndex,
    hard_state: HardState,
    entries: &[Entry],
) -> Result<Forced, Removed> {
    let mut commit = hard_state.commit;
    let mut members = members.clone();
    for entry in entries.iter().filter(|entry| entry.index > applied.0) {
        if !tail::is_committed(RaftIndex(entry.index), RaftIndex(commit), &members, own) {
            break;
        }
        members.replay(entry, |_| false);
        commit = commit.max(entry.index);
    }

    let added: Vec<Entry> = (commit + 1..)
        .zip(changes(own, &members)?)
        .map(|(index, change)| Entry {
            term: hard_state.term,
            index,
            r#type: EntryType::EntryConfChange as i32,
            data: change.encode_to_vec().into(),
        })
        .collect();
    let hard_state = HardState { commit: commit + added.len() as u64, ..hard_state };
    Ok(Forced { kept: RaftIndex(commit), added, hard_state })
}

/// Returns the changes that first make `own` a voter, then remove the others in ascending order.
fn changes(own: MemberId, members: &Membership) -> Result<Vec<ConfChange>, Removed> {
    if members.is_removed(own) {
        return Err(Removed(own));
    }

    let change = |kind: ConfChangeType, id: MemberId, context: Vec<u8>| ConfChange {
        r#type: kind as i32,
        node_id: id.0,
        context: context.into(),
        id: 0,
    };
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
