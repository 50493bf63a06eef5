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
use apply::{Payload, RequestKind};
use membership::Membership;
use mutants::{Mutant, is_on};

use crate::{
    reports::{Activity, Fault, MemberReport, Peer},
    rules::fence::{fork, may_be_leftover},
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
    pub cluster: ClusterId,
    /// The peer URLs of the members of its cluster.
    pub peer_urls: Vec<String>,
    pub text: String,
    /// Without a quorum, the witness may itself be left over from an earlier cluster.
    pub has_quorum: bool,
}

impl Evidence {
    pub(crate) fn new(kind: Kind, other: &MemberReport, witness: String, text: String) -> Evidence {
        let cluster = other.cluster;
        let peer_urls = other.members.iter().flat_map(|peer| peer.urls.clone()).collect();
        Evidence { kind, witness, cluster, peer_urls, text, has_quorum: other.has_quorum() }
    }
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
        (Kind::Leftover, true) if !is_on(Mutant::LeftoverReleased) => Verdict::WaitForRestart,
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
    Some(Evidence::new(Kind::OldCopy, other, witness, text))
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
    Some(Evidence::new(Kind::Duplicate, original, witness, text))
}

/// Returns whether `own` is a survivor whose data no client has changed since its recovery.
/// `entries` are the end of its Raft log, and include all that `own.revision` does not reflect.
///
/// The revision counts only if the log does not reach back to the recovery, because it also rises
/// when a lease expires.
pub fn is_unwritten(own: &MemberReport, entries: &[Entry]) -> bool {
    let Some(recovery) = own.recoveries.last() else { return false };
    let snapshot = recovery.point.index.next();
    let has_whole_log = own.unused_recovery().is_some()
        || entries.first().is_some_and(|first| RaftIndex(first.index) == snapshot.next());
    (has_whole_log || own.is_at_start_revision()) && !entries.iter().any(may_change_data)
}

/// Returns whether an entry may have changed keys of either API, users or roles.
fn may_change_data(entry: &Entry) -> bool {
    use RequestKind::*;
    match Payload::decode(entry) {
        // Members write below `/0`.
        Ok(Payload::V2(request)) => {
            !request.path.starts_with(b"/0") && !matches!(&request.method[..], b"SYNC" | b"QGET")
        }
        Ok(Payload::Request(request)) => matches!(
            RequestKind::of(&request),
            Put | DeleteRange
                | Txn
                | AuthEnable
                | AuthDisable
                | AuthUserAdd
                | AuthUserDelete
                | AuthUserChangePassword
                | AuthUserGrantRole
                | AuthUserRevokeRole
                | AuthRoleAdd
                | AuthRoleDelete
                | AuthRoleGrantPermission
                | AuthRoleRevokePermission
        ),
        _ => false,
    }
}

/// Returns whether the cluster of `other` has done without the recovery of the sole voter `own`,
/// which would fence it.
fn has_done_without(other: &MemberReport, own: &MemberReport) -> bool {
    // What counts is whom it would fence once it has started.
    let started = MemberReport { activity: Activity::Running, ..own.clone() };
    may_be_leftover(&started, other)
}

/// Returns whether `other` runs a twin that has parted from `own` at its last recovery.
fn runs_later_twin(other: &MemberReport, own: &MemberReport) -> bool {
    let parting = fork(&own.recoveries, &other.recoveries).map(|(ours, _)| ours);
    parting == own.recoveries.last() && has_done_without(other, own)
}

/// Returns whether a quorum in the cluster of `other` would show that `own` is a leftover.
pub(crate) fn may_hold(other: &MemberReport, own: &MemberReport, is_unwritten: bool) -> bool {
    other.voters().count() > 1 && has_done_without(other, own)
        || is_unwritten && (runs_origin(other, own) || runs_later_twin(other, own))
}

/// Returns whether `other` runs the cluster that `own` was recovered from.
///
/// No recovery is carried out beside a quorum of that cluster, even with `--force`, so a quorum has
/// returned since. The exception is one of members that were started without their data, and so
/// have never seen the survivor start. As in the plan, their keys count unless it was forced.
fn runs_origin(other: &MemberReport, own: &MemberReport) -> bool {
    let Some(recovery) = own.recoveries.last() else { return false };
    let is_refounded = recovery.had_published
        && !other.client_urls.contains_key(&recovery.survivor)
        && !other.removed.contains(&recovery.survivor);
    let is_given_up = other.revision <= 1 || recovery.overruled.contains(&recovery.from);
    let is_overruled = is_refounded && is_given_up && !is_on(Mutant::ForcedSurvivorWaits);
    runs(other, recovery.from) && !is_overruled && !is_on(Mutant::UnusedSurvivorStarts)
}

/// Returns the best evidence that a sole voter that has not started Raft is a leftover.
///
/// A cluster of several voters that [`has_done_without`] it counts even without a quorum, because
/// the start would fence it for good. One that counts only because `own` [`is_unwritten`] needs a
/// quorum, because every recovery leaves members of its origin behind.
pub(crate) fn of_leftover(
    own: &MemberReport,
    is_unwritten: bool,
    others: &[MemberReport],
) -> Option<Evidence> {
    // A cluster with a fenced member has already begun to give way.
    let is_fenced =
        |id| others.iter().any(|it| it.cluster == id && it.activity == Activity::Fenced);
    let counts = |it: &&MemberReport| it.has_quorum() || it.is_running() && !is_fenced(it.cluster);
    let is_witness =
        |it: &&MemberReport| counts(it) && may_hold(it, own, is_unwritten && it.has_quorum());
    let other = others.iter().filter(is_witness).min_by_key(|it| !it.has_quorum())?;

    let witness = other.own().map_or_else(|| other.member.to_string(), Peer::label);
    let text = format!(
        "the data dir comes from a recovery that cluster {} has done without, and {witness} runs \
         that cluster",
        other.cluster
    );
    Some(Evidence::new(Kind::Leftover, other, witness, text))
}

pub fn is_sole_voter(members: &Membership, own: MemberId) -> bool {
    members.voters().map(|voter| voter.id).eq([own])
}

/// Returns whether a member was ever in this membership.
pub fn knows(members: &Membership, id: MemberId) -> bool {
    members.member(id).is_some() || members.is_removed(id)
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
