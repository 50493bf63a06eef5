//! Recognizes copies of a member's data (`docs/reference/membership.md`).
//!
//! A **fork** is a second history under one cluster ID. A sole voter commits every change of its
//! cluster itself, so a member with a voter that the sole voter's whole log lacks is a **witness**
//! of a fork. That does not show which side is the copy. The sole voter therefore gives way only if
//! the witness's cluster takes it for its own member, and several voters never do.

use api::{
    ids::{ClusterId, MemberId, RaftIndex},
    raftpb::{Entry, EntryType},
};
use membership::Membership;
use mutants::{Mutant, is_on};

use crate::{
    reports::{Activity, Fault, MemberReport, Peer},
    rules::fence::may_be_leftover,
};

/// The marker of an outdated member, relative to its data dir.
pub const MARKER: &str = "member/oxetcd.outdated";

/// How long evidence counts. Its witness may merely be restarting, or have missed one request.
const GRACE_MS: u64 = 5_000;

/// What a running member has responded about this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evidence {
    pub kind: Kind,
    /// The name of that member.
    pub witness: String,
    pub text: String,
    /// Without a quorum, the witness may itself be left over from an earlier cluster.
    pub has_quorum: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The witness runs under this member's IDs. Its peers would mix up their acknowledgements.
    Duplicate,
    /// This member is a sole voter, and its cluster runs with voters that it does not know.
    OldCopy,
    /// This member is a sole voter, and would fence the witness's cluster if it started.
    Leftover,
}

/// What a verdict depends on, besides the evidence.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Situation {
    /// `--auto-membership`.
    pub(crate) is_automatic: bool,
    /// Whether the member lets clients in.
    pub(crate) is_serving: bool,
    /// The time since the evidence was last confirmed.
    pub(crate) age_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Serve,
    /// The member stays out of Raft, and asks again.
    Wait,
    /// It stays out of Raft until an operator restarts it.
    WaitForRestart,
    /// It stores the [`MARKER`].
    Mark,
}

/// Decides what a member does about evidence against it. Without any, it serves.
pub(crate) fn decide(evidence: &Evidence, situation: Situation) -> Verdict {
    let Situation { is_automatic, is_serving, age_ms } = situation;
    // Clusters with `--auto-membership` have random IDs. Otherwise, a restore can give new data the
    // ID of the cluster that it is to replace.
    let stores = is_automatic || is_on(Mutant::VerdictStored);
    let heeds_minority = !is_serving && (is_automatic || is_on(Mutant::MinorityHolds));

    match (evidence.kind, evidence.has_quorum) {
        (Kind::OldCopy | Kind::Leftover, true) if stores => Verdict::Mark,
        // A short partition must not release an abandoned recovery on the cluster that serves.
        (Kind::Leftover, true) => Verdict::WaitForRestart,
        (Kind::OldCopy, false) if !heeds_minority => Verdict::Serve,
        _ if age_ms >= GRACE_MS => Verdict::Serve,
        _ => Verdict::Wait,
    }
}

/// What a member knows about itself when it compares histories.
pub struct Own<'a> {
    pub cluster: ClusterId,
    pub id: MemberId,
    /// It has every change that the member's history had committed when the others responded.
    pub members: &'a Membership,
    /// The peer URLs that it advertises.
    pub urls: &'a [String],
    /// The client URLs that it advertises.
    pub client_urls: &'a [String],
    /// Its `--initial-cluster`.
    pub list: &'a [Peer],
}

/// Returns the fault of a member that is or may be outdated, so that no recovery counts on it.
/// It has no variant of its own, because members reject a report with an unknown kind of fault.
pub fn fault() -> Fault {
    Fault::Files("its data is an old copy".to_owned())
}

/// Returns the best evidence in `others` that a sole voter runs on an old copy of its data.
pub fn of_old_copy(own: &Own, others: &[MemberReport]) -> Option<Evidence> {
    let gives_way = is_sole_voter(own.members, own.id) || is_on(Mutant::ForkStopsQuorum);
    if !gives_way || is_on(Mutant::OldCopyServes) {
        return None;
    }
    others.iter().filter_map(|other| testimony(own, other)).min_by_key(|it| !it.has_quorum)
}

fn testimony(own: &Own, other: &MemberReport) -> Option<Evidence> {
    // `--force-new-cluster` removes the others without telling them.
    let counts =
        runs(other, own.cluster) && other.member != own.id && !own.members.is_removed(other.member);
    let peer = other.own().filter(|_| counts)?;
    let is_listed = own.list.iter().any(|listed| listed.is_at(&peer.urls));
    let has_removed = other.removed.contains(&own.id);
    if !(expects(other, own) || has_removed && is_listed || is_on(Mutant::CloneStopsOriginal)) {
        return None;
    }

    let witness = peer.label();
    let cluster = own.cluster;
    let text = if has_removed {
        format!("{witness} knows that cluster {cluster} has removed this member")
    } else {
        // A history that has never had this member is the older one.
        other.members.iter().find(|peer| peer.id == own.id)?;
        let has_voted = |id| id == own.id || own.members.is_removed(id);
        let voter = other.voters().find(|voter| !has_voted(voter.id))?.label();
        format!(
            "{witness} runs cluster {cluster} with the voter {voter}, which this member's data \
             lacks"
        )
    };
    Some(Evidence { kind: Kind::OldCopy, witness, text, has_quorum: other.has_quorum() })
}

/// Returns whether the cluster of `other` has a member at the addresses of `own`. A copy that runs
/// elsewhere has published its own client URLs, even if nobody has updated its peer URLs.
fn expects(other: &MemberReport, own: &Own) -> bool {
    let Some(stored) = own.members.member(own.id) else { return false };
    let is_ours = |url| own.client_urls.contains(url) || stored.client_urls.contains(url);
    let mut here =
        other.members.iter().filter(|it| it.is_at(own.urls) || it.is_at(&stored.peer_urls));
    here.any(|peer| other.client_urls.get(&peer.id).is_none_or(|urls| urls.iter().all(is_ours)))
}

fn runs(member: &MemberReport, cluster: ClusterId) -> bool {
    member.cluster == cluster && member.is_running()
}

/// Returns whether `other` runs another history of this cluster, given its current `members`.
pub(crate) fn is_fork(cluster: ClusterId, members: &Membership, other: &MemberReport) -> bool {
    runs(other, cluster) && !knows(members, other.member)
}

/// Returns evidence that a process at `urls` takes part in Raft under the IDs of `own`, which does
/// not yet. Those URLs may also lead to `own` itself.
pub(crate) fn of_duplicate(
    own: &MemberReport,
    urls: &[String],
    others: &[MemberReport],
) -> Option<Evidence> {
    let is_original = |it: &&MemberReport| runs(it, own.cluster) && it.member == own.member;
    let original = others.iter().find(is_original).filter(|_| !is_on(Mutant::DuplicateStarts))?;

    let witness = own.member.to_string();
    let urls = urls.join(",");
    let text = format!("this member is a copy: another process runs as member {witness} at {urls}");
    Some(Evidence { kind: Kind::Duplicate, witness, text, has_quorum: original.has_quorum() })
}

/// Returns whether a cluster of several voters has done without the recovery of the sole voter
/// `own`, which would fence it.
pub(crate) fn has_done_without(other: &MemberReport, own: &MemberReport) -> bool {
    other.voters().count() > 1 && may_be_leftover(own, other)
}

/// Returns the best evidence that a larger cluster [`has_done_without`] a sole voter that has not
/// started Raft. A witness counts even without a quorum, because the start would fence it for good.
pub(crate) fn of_leftover(own: &MemberReport, others: &[MemberReport]) -> Option<Evidence> {
    // A cluster with a fenced member has already begun to give way.
    let is_fenced =
        |id| others.iter().any(|it| it.cluster == id && it.activity == Activity::Fenced);
    let counts = |it: &&MemberReport| it.has_quorum() || it.is_running() && !is_fenced(it.cluster);
    let found = others.iter().filter(counts).filter(|it| has_done_without(it, own));
    let other = found.min_by_key(|it| !it.has_quorum())?;

    let witness = other.own()?.label();
    let text = format!(
        "the data dir comes from a recovery that cluster {} has done without, and {witness} runs \
         that cluster",
        other.cluster
    );
    Some(Evidence { kind: Kind::Leftover, witness, text, has_quorum: other.has_quorum() })
}

pub fn is_sole_voter(members: &Membership, own: MemberId) -> bool {
    members.voters().map(|voter| voter.id).eq([own])
}

/// Returns whether a member was ever in this membership.
pub fn knows(members: &Membership, id: MemberId) -> bool {
    members.member(id).is_some() || members.is_removed(id)
}

/// The sender of a Raft message.
#[derive(Clone, Copy)]
pub struct Sender {
    pub id: MemberId,
    /// Whether it can be expected to send a report. A member that runs etcd sends none.
    pub reports: bool,
}

/// Returns whether a member drops the Raft messages of `sender`.
///
/// Raft would append another history to the member's own without noticing. Nothing is lost by this:
/// a sole voter needs nobody, and a voter whose leader has been replaced soon has none. A learner
/// holds no elections, so it would never find that out.
///
/// `leader` is 0 while the member has none. It is unknown too if it was added while the member was
/// away, and only its messages can change that.
pub fn ignores(members: &Membership, own: MemberId, leader: MemberId, sender: Sender) -> bool {
    if knows(members, sender.id) {
        return false;
    }
    if is_sole_voter(members, own) {
        // Without a report, only a heartbeat can show that this member has lost entries.
        return sender.reports;
    }
    let is_leader = leader == sender.id && !is_on(Mutant::NewLeaderIgnored);
    let has_other_leader = leader != MemberId(0) && !is_leader;
    has_other_leader
        && members.voters().any(|voter| voter.id == own)
        && !is_on(Mutant::StrangersHeard)
}

/// Returns the membership after all `entries` above `applied`, whether they are committed or not.
pub fn at_end_of_log(members: &Membership, applied: RaftIndex, entries: &[Entry]) -> Membership {
    let mut members = members.clone();
    for entry in entries {
        if RaftIndex(entry.index) > applied && entry.r#type == EntryType::EntryConfChange as i32 {
            members.replay(entry, |_| true);
        }
    }
    members
}
