//! Decides under which addresses and in which role a replaced member returns. It does no I/O.

use api::ids::MemberId;
use repair::{reports::Peer, rules::loss::Loss};

/// What the cluster and the data dir say.
#[derive(Default)]
pub(super) struct Evidence {
    pub(super) old: MemberId,
    /// The membership, as a quorum has confirmed it.
    pub(super) members: Vec<Peer>,
    pub(super) running: Vec<MemberId>,
    /// The old member, as its data dir knows it.
    pub(super) recorded: Option<Peer>,
    /// The writes that are given up, if the cluster was recovered without the old member.
    pub(super) discarded: Option<Loss>,
}

impl Evidence {
    /// Returns the old member, unless it has been removed.
    pub(super) fn listed(&self) -> Option<&Peer> {
        self.members.iter().find(|peer| peer.id == self.old)
    }

    pub(super) fn others(&self) -> impl Iterator<Item = &Peer> {
        self.members.iter().filter(|peer| peer.id != self.old)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// This member is added. The cluster chooses its ID.
    Add(Peer),
    /// An interrupted run has added this member.
    Resume(Peer),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("member {0} is no longer part of the cluster: specify its peer URLs with --peer-urls")]
    NoUrls(MemberId),
    #[error(
        "member {old} has already been replaced by member {new}, which has started: start that \
         member on its own data; if that is lost, run `etcdctl member remove {new}`, and then this \
         command again"
    )]
    Replaced { old: MemberId, new: MemberId },
}

impl Plan {
    /// `peer_urls` replace those of the old member, unless they are empty.
    pub(super) fn make(evidence: &Evidence, peer_urls: &[String]) -> Result<Plan, Refusal> {
        let old = evidence.old;
        let was = evidence.listed().or(evidence.recorded.as_ref()).cloned().unwrap_or_default();
        let urls = if peer_urls.is_empty() { was.urls } else { peer_urls.to_vec() };
        if urls.is_empty() {
            return Err(Refusal::NoUrls(old));
        }

        // A member has a name once it has started.
        match evidence.others().find(|peer| peer.is_at(&urls)) {
            Some(added) if added.name.is_empty() => return Ok(Plan::Resume(added.clone())),
            Some(started) => return Err(Refusal::Replaced { old, new: started.id }),
            None => {}
        }

        let voters: Vec<&Peer> = evidence.others().filter(|peer| !peer.is_learner).collect();
        let running = voters.iter().filter(|peer| evidence.running.contains(&peer.id)).count();
        let is_learner = was.is_learner
            || evidence.discarded.is_some()
            || !tolerates_another_voter(voters.len(), running);
        Ok(Plan::Add(Peer { urls, is_learner, ..Peer::default() }))
    }
}

/// Returns whether a cluster keeps its quorum if it gets another voter that is not running.
fn tolerates_another_voter(voters: usize, running: usize) -> bool {
    running > voters.div_ceil(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(id: u64) -> Peer {
        Peer {
            id: MemberId(id),
            name: id.to_string(),
            urls: vec![id.to_string()],
            is_learner: false,
        }
    }

    #[test]
    fn a_repeated_command_continues_until_the_replacement_has_started() {
        let old = MemberId(1);
        let mut evidence = Evidence { old, members: vec![peer(2)], ..Evidence::default() };
        assert_eq!(Plan::make(&evidence, &[]), Err(Refusal::NoUrls(old)));

        evidence.recorded = Some(peer(1));
        let new = Peer { urls: peer(1).urls, is_learner: true, ..Peer::default() };
        assert_eq!(Plan::make(&evidence, &[]), Ok(Plan::Add(new.clone())));

        let added = Peer { id: MemberId(9), ..new };
        evidence.members.push(added.clone());
        assert_eq!(Plan::make(&evidence, &[]), Ok(Plan::Resume(added)));

        evidence.members[1].name = "started".to_owned();
        assert_eq!(Plan::make(&evidence, &[]), Err(Refusal::Replaced { old, new: MemberId(9) }));
    }

    #[test]
    fn a_voter_is_added_only_if_the_running_voters_remain_a_quorum() {
        for voters in 1..=7 {
            for running in 1..=voters {
                let is_quorum = 2 * running > voters + 1;
                assert_eq!(
                    tolerates_another_voter(voters, running),
                    is_quorum,
                    "{running} of {voters}"
                );
            }
        }
    }
}
