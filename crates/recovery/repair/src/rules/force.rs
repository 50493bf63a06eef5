//! `--force-new-cluster`: the member continues alone with the data it has, and all other members
//! are removed by entries that are committed immediately.
//!
//! It keeps its entire Raft log. The commit index is written lazily, so the entries after it may
//! have been acknowledged.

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
    /// The last entry that stays in place.
    pub kept: RaftIndex,
    /// The entries that follow it.
    pub added: Vec<Entry>,
    pub hard_state: HardState,
    /// The members that these entries remove.
    pub removed: Vec<Member>,
}

/// Returns the entries that make `own` the only member. `members` are as of `applied`.
pub fn plan(
    own: MemberId,
    members: &Membership,
    applied: RaftIndex,
    hard_state: HardState,
    entries: &[Entry],
) -> Result<Forced, Removed> {
    let commit = RaftIndex(hard_state.commit);
    let mut members = members.clone();
    let mut added = Vec::new();
    for entry in entries.iter().filter(|entry| entry.index > applied.0) {
        // A removal that may never have been committed must not stop the only survivor.
        let is_committed = tail::is_committed(RaftIndex(entry.index), commit, &members, own);
        if !is_committed && tail::removes(entry, own) {
            added.push(Entry { term: entry.term, index: entry.index, ..Entry::default() });
            continue;
        }

        members.replay(entry, |_| false);
        if !added.is_empty() {
            added.push(entry.clone());
        }
    }

    // A crash can come between the first entries of a term and its hard state.
    let term = entries.last().map_or(0, |last| last.term).max(hard_state.term);
    let last = entries.last().map_or(0, |last| last.index).max(commit.0);
    let kept = last - added.len() as u64;

    added.extend((last + 1..).zip(changes(own, &members)?).map(|(index, change)| Entry {
        term,
        index,
        r#type: EntryType::EntryConfChange as i32,
        data: change.encode_to_vec().into(),
    }));
    // Its own vote may replace any other, and ends a replay that would keep it from leading.
    let hard_state = HardState { term, vote: own.0, commit: kept + added.len() as u64 };
    let removed = members.members().filter(|other| other.id != own).cloned().collect();
    Ok(Forced { kept: RaftIndex(kept), added, hard_state, removed })
}

/// Returns whether an entry may be a membership change of `--force-new-cluster`. One that a member
/// has proposed has the ID of its request, in etcd too.
pub(crate) fn may_have_added(entry: &Entry) -> bool {
    entry.r#type() == EntryType::EntryConfChange
        && ConfChange::decode(entry.data.clone()).unwrap_or_default().id == 0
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

    fn write(index: u64) -> Entry {
        Entry { term: 3, index, data: "write".into(), ..Entry::default() }
    }

    fn change(index: u64, change: &ConfChange) -> Entry {
        let data = change.encode_to_vec().into();
        Entry { r#type: EntryType::EntryConfChange as i32, data, ..write(index) }
    }

    fn removal(node_id: u64) -> ConfChange {
        let kind = ConfChangeType::ConfChangeRemoveNode;
        ConfChange { r#type: kind as i32, node_id, ..ConfChange::default() }
    }

    #[test]
    fn the_writes_around_any_uncommitted_change_are_kept() {
        let before = cluster(&[(5, false, "a"), (8, false, "b"), (9, false, "c")]);
        let new = Member { id: MemberId(2), peer_urls: vec![PEER_URL.into()], ..Member::default() };
        for pending in [removal(OWN.0), removal(9), before.addition(&new)] {
            let mut log = vec![write(11), change(12, &pending), write(13)];
            let logged = HardState { term: 2, vote: 9, commit: 10 };
            let forced = plan(OWN, &before, RaftIndex(10), logged, &log).unwrap();
            log.retain(|entry| entry.index <= forced.kept.0);
            log.extend(forced.added);

            assert!(log.contains(&write(11)) && log.contains(&write(13)));
            assert!(log.iter().map(|entry| entry.index).eq(11..=forced.hard_state.commit));
            assert!(log.iter().all(|entry| entry.term == 3));
            assert_eq!((forced.hard_state.term, forced.hard_state.vote), (3, OWN.0));
            let mut members = before.clone();
            log.iter().for_each(|entry| members.replay(entry, |_| false));
            assert!(members.is_only(OWN), "{pending:?}");
        }
    }

    #[test]
    fn a_committed_removal_in_the_wal_counts() {
        let members = cluster(&[(5, false, "a"), (9, false, "b")]);
        let logged = HardState { term: 3, vote: 0, commit: 11 };
        let forced = plan(OWN, &members, RaftIndex(10), logged, &[change(11, &removal(OWN.0))]);
        assert!(matches!(forced, Err(Removed(OWN))));
    }

    #[test]
    fn a_removed_member_is_refused() {
        let mut members = cluster(&[(5, false, "a"), (9, false, "b")]);
        members.apply(&Change::Remove(OWN), &mut Vec::new());
        assert!(changes(OWN, &members).unwrap_err().to_string().contains("was removed"));
    }
}
