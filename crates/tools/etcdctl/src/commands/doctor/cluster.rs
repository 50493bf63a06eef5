//! Findings about the cluster as a whole.

use std::collections::BTreeSet;

use api::error::Error as Etcd;

use super::{
    finding::{
        Finding,
        Level::{Critical, Healthy, Note, Unknown, Warning},
        seconds,
    },
    visits::{Visit, Visits, cause},
};

/// Clocks may differ by this much; etcd's members warn beyond it, too.
const CLOCKS_MS: i64 = 1_000;

/// Says so if nobody told who the members are.
pub(super) fn unknown(visits: &Visits) -> Option<Finding> {
    if !visits.members().is_empty() {
        return None;
    }
    let refusals = [Etcd::UserEmpty, Etcd::AuthFailed, Etcd::PermissionDenied];
    let denied = visits.failed.iter().find(|(_, error)| refusals.iter().any(|it| error.is(*it)));
    if let Some((endpoint, error)) = denied {
        let problem = format!("{endpoint} denied the request ({error})");
        return Some(Unknown.of(
            "denied",
            problem,
            "authenticate with --user, or with --cert and --key",
        ));
    }
    let failed = visits.failed.iter().map(|(at, error)| format!("{at}: {}", cause(error)));
    let new =
        visits.answered.iter().map(|visit| format!("{}: returned no member list", visit.endpoint));
    let problem = format!("no voting member responded ({})", list(failed.chain(new)));
    let remedy = "check that the members are running and that --endpoints, --cacert, --cert \
                  and --key are correct (password authentication also fails without quorum)";
    Some(Unknown.of("unreachable", problem, remedy))
}

/// Says so if the endpoints are of several clusters; nothing else can be judged then.
pub(super) fn several(visits: &Visits) -> Option<Finding> {
    let first = visits.answered.first()?;
    let other = visits.answered.iter().find(|visit| visit.cluster != first.cluster)?;
    let of = |visit: &Visit| format!("{} belongs to cluster {:x}", visit.endpoint, visit.cluster);
    let problem =
        format!("{} but {}, so clients that use both see different data", of(first), of(other));
    let remedy = "correct the endpoint list, or stop the misconfigured member and add it \
                  again with an empty data directory";
    Some(Critical.of("two-clusters", problem, remedy))
}

/// Sums up a cluster that nothing is wrong with.
pub(super) fn healthy(visits: &Visits) -> Finding {
    let voters = visits.voters().count();
    let leader =
        visits.leader().map(|leader| format!(", {} is the leader", visits.name(leader.id)));
    let (leader, spare) = (leader.unwrap_or_default(), voters.saturating_sub(visits.quorum()));
    let state = format!(
        "{voters} of {voters} voting members are serving{leader}, and the failure tolerance \
         is {spare}"
    );
    Healthy.of("healthy", state, "no action is needed")
}

/// Returns all other findings.
pub(super) fn findings(visits: &Visits) -> Vec<Finding> {
    let checks = [quorum, no_space, corrupt, clocks, autopilot, strays, versions, even];
    checks.iter().filter_map(|check| check(visits)).collect()
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

fn quorum(visits: &Visits) -> Option<Finding> {
    if visits.serves() {
        return None;
    }
    let (up, down): (Vec<_>, Vec<_>) = visits.voters().partition(|it| visits.of(it.id).is_some());
    let count = format!("{} of {} voting members respond", up.len(), up.len() + down.len());
    if up.len() >= visits.quorum() {
        let urls = list(up.iter().flat_map(|voter| voter.peer_urls.clone()));
        let remedy = format!(
            "check that they can reach each other at {urls}, and check their peer \
             certificates and disks"
        );
        return Some(Critical.of(
            "no-leader",
            format!("{count}, but no leader is serving requests"),
            &remedy,
        ));
    }
    let problem = format!("quorum is lost: {count}, and {} are needed", visits.quorum());
    let remedy = format!(
        "start at least {} of {}, or run `etcdutl recover` if they are permanently lost",
        visits.quorum() - up.len(),
        list(down.iter().map(|voter| visits.name(voter.id)))
    );
    Some(Critical.of("no-quorum", problem, &remedy))
}

/// Names the members that have an alarm, if any has. A status tells them without a quorum, too.
fn alarmed(visits: &Visits, alarm: &str) -> Option<String> {
    let name = |text: &str| {
        let id =
            text.split_whitespace().find_map(|word| word.strip_prefix("memberID:")?.parse().ok());
        id.map_or("the cluster".to_owned(), |id| visits.name(id))
    };
    let raised = visits.answered.first()?.status.errors.iter().filter(|text| text.contains(alarm));
    Some(list(raised.map(|text| name(text)))).filter(|names| !names.is_empty())
}

fn no_space(visits: &Visits) -> Option<Finding> {
    let names = alarmed(visits, "alarm:NOSPACE")?;
    let problem =
        format!("puts are rejected because {names} reached the backend quota (alarm NOSPACE)");
    let revision = visits.answered.first()?.status.header.unwrap_or_default().revision;
    let remedy = format!(
        "free space with `etcdctl compaction --physical {revision}` and `etcdctl defrag \
         --cluster`, or raise --quota-backend-bytes, then run `etcdctl alarm disarm`"
    );
    Some(Critical.of("no-space", problem, &remedy))
}

fn corrupt(visits: &Visits) -> Option<Finding> {
    let names = alarmed(visits, "alarm:CORRUPT")?;
    let problem = format!(
        "requests are rejected because the data of {names} is inconsistent with the other \
         members (alarm CORRUPT)"
    );
    let remedy = "find the member whose hash differs with `etcdctl endpoint hashkv \
                  --cluster`, stop it, run `etcdutl rebuild` on it, then run `etcdctl alarm \
                  disarm`";
    Some(Critical.of("corrupt", problem, remedy))
}

fn clocks(visits: &Visits) -> Option<Finding> {
    let clocks = visits.answered.iter().filter_map(|visit| Some((visit.clock_ahead_ms?, visit.id)));
    let (ahead_ms, fast) = clocks.clone().map(|((least, _), id)| (least, id)).max()?;
    let (behind_ms, slow) = clocks.map(|((_, most), id)| (most, id)).min()?;
    let apart_ms = Some(ahead_ms.saturating_sub(behind_ms)).filter(|ms| *ms > CLOCKS_MS)?;
    let (fast, slow, apart) = (visits.name(fast), visits.name(slow), seconds(apart_ms as u64));
    let problem = format!("the clock of {fast} is {apart} ahead of the clock of {slow}");
    Some(Warning.of("clocks-differ", problem, "check time synchronization (NTP) on both hosts"))
}

fn autopilot(visits: &Visits) -> Option<Finding> {
    let serving = visits.answered.iter().filter(|visit| visit.serves);
    let mut all = serving.filter_map(|visit| Some((visit.id, visit.told.autopilot.as_ref()?)));
    let (one, settings) = all.clone().find(|(_, settings)| settings.enabled())?;
    let (other, _) = all.find(|(_, others)| *others != settings)?;
    let (one, other) = (visits.name(one), visits.name(other));
    let problem = format!(
        "{one} and {other} have different autopilot settings, so the behavior depends on \
         which member is the leader"
    );
    let remedy = "start all members with the same autopilot flags, or set cluster-wide \
                  values with `etcdctl autopilot enable`";
    Some(Warning.of("autopilot-differs", problem, remedy))
}

/// Finds endpoints that failed although every member answered elsewhere.
fn strays(visits: &Visits) -> Option<Finding> {
    let all_answered = visits.members().iter().all(|member| visits.of(member.id).is_some());
    let (endpoint, error) = visits.failed.first().filter(|_| all_answered)?;
    let problem =
        format!("every member responds, but the endpoint {endpoint} does not ({})", cause(error));
    Some(Note.of("stray-endpoint", problem, "remove it from the endpoint lists of your clients"))
}

fn versions(visits: &Visits) -> Option<Finding> {
    let all: BTreeSet<_> = visits.answered.iter().map(|it| it.status.version.clone()).collect();
    let problem = format!("members run different versions: {}", list(all.iter().cloned()));
    (all.len() > 1).then(|| Note.of("mixed-versions", problem, "finish the upgrade"))
}

fn even(visits: &Visits) -> Option<Finding> {
    let voters = visits.voters().count();
    let problem = format!(
        "{voters} voting members tolerate no more failures than {}",
        voters.checked_sub(1)?
    );
    let is_even = voters.is_multiple_of(2) && visits.serves();
    is_even.then(|| Note.of("even-voters", problem, "add or remove a member to get an odd number"))
}
