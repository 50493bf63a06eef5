//! Stops a member that has founded its cluster empty, although a peer was restored.
//!
//! etcd's tool writes the same IDs and first entries as a founding, so Raft sees matching logs and
//! sends no snapshot. Only the revisions show the difference. Ours [changes the
//! IDs](crate::rules::restored), but a majority of empty members would then serve without that
//! peer. An empty member is checked before its first publication, so it has never served, and one
//! peer can stop it.

use api::ids::{MemberId, RaftIndex};
use apply::Shared;
use mutants::{Mutant, is_on};

use super::{Outdated, PAUSE_MS, Running, Stop};
use crate::{
    reports::{MemberReport, Peer},
    rules::survey::Seen,
};

/// The time for a peer that takes part in Raft to send its report. Its disk may be slow.
const PRESENT_MS: u64 = 7_000;
/// The time for any other peer. Its host may not exist yet.
const ABSENT_MS: u64 = 200;

/// A member that starts with committed entries, began empty, and has never served.
#[derive(Clone, Copy)]
pub struct Founder {
    /// The member knows its peers once it has applied this entry.
    commit: RaftIndex,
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

        (began_empty && !is_published && commit.0 > 0).then_some(Founder { commit })
    }

    pub(super) async fn check(self, host: &impl Running) -> Result<(), Stop> {
        // With a leader, enough peers run for this member to serve.
        let leader = host.await_leader(self.commit).await;
        check_empty(host, leader).await
    }
}

/// Fails if a peer has revisions that the Raft log does not produce on this member.
async fn check_empty(host: &impl Running, leader: MemberId) -> Result<(), Stop> {
    let Some(before) = host.report().await.filter(|own| !is_published(own)) else {
        return Ok(());
    };
    let others = ask_peers(host, leader).await;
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

/// Returns the reports of the other members that run in this cluster, or in a restore of it.
async fn ask_peers(host: &impl Running, leader: MemberId) -> Vec<MemberReport> {
    let view = host.view().await;
    let others = view.peers().into_iter().filter(|peer| peer.id != view.member);
    let (present, absent) = others.partition(|peer| peer.id == leader || view.is_present(peer.id));
    let (mut seen, _) = host.survey(present, PRESENT_MS).await;
    seen.extend(host.survey(absent, ABSENT_MS).await.0);

    let report_of = |seen: &Seen| {
        let report = seen.report.as_ref().filter(|it| it.is_running())?;
        let is_member = report.cluster == view.cluster && report.member == seen.peer.id;
        let is_restored = report.cluster.is_sibling_of(view.cluster) && seen.running().is_some();
        (is_member || is_restored).then(|| report.clone())
    };
    seen.iter().filter_map(report_of).collect()
}

fn is_published(own: &MemberReport) -> bool {
    own.client_urls.contains_key(&own.member)
}

/// Compares a member that has caught up with the earlier reports of its peers.
fn refusal(own: &MemberReport, others: &[MemberReport]) -> Option<Outdated> {
    if is_published(own) {
        return None;
    }

    // A peer that has committed even more entries has another log, which proves nothing. Neither
    // does a restored one beside a cluster that has been written to.
    let is_witness = |it: &&MemberReport| match it.cluster == own.cluster {
        true => it.commit <= own.commit && it.revision > own.revision,
        false => own.revision <= 1 && it.revision > 1,
    };
    let witness = others.iter().find(is_witness)?;
    let name = witness.own().map_or_else(|| witness.member.to_string(), Peer::label);
    let detail = match witness.cluster == own.cluster {
        true => format!(
            "the same Raft log has led to revision {} there, and only to {} here",
            witness.revision, own.revision
        ),
        false => format!(
            "to join cluster {}, it only needs an empty data directory again",
            witness.cluster
        ),
    };
    let evidence = format!("it started empty, while {name} started with restored data: {detail}");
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

        let restored = MemberReport { cluster: api::ids::ClusterId(0x1000), ..at(3, 8) };
        assert!(refusal(&at(9, 1), std::slice::from_ref(&restored)).is_some());
        assert_eq!(refusal(&own, &[restored]), None);

        own.client_urls.insert(own.member, vec!["http://own:2379".to_owned()]);
        assert_eq!(refusal(&own, &[at(9, 6)]), None);
    }
}
