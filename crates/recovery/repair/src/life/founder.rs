//! Stops a member that has founded its cluster with other data than its peers: empty among restored
//! ones, or restored beside ones that were not.
//!
//! A restore writes the same IDs and first entries as a founding, so Raft sees matching logs and
//! sends no snapshot. Only the revisions show the difference. The check precedes the member's
//! publication, so a member that is not published has never served, and one peer can stop it.
//!
//! A member that was restored alone replays its former publication while it catches up. After a
//! restart it cannot tell whether it has served, and stops only if a majority shares other data.

use std::collections::BTreeMap;

use api::ids::{MemberId, RaftIndex};
use apply::Shared;
use mutants::{Mutant, is_on};

use super::{Outdated, PAUSE_MS, Query, REPORT_MS, Running, Stop, reports};
use crate::reports::{MemberReport, Peer};

/// The time for a peer that takes part in Raft to send its report. Its disk may be slow.
const PRESENT_MS: u64 = 7_000;
/// The time for any other peer. Its host may not exist yet.
const ABSENT_MS: u64 = 200;

/// A member that starts with committed entries, and may never have served.
#[derive(Clone, Copy)]
pub struct Founder {
    /// The member knows its peers once it has applied this entry.
    commit: RaftIndex,
    origin: Origin,
}

#[derive(Clone, Copy)]
enum Origin {
    Empty,
    /// It takes this many voters with other data to stop the member.
    Restored {
        witnesses: usize,
    },
}

impl Founder {
    /// Examines a member before it starts Raft. `recorded` is the index of its WAL's last snapshot
    /// record, and `commit` is its commit index.
    pub fn of(
        own: MemberId,
        state: &Shared,
        recorded: RaftIndex,
        commit: RaftIndex,
    ) -> Option<Founder> {
        let revision = state.store.revision();
        let members = state.membership();
        let is_published = members.member(own).is_some_and(|it| !it.client_urls.is_empty());

        // An earlier process may have applied its peers' writes, and ended before its verdict. A
        // restore would have left a snapshot record.
        let is_empty = revision <= 1 && members.cluster_version().is_none();
        let began_empty = is_empty || recorded.0 == 0 && !is_on(Mutant::FounderCheckedOnce);

        // The snapshot of a restore has one entry for each member.
        let voters = members.voters().count();
        let is_restored =
            voters > 1 && recorded.0 == voters as u64 && !is_on(Mutant::LoneRestoreServes);

        let origin = match is_published {
            false if began_empty => Origin::Empty,
            false if is_restored => Origin::Restored { witnesses: 1 },
            true if is_restored && voters > 2 && !is_on(Mutant::RestoreCheckedOnce) => {
                Origin::Restored { witnesses: voters / 2 + 1 }
            }
            _ => return None,
        };
        (commit.0 > 0).then_some(Founder { commit, origin })
    }

    pub(super) async fn check(self, host: &impl Running) -> Result<(), Stop> {
        // With a leader, enough peers run for this member to serve.
        let leader = host.await_leader(self.commit).await;
        match self.origin {
            Origin::Empty => check_empty(host, leader).await,
            Origin::Restored { witnesses } => {
                check_restored(host, leader, self.commit, witnesses).await
            }
        }
    }
}

/// Fails if the same Raft log has led to another revision on the peers, which have served already.
/// On the restored data, puts lead to a higher one, and transactions that compare to a lower one.
async fn check_restored(
    host: &impl Running,
    leader: MemberId,
    commit: RaftIndex,
    needed: usize,
) -> Result<(), Stop> {
    // A member that may have served does not wait for a slow peer.
    let limit_ms = if needed > 1 { REPORT_MS } else { PRESENT_MS };
    let earlier = ask_peers(host, leader, limit_ms).await;
    if earlier.len() < needed {
        return Ok(());
    }

    while !host.confirm_read().await {
        host.sleep(PAUSE_MS).await;
        host.await_leader(commit).await;
    }
    let Some(own) = host.report().await else { return Ok(()) };
    if let Some(witness) = higher_witness(&own, &earlier, needed) {
        return Err(restored_alone(&own, witness));
    }
    if earlier.iter().any(|other| other.revision >= own.revision) {
        return Ok(());
    }

    // A peer may only be behind, unless it has confirmed a read since this member's report.
    let urls = earlier.iter().filter_map(MemberReport::own).flat_map(|it| it.urls.clone());
    let later = reports(host, &Vec::from_iter(urls), Query::Quorum).await;
    lower_witness(&own, &later, needed).map_or(Ok(()), |it| Err(restored_alone(&own, it)))
}

/// Returns a peer that has served, and had a higher revision before the member caught up. The other
/// peers must be higher too, or may merely be behind that one.
fn higher_witness<'r>(
    own: &MemberReport,
    earlier: &'r [MemberReport],
    needed: usize,
) -> Option<&'r MemberReport> {
    let is_higher = |it: &MemberReport| it.commit <= own.commit && it.revision > own.revision;
    let witness = one_witness(earlier.iter().filter(|it| is_higher(it)), needed)?;
    earlier.iter().all(|it| is_higher(it) || may_agree(it, witness)).then_some(witness)
}

/// Returns a peer that has served, if all peers have lower revisions after the member's report. One
/// that has never served is an empty founder, which stops itself.
fn lower_witness<'r>(
    own: &MemberReport,
    later: &'r [MemberReport],
    needed: usize,
) -> Option<&'r MemberReport> {
    let peers = later.iter().filter(|it| it.cluster == own.cluster && it.member != own.member);
    if peers.clone().any(|it| it.revision >= own.revision) {
        return None;
    }
    one_witness(peers.filter(|it| it.has_quorum()), needed)
}

/// Returns one of the published voters among `peers`, if as many as `needed` may have the same
/// data. A member with several peer URLs has sent several reports.
fn one_witness<'r>(
    peers: impl Iterator<Item = &'r MemberReport>,
    needed: usize,
) -> Option<&'r MemberReport> {
    let is_learner = |it: &MemberReport| it.own().is_some_and(|own| own.is_learner);
    let voters = peers.filter(|it| is_published(it) && !is_learner(it));
    let witnesses: BTreeMap<_, _> = voters.map(|it| (it.member, it)).collect();
    let agreeing = |one: &MemberReport| witnesses.values().filter(|it| may_agree(one, it)).count();
    witnesses.values().copied().find(|it| agreeing(it) >= needed)
}

/// Returns whether the entries between two reports can explain the difference of their revisions.
/// An entry raises the revision by at most one.
fn may_agree(one: &MemberReport, other: &MemberReport) -> bool {
    let (low, high) = if one.revision < other.revision { (one, other) } else { (other, one) };
    high.revision.abs_diff(low.revision) <= high.commit.0.saturating_sub(low.applied.0)
}

fn restored_alone(own: &MemberReport, witness: &MemberReport) -> Stop {
    let name = witness.own().map_or_else(|| witness.member.to_string(), Peer::label);
    let evidence = format!(
        "it was restored, while {name} was not, or from another snapshot: the same Raft log has led \
         to revision {} here, and to {} there; its data now mixes both, so keep the snapshot, and \
         if that is the data that you want, stop all members and restore each of them from it",
        own.revision, witness.revision
    );
    Stop::Outdated(Outdated { evidence, is_sole_voter: false })
}

/// Fails if a peer has revisions that the Raft log does not produce on this member.
async fn check_empty(host: &impl Running, leader: MemberId) -> Result<(), Stop> {
    let Some(before) = host.report().await.filter(|own| !is_published(own)) else {
        return Ok(());
    };
    let others = ask_peers(host, leader, PRESENT_MS).await;
    if others.iter().all(|other| other.revision <= before.revision) {
        return Ok(());
    }

    // After a linearizable read, the member has applied every entry that the reports reflect.
    while !host.confirm_read().await {
        host.sleep(PAUSE_MS).await;
    }
    let Some(mut own) = host.report().await else { return Ok(()) };
    if is_on(Mutant::FounderComparesEarly) {
        own.revision = before.revision;
    }
    refusal(&own, &others).map_or(Ok(()), |note| Err(Stop::Outdated(note)))
}

/// Returns the reports of the other members that run in this cluster.
async fn ask_peers(host: &impl Running, leader: MemberId, present_ms: u64) -> Vec<MemberReport> {
    let view = host.view().await;
    let others = view.peers().into_iter().filter(|peer| peer.id != view.member);
    let (present, absent) = others.partition(|peer| peer.id == leader || view.is_present(peer.id));
    let (mut seen, _) = host.survey(present, present_ms).await;
    seen.extend(host.survey(absent, ABSENT_MS).await.0);

    let own_reports =
        seen.into_iter().filter_map(|it| it.report.filter(|r| r.member == it.peer.id));
    own_reports.filter(|it| it.cluster == view.cluster && it.is_running()).collect()
}

fn is_published(own: &MemberReport) -> bool {
    own.client_urls.contains_key(&own.member)
}

/// Compares a member that has caught up with the earlier reports of its peers.
fn refusal(own: &MemberReport, others: &[MemberReport]) -> Option<Outdated> {
    if is_published(own) {
        return None;
    }

    // A peer that has committed even more entries has another log, which proves nothing.
    let witness = others.iter().find(|it| it.commit <= own.commit && it.revision > own.revision)?;
    let name = witness.own().map_or_else(|| witness.member.to_string(), Peer::label);
    let evidence = format!(
        "it started empty, while {name} started with restored data: the same Raft log has led to \
         revision {} there, and only to {} here",
        witness.revision, own.revision
    );
    Some(Outdated { evidence, is_sole_voter: false })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::Activity;

    #[test]
    fn only_a_higher_revision_for_the_same_log_stops_an_unpublished_member() {
        let at = |commit, revision| MemberReport {
            commit: RaftIndex(commit),
            revision,
            ..MemberReport::default()
        };
        let mut own = at(9, 5);
        assert_eq!(refusal(&own, &[at(9, 5), at(8, 4), at(10, 6)]), None);
        assert!(refusal(&own, &[at(9, 5), at(9, 6)]).is_some());

        own.client_urls.insert(own.member, vec!["http://own:2379".to_owned()]);
        assert_eq!(refusal(&own, &[at(9, 6)]), None);
    }

    fn peer(id: u64, revision: i64, activity: Activity) -> MemberReport {
        MemberReport {
            member: MemberId(id),
            revision,
            activity,
            client_urls: [(MemberId(id), vec!["http://peer:2379".to_owned()])].into(),
            ..MemberReport::default()
        }
    }

    #[test]
    fn only_peers_that_have_served_and_all_have_another_revision_stop_a_restored_member() {
        let own = peer(1, 14, Activity::Running);
        let lower = peer(2, 8, Activity::InQuorum);
        assert!(lower_witness(&own, std::slice::from_ref(&lower), 1).is_some());

        let unpublished = MemberReport { client_urls: Default::default(), ..lower.clone() };
        assert_eq!(lower_witness(&own, &[unpublished], 1), None);
        assert_eq!(lower_witness(&own, &[peer(2, 8, Activity::Running)], 1), None);
        assert_eq!(lower_witness(&own, &[lower, peer(3, 14, Activity::InQuorum)], 1), None);

        let higher = peer(2, 20, Activity::Running);
        assert!(higher_witness(&own, std::slice::from_ref(&higher), 1).is_some());
        let of_longer_log = MemberReport { commit: RaftIndex(1), ..higher.clone() };
        assert_eq!(higher_witness(&own, &[of_longer_log], 1), None);
        assert_eq!(higher_witness(&own, &[higher, peer(3, 14, Activity::Running)], 1), None);
    }

    #[test]
    fn one_peer_does_not_stop_a_restored_member_that_may_have_served() {
        let own = peer(1, 14, Activity::Running);
        let lower = |id| peer(id, 8, Activity::InQuorum);
        assert!(lower_witness(&own, &[lower(2), lower(3)], 2).is_some());
        assert_eq!(lower_witness(&own, &[lower(2), lower(2)], 2), None);
        assert_eq!(lower_witness(&own, &[lower(2), peer(3, 8, Activity::Running)], 2), None);

        let higher = |id| peer(id, 20, Activity::Running);
        assert!(higher_witness(&own, &[higher(2), higher(3)], 2).is_some());
        let members = vec![Peer { id: MemberId(3), is_learner: true, ..Peer::default() }];
        let learner = MemberReport { members, ..higher(3) };
        assert_eq!(higher_witness(&own, &[higher(2), learner], 2), None);

        let of_third_snapshot = peer(3, 17, Activity::Running);
        assert_eq!(higher_witness(&own, &[higher(2), of_third_snapshot], 2), None);
    }

    #[test]
    fn a_peer_that_is_behind_does_not_vouch_for_a_restored_member() {
        let at = |id, index, revision| MemberReport {
            commit: RaftIndex(index),
            applied: RaftIndex(index),
            ..peer(id, revision, Activity::Running)
        };
        let own = at(1, 30, 14);
        assert!(higher_witness(&own, &[at(2, 30, 20), at(3, 22, 12)], 1).is_some());
        assert_eq!(higher_witness(&own, &[at(2, 30, 20), at(3, 28, 12)], 1), None);
    }
}
