//! The IDs of a cluster that is restored from a snapshot.
//!
//! Every restore writes the same first entries as a founding, so Raft cannot tell that members have
//! begun with different data. A restore of several members therefore adds the state to the token,
//! and members with different states reject each other, whether they run oxetcd or etcd.
//!
//! The token ends with a number that makes the cluster ID a [sibling](ClusterId::is_sibling_of) of
//! the one that the flags alone give. An empty member with those flags then recognizes its cluster,
//! and the log and the doctor can tell a restore from other causes of a mismatch.

use api::ids::ClusterId;
use membership::Member;
use mutants::{Mutant, is_on};

use crate::readers::state::StateId;

/// Returns the token for several `members` that start with `state`, at the revision `start`.
/// `given` is the operator's token, or an earlier result for the same restore.
pub fn token(given: &str, members: &[Member], state: &StateId, start: i64) -> String {
    // An empty state is that of a founding, so members that start empty may mix with these.
    let is_empty = start == 1 && state.digest() == StateId::default().digest();
    if is_empty || is_on(Mutant::RestoreRepeatsIds) {
        return given.to_owned();
    }

    let cluster = |token: &str| {
        let ids = members.iter().map(|it| membership::member_id(&it.peer_urls, token, None));
        membership::cluster_id(ids)
    };
    let suffix = format!("/{start}-{:016x}-", state.digest());
    let given = given.split_once(&suffix).map_or(given, |(before, _)| before);
    let founded = cluster(given);
    let mut tokens = (0..u64::MAX).map(|number| format!("{given}{suffix}{number}"));
    tokens.find(|it| cluster(it).is_sibling_of(founded)).expect("one in 4,096 tokens fits")
}

/// Returns the member of the cluster `running` that a restore has made of `own`, whose flags would
/// found the cluster `founded`.
pub fn counterpart<'m>(
    own: &Member,
    founded: ClusterId,
    running: ClusterId,
    members: &'m [Member],
) -> Option<&'m Member> {
    let is_own = |it: &&Member| it.name == own.name && it.peer_urls == own.peer_urls;
    members.iter().find(is_own).filter(|_| running.is_sibling_of(founded))
}

#[cfg(test)]
mod tests {
    use backend::Bucket;
    use membership::InitialCluster;

    use super::*;

    fn cluster(token: &str) -> (ClusterId, Vec<Member>) {
        let initial = InitialCluster::parse("a=http://a:1,b=http://b:1").unwrap();
        let members = initial.members(token).unwrap();
        (membership::cluster_id(members.iter().map(|it| it.id)), members)
    }

    #[test]
    fn only_a_member_with_the_token_of_the_restore_has_a_counterpart() {
        let (founded, founders) = cluster("t");
        let empty = StateId::default();
        assert_eq!(token("t", &founders, &empty, 1), "t");

        let restored = token("t", &founders, &empty, 9);
        assert_eq!(token(&restored, &founders, &empty, 9), restored);
        let mut state = StateId::default();
        state.add(Bucket::Lease, b"1", b"");
        assert_ne!(token("t", &founders, &state, 1), "t");

        let (running, members) = cluster(&restored);
        let own = &founders[0];
        let found = counterpart(own, founded, running, &members).unwrap();
        assert!(found.name == own.name && found.id != own.id);
        assert_eq!(counterpart(own, cluster("other").0, running, &members), None);
        assert_eq!(counterpart(own, founded, founded, &founders), None);
    }
}
