//! Stops a member that has founded its cluster with other data than its peers: empty among restored
//! ones, or restored beside ones that were not.
//!
//! A restore writes the same IDs and first entries as a founding, so Raft sees matching logs and
//! sends no snapshot. Only the revisions show the difference. An empty member is checked before its
//! first publication, so it has never served, and one peer can stop it.
//!
//! A restored member replays its former publication while it catches up, so it is checked at every
//! start until its first Raft snapshot. It stops only if a majority of the voters share other data,
//! so that the cluster keeps its quorum.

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
    /// It waits this long for the report of a peer that takes part in Raft.
    Restored(u64),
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
            voters > 2 && recorded.0 == voters as u64 && !is_on(Mutant::LoneRestoreServes);

        let origin = match is_published {
            false if began_empty => Origin::Empty,
            false if is_restored => Origin::Restored(PRESENT_MS),
            // A member that may have served does not wait for a slow peer.
            true if is_restored && !is_on(Mutant::RestoreCheckedOnce) => {
                Origin::Restored(REPORT_MS)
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
            Origin::Restored(present_ms) => {
                let earlier = ask_peers(host, leader, present_ms).await;
                check_restored(host, self.commit, &earlier).await
            }
        }
    }
}

/// Fails if the same Raft log has led to another revision on the peers, which have served already.
/// On the restored data, puts lead to a higher one, and transactions that compare to a lower one.
async fn check_restored(
    host: &impl Running,
    commit: RaftIndex,
    earlier: &[MemberReport],
) -> Result<(), Stop> {
    // One peer is never a majority.
    if earlier.len() < 2 {
        return Ok(());
    }

    while !host.confirm_read().await {
        host.sleep(PAUSE_MS).await;
        host.await_leader(commit).await;
    }
    let Some(own) = host.report().await else { return Ok(()) };
    // The cluster may have grown since the restore.
    let majority = own.voters().count() / 2 + 1;

    let higher = earlier.iter().filter(|it| it.commit <= own.commit && it.revision > own.revision);
    if let Some(witness) = witness(higher, majority) {
        return Err(restored_alone(&own, witness));
    }
    if earlier.iter().filter(|it| it.revision < own.revision).count() < majority {
        return Ok(());
    }

    // A peer may only be behind, unless it has confirmed a read since this member's report.
    let urls = earlier.iter().filter_map(MemberReport::own).flat_map(|it| it.urls.clone());
    let later = reports(host, &Vec::from_iter(urls), Query::Quorum).await;
    let peers = later.iter().filter(|it| it.cluster == own.cluster && it.member != own.member);
    let lower = peers.filter(|it| it.has_quorum() && it.revision < own.revision);
    witness(lower, majority).map_or(Ok(()), |it| Err(restored_alone(&own, it)))
}

/// Returns one of the voters among `peers`, if a `majority` of them may have the same data. One
/// that has never served does not count, because it may be an empty founder, which stops itself.
fn witness<'r>(
    peers: impl Iterator<Item = &'r MemberReport>,
    majority: usize,
) -> Option<&'r MemberReport> {
    let is_learner = |it: &MemberReport| it.own().is_some_and(|own| own.is_learner);
    let voters = peers.filter(|it| is_published(it) && !is_learner(it));
    // A member with several peer URLs has sent several reports.
    let voters: BTreeMap<_, _> = voters.map(|it| (it.member, it)).collect();

    let agreeing = |one: &MemberReport| voters.values().filter(|it| may_agree(one, it)).count();
    voters.values().copied().find(|it| agreeing(it) >= majority)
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

    #[test]
    fn only_a_majority_of_published_voters_with_the_same_data_stops_a_restored_member() {
        let at = |id, index, revision| MemberReport {
            member: MemberId(id),
            commit: RaftIndex(index),
            applied: RaftIndex(index),
            revision,
            client_urls: [(MemberId(id), vec!["http://peer:2379".to_owned()])].into(),
            ..MemberReport::default()
        };
        let stops = |other| witness([at(2, 30, 20), other].iter(), 2).is_some();
        assert!(stops(at(3, 30, 20)));
        assert!(stops(at(3, 27, 17)), "it is merely behind");
        assert!(!stops(at(3, 28, 17)), "it has a third snapshot");
        assert!(!stops(at(2, 30, 20)), "it is the same member");

        assert!(!stops(MemberReport { client_urls: Default::default(), ..at(3, 30, 20) }));
        let members = vec![Peer { id: MemberId(3), is_learner: true, ..Peer::default() }];
        assert!(!stops(MemberReport { members, ..at(3, 30, 20) }));
    }
}
