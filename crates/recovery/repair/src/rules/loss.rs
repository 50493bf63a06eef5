//! Finds the writes that a fenced member has and the recovered cluster lacks.

use std::fmt;

use api::{
    ids::{MemberId, RaftIndex},
    raftpb::ConfState,
};
use membership::{Member, Membership};

use crate::{
    readers::{summary::Summary, tail::removes},
    reports::{MemberReport, Position, Recovery},
    rules::{fence::fork, force, outdated},
};

/// What would be lost with a fenced member's data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// The number of committed writes that the recovered cluster lacks.
    pub writes: u64,
    /// The number of further writes that the member does not know to be committed. A member learns
    /// of a commit after the client does, so these may have been acknowledged too.
    pub unconfirmed: u64,
    /// Whether there may be more, because the WAL lacks entries after the recovery point or that
    /// point is unknown.
    pub is_partial: bool,
}

impl Loss {
    /// Returns whether the member is known to have no write that the recovered cluster lacks.
    pub fn is_none(&self) -> bool {
        *self == Loss::default()
    }
}

impl fmt::Display for Loss {
    /// Completes a sentence whose subject is the member.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Loss { writes, unconfirmed, is_partial } = *self;
        let noun = |count| if count == 1 { "write" } else { "writes" };
        let least = if is_partial { "at least " } else { "" };
        match (writes, unconfirmed) {
            (0, 0) if is_partial => f.write_str("may hold writes")?,
            (0, 0) => f.write_str("holds no writes")?,
            (_, 0) => write!(f, "holds {least}{writes} committed {}", noun(writes))?,
            (0, count) => write!(f, "holds {least}{count} possibly acknowledged {}", noun(count))?,
            (_, count) => write!(
                f,
                "holds {least}{writes} committed {} and {count} possibly acknowledged {}",
                noun(writes),
                noun(count)
            )?,
        }
        f.write_str(" that the recovered cluster lacks")
    }
}

/// The part of a member's history that the recovered cluster shares.
enum Shared<'a> {
    /// The entries that this recovery of the member's cluster has kept.
    Kept(&'a Recovery),
    /// None of the entries in the member's Raft log, which has an origin of its own.
    Nothing {
        /// The index after which that Raft log began.
        start: RaftIndex,
        /// The number of revisions before `start` that are lost too, unless nothing before it is
        /// lost.
        inherited: Option<u64>,
    },
    /// No record relates the two, neither the WAL nor the backend can be read, or the member [is an
    /// old copy](is_old_copy).
    Unknown,
}

impl<'a> Shared<'a> {
    fn of(own: &MemberReport, log: Option<&Summary>, winner: &'a [Recovery]) -> Shared<'a> {
        let is_unreadable = log.is_none() && own.fault.is_some() && own.applied == RaftIndex(0);
        if is_unreadable || is_old_copy(own, log, winner) {
            return Shared::Unknown;
        }
        if let Some(recovery) = winner.iter().find(|recovery| recovery.from == own.cluster) {
            return match recovery.had_published && never_saw_start(own, log, recovery.survivor) {
                true => Shared::Nothing { start: RaftIndex(0), inherited: None },
                false => Shared::Kept(recovery),
            };
        }
        match (fork(&own.recoveries, winner), own.recoveries.last()) {
            (Some((ours, theirs)), Some(last)) => {
                let is_covered = ours == last && theirs.keeps(ours.point);
                let ahead = ours.revision.saturating_sub(theirs.revision).max(0).unsigned_abs();
                Shared::Nothing {
                    start: last.point.index.next(),
                    inherited: (!is_covered).then_some(ahead),
                }
            }
            _ => Shared::Unknown,
        }
    }

    fn lost(&self, log: &Summary) -> Vec<RaftIndex> {
        let is_lost = |write: &&Position| match self {
            Shared::Kept(recovery) => !recovery.keeps(**write),
            Shared::Nothing { .. } => true,
            Shared::Unknown => false,
        };
        log.writes.iter().filter(is_lost).map(|write| write.index).collect()
    }
}

/// Returns whether `survivor` is a member that has never started in the history of `own`. Members
/// that lost their data and were started with their original flags form such a history under the
/// old cluster ID.
fn never_saw_start(own: &MemberReport, log: Option<&Summary>, survivor: MemberId) -> bool {
    let members = last_members(own.members.iter().map(Member::from), own, log);
    log.is_some()
        && !own.client_urls.contains_key(&survivor)
        && members.member(survivor).is_some_and(|it| it.client_urls.is_empty())
}

/// Returns the membership at the end of the member's Raft log, starting from the `known` members.
fn last_members(
    known: impl IntoIterator<Item = Member>,
    own: &MemberReport,
    log: Option<&Summary>,
) -> Membership {
    let mut members = Membership::from_members(own.cluster, usize::MAX, known);
    log.iter().flat_map(|log| &log.about_members).for_each(|it| members.replay(it, |_| true));
    members
}

/// Returns the members in the backend or, if that is unreadable, their IDs in the WAL's snapshot.
fn known_members(own: &MemberReport, log: Option<&Summary>) -> Vec<Member> {
    let Some(log) = log.filter(|_| own.members.is_empty()) else {
        return own.members.iter().map(Member::from).collect();
    };
    let ConfState { voters, learners, .. } = &log.first_members;
    let member = |id: &u64| Member {
        id: MemberId(*id),
        is_learner: learners.contains(id),
        ..Member::default()
    };
    voters.iter().chain(learners).map(member).collect()
}

/// Returns the Raft log unless it ends before the backend's last entry, as after a rollback of the
/// WAL alone. The report then has no last entry.
fn whole<'a>(own: &MemberReport, log: Option<&'a Summary>) -> Option<&'a Summary> {
    log.filter(|_| own.last.is_some())
}

/// Returns the index up to which only the backend shows what the member has.
fn last_unread(own: &MemberReport, log: Option<&Summary>) -> RaftIndex {
    whole(own, log).map_or(own.applied, |log| log.first.index)
}

/// Returns whether the member's cluster has continued without this data, while the member could
/// commit by itself. It may have other entries than the survivor under the same indexes and terms.
pub fn is_old_copy(own: &MemberReport, log: Option<&Summary>, winner: &[Recovery]) -> bool {
    let log = whole(own, log);
    let members = last_members(known_members(own, log), own, log);
    let is_sole_voter = outdated::is_sole_voter(&members, own.member);
    let is_stranger = |id| !own.removed.contains(&id) && !outdated::knows(&members, id);

    // A sole voter has added every member, and stored every committed entry.
    let last = own.last.map_or(own.applied, |it| it.index);
    let has_continued = |recovery: &Recovery| {
        let mut writes = log.iter().flat_map(|log| &log.writes);
        recovery.survivor == own.member
            || is_stranger(recovery.survivor)
            || last < recovery.committed
            || writes.any(|it| it.index <= recovery.committed && it.term > recovery.point.term)
    };

    let mut recoveries = winner.iter().filter(|it| it.from == own.cluster);
    recoveries.any(|it| is_sole_voter && has_continued(it) || was_forced(own, log, it))
}

/// Returns whether the recovery seems to have kept writes that the member made in a later term
/// than its removal of the survivor. Unless the survivor has received them before the removal took
/// effect, it has its own entries there, as after `--force-new-cluster` beyond a partition.
fn was_forced(own: &MemberReport, log: Option<&Summary>, recovery: &Recovery) -> bool {
    let mut changes = log.iter().flat_map(|log| &log.about_members);
    if let Some(removal) = changes.find(|entry| removes(entry, recovery.survivor)) {
        // A survivor that has the removal is no longer published when its recovery is recorded. A
        // forced one has removed this member instead, and so does not expect it.
        let is_expected = recovery.expected.iter().any(|it| it.peer.id == own.member);
        let has_removal = is_expected && !recovery.had_published;
        let is_forced = force::may_have_added(removal) || changes.any(force::may_have_added);
        if has_removal && !is_forced {
            return false;
        }

        let term = Position::of(removal).term;
        let mut writes = log.iter().flat_map(|log| &log.writes);
        return writes.any(|write| write.term > term && recovery.keeps(*write));
    }

    // The backend does not show which writes have followed the removal.
    let unread = last_unread(own, log);
    own.removed.contains(&recovery.survivor)
        && unread > RaftIndex(0)
        && unread <= recovery.point.index
}

/// Compares a fenced member with the cluster that the recoveries `winner` led to. `log` is `None`
/// if the member's WAL cannot be read, in which case only its backend is considered.
pub fn assess(own: &MemberReport, log: Option<&Summary>, winner: &[Recovery]) -> Loss {
    if own.applied == RaftIndex(0)
        && log.is_some_and(|log| log.first.index == RaftIndex(0) && !log.has_entries)
    {
        return Loss::default();
    }

    let shared = Shared::of(own, log, winner);
    let lost = log.map(|log| shared.lost(log)).unwrap_or_default();
    let committed = lost.iter().filter(|index| **index <= own.commit).count();
    let writes = committed as u64;
    let unconfirmed = (lost.len() - committed) as u64;

    let unread = last_unread(own, log);
    match shared {
        Shared::Kept(recovery) => {
            let is_complete = match whole(own, log) {
                Some(log) => recovery.keeps(log.first),
                None => unread <= recovery.point.index && own.revision <= recovery.revision,
            };
            let revisions = own.revision.saturating_sub(recovery.revision).max(0).unsigned_abs();
            let writes = if is_complete { writes } else { writes.max(revisions) };
            Loss { writes, unconfirmed, is_partial: !is_complete }
        }
        Shared::Nothing { start, inherited } => Loss {
            writes: writes + inherited.unwrap_or(0),
            unconfirmed,
            is_partial: unread > start || inherited.is_some(),
        },
        Shared::Unknown => Loss { is_partial: true, ..Loss::default() },
    }
}

/// Returns the ascending indexes of the entries that [`assess`] counts. Those up to `own.commit`
/// are committed.
pub fn lost_writes(own: &MemberReport, log: &Summary, winner: &[Recovery]) -> Vec<RaftIndex> {
    Shared::of(own, Some(log), winner).lost(log)
}
