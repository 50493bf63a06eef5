//! Decides from their hashes which members are corrupt. It does no I/O.

use std::collections::BTreeMap;

use api::ids::MemberId;
use mvcc::HashKv;

use member_runtime::peers::client::hash_kv::{HashError, HashResponse, PeerHash};

/// The leader's own hashes in a periodic check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Own {
    pub(super) id: MemberId,
    /// The hash before the peers were queried.
    pub(super) first: HashKv,
    /// The hash after a linearizable read.
    pub(super) second: HashKv,
    /// The revision at the second hash.
    pub(super) revision: i64,
}

/// The result of comparing the hashes of one compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Compared {
    /// No hashes differ. `all` is set if no member had to be skipped.
    Equal { all: bool },
    /// These members differ from the majority. Without a majority, the list is only the ID 0.
    Different { corrupt: Vec<MemberId> },
}

/// Returns the peers' hashes that must equal `own`. If the member has been `compacted` up to its
/// revision since, a peer may have sent the hash of that compaction, which treats an empty key
/// space differently.
pub(super) fn comparable(
    own: HashKv,
    compacted: i64,
    peers: &[PeerHash],
) -> impl Iterator<Item = (MemberId, u32)> {
    let is_overtaken = own.compact_revision < own.revision && own.revision <= compacted;
    responses(peers)
        .filter(move |(_, response)| {
            !is_overtaken && response.compact_revision == own.compact_revision
        })
        .map(|(id, response)| (id, response.hash))
}

/// Returns the peers whose hash differs although it is [`comparable`].
pub(super) fn different(own: HashKv, compacted: i64, peers: &[PeerHash]) -> Vec<MemberId> {
    comparable(own, compacted, peers)
        .filter(|(_, hash)| *hash != own.hash)
        .map(|(id, _)| id)
        .collect()
}

/// Returns etcd's warning about a peer that has responded, but cannot be compared with `own`.
pub(super) fn why_skipped(own: HashKv, peer: &PeerHash) -> Option<&'static str> {
    match &peer.response {
        Ok(other) => (other.compact_revision != own.compact_revision && other.hash != own.hash)
            .then_some("found different compact revision values from remote peer"),
        Err(HashError::Future) => Some("cannot fetch hash from slow remote peer"),
        Err(HashError::Compacted) => {
            Some("cannot fetch hash from remote peer; local member is behind")
        }
        Err(HashError::OtherCluster) => Some("cluster ID mismatch"),
        Err(HashError::Unknown(_)) => None,
    }
}

/// Returns the first inconsistent member, checking the leader before its peers. After a
/// linearizable read, no follower can be ahead of the leader.
pub(super) fn now(own: &Own, peers: &[PeerHash]) -> Option<MemberId> {
    let Own { first, second, .. } = own;
    let same =
        first.revision == second.revision && first.compact_revision == second.compact_revision;
    if same && first.hash != second.hash {
        return Some(own.id);
    }
    let different = different(*first, second.compact_revision, peers);
    let is_wrong = |(id, response): &(MemberId, &HashResponse)| {
        response.header.revision > own.revision
            || response.compact_revision > second.compact_revision
            || different.contains(id)
    };
    responses(peers).find(is_wrong).map(|(id, _)| id)
}

/// Compares the leader's hash of a compaction with those of its peers. Peers with another compact
/// revision are skipped.
pub(super) fn compaction(leader: MemberId, own: HashKv, peers: &[PeerHash]) -> Compared {
    let mut by_hash = BTreeMap::from([(own.hash, vec![leader])]);
    let mut compared = 0;
    for (id, response) in responses(peers) {
        if response.compact_revision == own.compact_revision {
            compared += 1;
            by_hash.entry(response.hash).or_default().push(id);
        }
    }
    if by_hash.len() == 1 {
        return Compared::Equal { all: compared == peers.len() };
    }
    let members = peers.len() + 1;
    let quorum = members / 2 + 1;
    let majority = by_hash.iter().find(|(_, members)| members.len() >= quorum).map(|(h, _)| *h);
    let corrupt = match majority {
        None => vec![MemberId(0)],
        Some(majority_hash) => {
            let others = by_hash.into_iter().filter(|(hash, _)| *hash != majority_hash);
            others.flat_map(|(_, members)| members).collect()
        }
    };
    Compared::Different { corrupt }
}

fn responses(peers: &[PeerHash]) -> impl Iterator<Item = (MemberId, &HashResponse)> {
    peers.iter().filter_map(|peer| Some((peer.id, peer.response.as_ref().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use member_runtime::peers::client::hash_kv::HashHeader;

    const LEADER: MemberId = MemberId(1);

    fn own(hash: u32, compact_revision: i64) -> HashKv {
        HashKv { hash, compact_revision, revision: 10 }
    }

    /// Returns the response of a member at revision 10.
    fn peer(id: u64, hash: u32, compact_revision: i64) -> PeerHash {
        let header = HashHeader { revision: 10 };
        let response = HashResponse { header, hash, compact_revision, hash_revision: 10 };
        PeerHash { id: MemberId(id), response: Ok(response) }
    }

    fn absent(id: u64) -> PeerHash {
        PeerHash { id: MemberId(id), response: Err(HashError::Future) }
    }

    #[test]
    fn at_boot_only_the_same_history_is_compared() {
        let peers = [peer(2, 7, 3), peer(3, 8, 3), peer(4, 8, 4), absent(5)];
        assert_eq!(different(own(7, 3), 3, &peers), [MemberId(3)]);
        assert_eq!(different(own(7, 3), own(7, 3).revision, &peers), []);
    }

    #[test]
    fn at_boot_a_peer_with_another_revision_or_cluster_gets_a_warning() {
        let failed = |error| PeerHash { id: MemberId(2), response: Err(error) };
        for (peer, words) in [
            (peer(2, 8, 4), "different compact revision"),
            (failed(HashError::Future), "slow remote peer"),
            (failed(HashError::Compacted), "local member is behind"),
            (failed(HashError::OtherCluster), "cluster ID mismatch"),
        ] {
            assert!(why_skipped(own(7, 3), &peer).is_some_and(|it| it.contains(words)), "{words}");
        }
        assert_eq!(why_skipped(own(7, 3), &peer(2, 8, 3)), None);
    }

    #[test]
    fn the_periodic_check_finds_the_first_inconsistent_member() {
        let at = |first, second| Own { id: LEADER, first, second, revision: 12 };
        let equal = at(own(7, 3), own(7, 3));
        assert_eq!(now(&equal, &[peer(2, 7, 3), absent(3)]), None);
        assert_eq!(now(&equal, &[peer(2, 7, 3), peer(3, 8, 3)]), Some(MemberId(3)));
        // The leader's hash changed without a write or a compaction.
        assert_eq!(now(&at(own(7, 3), own(8, 3)), &[peer(2, 9, 3)]), Some(LEADER));
        // Writes and compactions may change it.
        let written = HashKv { revision: 11, ..own(8, 3) };
        assert_eq!(now(&at(own(7, 3), written), &[peer(2, 7, 3)]), None);
        assert_eq!(now(&at(own(7, 3), own(8, 4)), &[peer(2, 7, 3)]), None);
        // A follower with an older compaction cannot be compared, and one with a newer compaction
        // is corrupt.
        assert_eq!(now(&equal, &[peer(2, 8, 2)]), None);
        assert_eq!(now(&equal, &[peer(2, 7, 4)]), Some(MemberId(2)));
        let mut ahead = peer(2, 7, 3);
        ahead.response.as_mut().unwrap().header.revision = 13;
        assert_eq!(now(&equal, &[ahead]), Some(MemberId(2)));
    }

    #[test]
    fn compactions_are_judged_by_the_majority() {
        let compare = |peers: &[PeerHash]| compaction(LEADER, own(7, 3), peers);
        assert_eq!(compare(&[peer(2, 7, 3), peer(3, 7, 3)]), Compared::Equal { all: true });
        assert_eq!(compare(&[peer(2, 7, 3), absent(3)]), Compared::Equal { all: false });
        assert_eq!(compare(&[peer(2, 7, 3), peer(3, 8, 2)]), Compared::Equal { all: false });
        let corrupt = |ids: &[u64]| Compared::Different {
            corrupt: ids.iter().map(|id| MemberId(*id)).collect(),
        };
        assert_eq!(compare(&[peer(2, 7, 3), peer(3, 8, 3)]), corrupt(&[3]));
        assert_eq!(compare(&[peer(2, 8, 3), peer(3, 8, 3)]), corrupt(&[1]));
        assert_eq!(compare(&[peer(2, 8, 3), peer(3, 9, 3)]), corrupt(&[0]));
        // The majority is counted among all members, including skipped ones.
        assert_eq!(compare(&[peer(2, 8, 3), absent(3)]), corrupt(&[0]));
        let five = [peer(2, 7, 3), peer(3, 7, 3), peer(4, 9, 3), peer(5, 8, 3)];
        assert_eq!(compare(&five), corrupt(&[5, 4]));
    }
}
