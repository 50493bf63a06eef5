//! Finds endpoints that belong to different clusters, or to different histories of one cluster.
//!
//! No response shows which side has the data that matters: an old copy of a data directory serves,
//! and so does a restored member beside those that it has left behind. The remedies therefore say
//! how to decide, and keep both sides' data until then.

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
    let (problem, remedy) = match pairs().find(|(a, b)| a.cluster != b.cluster || a.id == b.id) {
        Some((a, b)) => clusters(visits, a, b),
        None => {
            let (a, b) = pairs().find(|(a, b)| has_forked(a, b) || has_forked(b, a))?;
            // An old copy knows fewer members than the cluster that has grown since.
            let is_second_older = b.serves && members(b).len() < members(a).len();
            if is_second_older { histories(visits, b, a) } else { histories(visits, a, b) }
        }
    };
    Some(Critical.of("two-clusters", problem, &remedy))
}

fn members(visit: &Visit) -> &[Member] {
    &visit.inspection.members
}

fn lists(visit: &Visit, id: u64) -> bool {
    members(visit).iter().any(|member| member.id == id)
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
fn histories(visits: &Visits, serving: &Visit, other: &Visit) -> (String, String) {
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
    let problem = format!(
        "cluster {:x} has two histories: {}, but {}",
        serving.cluster,
        describe(serving),
        describe(other)
    );
    let a = visits.name(serving.id);
    let b = visits.name(other.id);
    let lost_writes = serving.etcdutl("lost-writes", "").unwrap_or("etcdutl lost-writes".into());
    let remedy = format!(
        "either may hold the only copy of some writes, so keep every data directory, stop all \
         writes, and run {}. If somebody has removed {b}, restored {a} or started it with \
         --force-new-cluster, then {b} is left over: stop it and the other members that only it \
         lists. Otherwise {a} runs on an old copy of its data: stop it, and run the doctor without \
         its endpoint until the others have a quorum. Then start it, and it refuses that data and \
         logs how to rejoin. Before it does rejoin, stop it and list its writes with {lost_writes}",
        visits.save(serving, &format!("{:x}.db", serving.id))
    );
    (problem, remedy)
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
