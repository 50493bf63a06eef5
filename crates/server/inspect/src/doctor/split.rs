//! Finds endpoints that belong to different clusters, or to different histories of one cluster.
//!
//! No response shows which side has the data that matters: an old copy of a data directory serves,
//! and so does a restored member beside those that it has left behind. The remedies therefore say
//! how to decide, and keep both sides' data until then. Of two histories, they never stop one that
//! has a quorum of several voters.

use std::cmp::Reverse;

use api::etcdserverpb::Member;

use super::{
    finding::{Finding, Level::Critical, list},
    visits::{Visit, Visits},
};

/// Returns a finding if the endpoints have different data. Nothing else can be judged then.
pub(super) fn finding(visits: &Visits) -> Option<Finding> {
    let all = &visits.responded;
    let pairs = || {
        let earlier = |(at, b)| all[..at].iter().map(move |a| (a, b));
        // A side that serves is named first.
        all.iter()
            .enumerate()
            .flat_map(earlier)
            .map(|(a, b): (&Visit, &Visit)| if b.serves && !a.serves { (b, a) } else { (a, b) })
    };

    // Clusters that were restored with the same flags have the same IDs.
    let separate = pairs().find(|(a, b)| a.cluster != b.cluster || a.id == b.id);
    // A side is judged by a member that has its quorum, if there is one.
    let quorums = |a: &Visit, b: &Visit| u8::from(has_quorum(a)) + u8::from(has_quorum(b));
    let forks = pairs().filter(|(a, b)| is_fork(a, b));
    let fork = forks.min_by_key(|(a, b)| Reverse(quorums(a, b)));

    let (problem, remedy) = match (fork, separate) {
        (Some((a, b)), _) if quorums(a, b) > 0 => (histories(visits, a, b), keep_quorum(a, b)),
        (_, Some((a, b))) => clusters(visits, a, b),
        (Some((a, b)), None) => {
            // An old copy knows fewer members than the cluster that has grown since.
            let is_second_older = b.serves && members(b).len() < members(a).len();
            let (a, b) = if is_second_older { (b, a) } else { (a, b) };
            (histories(visits, a, b), judge_sole_voter(visits, a, b))
        }
        (None, None) => return None,
    };
    Some(Critical.of("two-clusters", problem, &remedy))
}

fn members(visit: &Visit) -> &[Member] {
    &visit.inspection.members
}

fn lists(visit: &Visit, id: u64) -> bool {
    members(visit).iter().any(|member| member.id == id)
}

/// Returns whether a member serves in a cluster of several voters.
fn has_quorum(visit: &Visit) -> bool {
    visit.serves && members(visit).iter().filter(|member| !member.is_learner).count() > 1
}

fn is_fork(a: &Visit, b: &Visit) -> bool {
    // A copy that was started with `--force-new-cluster` keeps the ID of its original.
    let is_copy = a.id == b.id && a.serves && b.serves && has_quorum(a) != has_quorum(b);
    a.cluster == b.cluster && (is_copy || has_forked(a, b) || has_forked(b, a))
}

/// Returns whether `one` does not list `other`, and `other` may be more than a member that was
/// removed, or that has just been added.
fn has_forked(one: &Visit, other: &Visit) -> bool {
    let leader = |visit: &Visit| (visit.status.leader, visit.status.raft_term);
    let has_same_leader = one.status.leader != 0 && leader(one) == leader(other);
    let applied = other.status.raft_applied_index;
    if members(one).is_empty() || lists(one, other.id) || has_same_leader || applied == 0 {
        return false;
    }
    let is_ahead = applied > one.status.raft_applied_index;
    let is_sole_voter = members(one).iter().all(|it| it.is_learner || it.id == one.id);
    let has_other_voter = members(other).iter().any(|it| !it.is_learner && !lists(one, it.id));
    match (one.serves, other.serves) {
        (true, true) => true,
        (true, false) => is_ahead || is_sole_voter && has_other_voter,
        (false, true) => !is_ahead,
        (false, false) => false,
    }
}

/// Describes two histories of one cluster. `serving` serves, and `other` may.
fn histories(visits: &Visits, serving: &Visit, other: &Visit) -> String {
    let describe = |visit: &Visit| {
        format!(
            "{} at {} {} revision {} and the members {}",
            visits.name(visit.id),
            visit.endpoint,
            if visit.serves { "accepts writes, with" } else { "serves no requests, and has" },
            visit.revision(),
            list(members(visit).iter().map(|member| visits.name(member.id))),
        )
    };
    format!(
        "cluster {:x} has two histories: {}, but {}",
        serving.cluster,
        describe(serving),
        describe(other)
    )
}

/// Returns the remedy if at least one history [`has_quorum`]. It names endpoints, because a copy
/// has the name of its original.
fn keep_quorum(a: &Visit, b: &Visit) -> String {
    let (kept, other) = if has_quorum(a) { (a, b) } else { (b, a) };
    let steps = if has_quorum(other) {
        "Both have a quorum of several voters, so leave both running, give each client the \
         endpoints of only one, and block the peer ports between the two"
            .to_owned()
    } else {
        format!(
            "{} has a quorum of several voters, so leave its cluster running. That does not \
             make it the original, so give each client the endpoints of only the one that it is \
             meant to use. If no client needs the server at {}, stop it and list its writes with {}",
            kept.endpoint,
            other.endpoint,
            lost_writes(other)
        )
    };
    format!("either may hold the only copy of some writes, so keep every data directory. {steps}")
}

fn lost_writes(visit: &Visit) -> String {
    visit.etcdutl("lost-writes", "").unwrap_or("etcdutl lost-writes".into())
}

/// Returns the remedy if `serving` is a sole voter, and `other` is one too or does not serve.
fn judge_sole_voter(visits: &Visits, serving: &Visit, other: &Visit) -> String {
    let a = visits.name(serving.id);
    let b = visits.name(other.id);
    let lost_writes = lost_writes(serving);
    format!(
        "either may hold the only copy of some writes, so keep every data directory, stop all \
         writes, and run {}. If somebody has removed {b}, restored {a} or started it with \
         --force-new-cluster, then {b} is left over: stop it and the other members that only it \
         lists. Otherwise {a} runs on an old copy of its data: stop it, and run the doctor without \
         its endpoint until the others have a quorum. Then start it, and it refuses that data and \
         logs how to rejoin. Before it does rejoin, stop it and list its writes with {lost_writes}",
        visits.save(serving, &format!("{:x}.db", serving.id))
    )
}

/// Describes two clusters. If only one of them serves, it is the first.
fn clusters(visits: &Visits, one: &Visit, other: &Visit) -> (String, String) {
    let a = &one.endpoint;
    let b = &other.endpoint;
    let facts = match one.cluster == other.cluster {
        true => format!(
            "{a} and {b} are separate servers that both run as member {:x} of cluster {:x}",
            one.id, one.cluster
        ),
        false => format!(
            "{a} belongs to cluster {:x} but {b} belongs to cluster {:x}",
            one.cluster, other.cluster
        ),
    };
    // A member without a quorum sends no snapshot.
    let steps = match (one.serves, other.serves) {
        (true, true) => format!(
            "stop all writes, run {} and {}, and restore all members from the snapshot that you \
             want to keep",
            visits.save(one, "first.db"),
            visits.save(other, "second.db")
        ),
        (true, false) => format!(
            "keep a copy of the data directory of {b}, which has no quorum. If it was only \
             restored with another --start-revision or other flags, stop it, move that directory \
             aside, and restore it with the source, flags and start revision of {a}. Otherwise \
             stop all writes, run {}, and restore all members from that file or from that copy",
            visits.save(one, "first.db")
        ),
        (false, _) => "as after restores with different flags or values of --start-revision, stop \
                       all members, move their data directories aside and keep them, and restore \
                       them all from one snapshot or backup"
            .to_owned(),
    };
    let remedy = format!(
        "correct the endpoint list, or if they were meant to be one cluster, {steps}, with the \
         same --initial-cluster. Restore a snapshot with --start-revision now on the first member \
         only, and give the others the number that the first restore prints"
    );
    (format!("{facts}, so clients that use both see different data"), remedy)
}
