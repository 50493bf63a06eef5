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
use serde::{Deserialize, Serialize};

use crate::{
    fence::may_be_leftover,
    member_report::{Activity, Fault, MemberReport, Peer, State},
};

/// The marker of an outdated member, relative to its data dir.
pub const MARKER: &str = "member/oxetcd.outdated";

/// Evidence from a member without a quorum, which may itself be left over from an earlier cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doubt {
    pub witness: Peer,
    pub evidence: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A member with a quorum has given this evidence. The data is marked.
    Outdated(String),
    /// A sole voter that has not served yet waits while [`upholds_doubt`]. Any other continues.
    Doubtful(Doubt),
}

/// Returns the fault of a member that is or may be outdated, so that no recovery counts on it.
/// Earlier releases reject a report with a new kind of fault.
pub fn fault() -> Fault {
    Fault::Files("its data is an old copy".to_owned())
}

/// Returns whether a witness still runs without a quorum, given its response to a quorum query.
pub fn upholds_doubt(doubt: &Doubt, witness: &MemberReport) -> bool {
    witness.member == doubt.witness.id && witness.state == State::Running
}

/// Weighs the [`evidence`] in the responses to a quorum query.
pub fn judge(
    cluster: ClusterId,
    own: MemberId,
    members: &Membership,
    others: &[MemberReport],
) -> Option<Verdict> {
    let found = others.iter().filter_map(|other| {
        Some((other, evidence(cluster, own, members, std::slice::from_ref(other))?))
    });
    let (other, evidence) = found.min_by_key(|(other, _)| other.state != State::Serving)?;
    Some(match other.state {
        State::Serving => Verdict::Outdated(evidence),
        _ => Verdict::Doubtful(Doubt { witness: other.own()?.clone(), evidence }),
    })
}

/// Returns whether a cluster of several voters has done without the recovery of the sole voter
/// `own`, which would fence it.
pub(crate) fn has_done_without(other: &MemberReport, own: &MemberReport) -> bool {
    other.voters().count() > 1 && may_be_leftover(own, other)
}

/// Judges a sole voter that has not started Raft yet by the responses to a quorum query. It serves
/// nobody, so it gives way to a larger cluster that [`has_done_without`] it, and waits while that
/// one runs without a quorum.
pub(crate) fn judge_recovery(own: &MemberReport, others: &[MemberReport]) -> Option<Verdict> {
    // A cluster with a fenced member has already begun to give way.
    let is_fenced =
        |id| others.iter().any(|it| it.cluster == id && it.activity == Activity::Fenced);
    let counts = |it: &&MemberReport| match it.state {
        State::Serving => true,
        State::Running => !is_fenced(it.cluster),
        State::Stopped => false,
    };
    let found = others.iter().filter(counts).filter(|it| has_done_without(it, own));
    let other = found.min_by_key(|it| it.state != State::Serving)?;
    let witness = other.own()?.clone();
    let evidence = format!(
        "the data dir comes from a recovery that cluster {} has done without, and {} runs \
         that cluster",
        ClusterId(other.cluster),
        witness.label()
    );
    Some(match other.state {
        State::Serving => Verdict::Outdated(evidence),
        _ => Verdict::Doubtful(Doubt { witness, evidence }),
    })
}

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
/// responded.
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
