//! Recognizes a member that runs on an old copy of its data, and needs nobody's vote for that
//! (`docs/reference/membership.md`).
//!
//! A sole voter commits every change of its cluster itself. If another member has a voter that the
//! sole voter's whole log lacks, the two have one cluster ID and different histories. A leader can
//! tell the same after a quorum has confirmed a read. An outdated member may have served clients
//! while it reached nobody, so it never rejoins automatically.

use api::{
    ids::{ClusterId, MemberId},
    raftpb::{Entry, EntryType},
};
use membership::Membership;
use mutants::{Mutant, is_on};

use crate::member_report::{MemberReport, State};

pub fn is_sole_voter(members: &Membership, own: MemberId) -> bool {
    members.voters().map(|voter| voter.id).eq([own])
}

/// Returns whether a member was ever in this membership.
pub fn knows(members: &Membership, id: MemberId) -> bool {
    members.member(id).is_some() || members.is_removed(id)
}

/// Returns whether a member drops the Raft messages of `sender`.
///
/// Raft would append another history to the member's own without noticing. Nothing is lost by this:
/// a sole voter needs nobody, and a leader that others have replaced soon steps down.
pub fn ignores(members: &Membership, own: MemberId, leads: bool, sender: MemberId) -> bool {
    (leads || is_sole_voter(members, own)) && !knows(members, sender)
}

/// Returns the membership after all `entries` above `applied`, whether they are committed or not.
pub fn at_end_of_log(members: &Membership, applied: u64, entries: &[Entry]) -> Membership {
    let mut members = members.clone();
    for entry in entries {
        if entry.index > applied && entry.r#type == EntryType::EntryConfChange as i32 {
            members.replay(entry, |_| true);
        }
    }
    members
}

/// Returns how one of `others` shows that the member `own` is outdated, if one does.
///
/// `members` must have every change that the member's own history had committed when `others`
/// responded. A member that has served counts only reports with [`State::Serving`], so that a
/// leftover of an earlier cluster with the same ID cannot stop it.
pub fn evidence(
    cluster: ClusterId,
    own: MemberId,
    members: &Membership,
    others: &[MemberReport],
) -> Option<String> {
    members.member(own).filter(|_| !is_on(Mutant::OldCopyServes))?;
    // `--force-new-cluster` removes the others without telling them.
    let counts = |other: &&MemberReport| {
        other.cluster == cluster.0
            && other.state != State::Stopped
            && other.member != own.0
            && !members.is_removed(MemberId(other.member))
    };
    let has_voted = |id| members.voters().any(|it| it.id == id) || members.is_removed(id);
    others.iter().filter(counts).find_map(|other| {
        let witness = other.own()?.label();
        if other.removed.contains(&own.0) {
            return Some(format!("{witness} knows that cluster {cluster} has removed this member"));
        }
        // A history that has never had this member is the older one.
        other.members.iter().find(|peer| peer.id == own.0)?;
        let voter = other.voters().find(|voter| !has_voted(MemberId(voter.id)))?.label();
        Some(format!(
            "{witness} runs cluster {cluster} with the voter {voter}, which this member's data \
             lacks"
        ))
    })
}
