//! Findings about members that receive the leader's heartbeats or entries late, by their own
//! account.

use api::oxetcdpb::Lateness;

use super::{
    finding::{Finding, Level::Warning},
    visit::Visit,
    visits::Visits,
};

/// Adds the findings, and removes those that only describe their symptoms.
pub(super) fn explain(visits: &Visits, findings: &mut Vec<Finding>) {
    findings.extend(slow_leader(visits));

    // The last survivor of a cluster also counts as cut off.
    let is_cut_off = |it: &&Visit| lateness(it).is_cut_off && !it.serves && visits.serves();
    for visit in visits.of_members().filter(is_cut_off) {
        let is_about = |it: &Finding, code| it.member == Some(visit.id) && it.code == code;
        if findings.iter().any(|it| is_about(it, "cut-off") || is_about(it, "peer-link")) {
            continue;
        }
        findings.retain(|it| !is_about(it, "not-serving") && !is_about(it, "behind"));
        findings.push(cut_off(visits, visit));
    }
}

fn lateness(visit: &Visit) -> Lateness {
    visit.inspection.lateness.unwrap_or_default()
}

fn slow_leader(visits: &Visits) -> Option<Finding> {
    let accuses =
        |it: &&Visit| it.status.leader != 0 && lateness(it).slow_leader == it.status.leader;
    let witness = visits.of_members().find(accuses)?;
    let Lateness { late_ticks, ticks, slow_leader, .. } = lateness(witness);

    let leader = visits.name(slow_leader);
    let problem = format!(
        "a quorum of followers receives the heartbeats or entries of the leader {leader} late ({} \
         in {late_ticks} of its last {ticks} checks)",
        visits.name(witness.id)
    );
    let remedy = format!(
        "if {leader} has a longer --heartbeat-interval than its followers, make them equal\n\
         check {leader} for packet loss, a saturated link and CPU throttling\n\
         stop {leader}, and start it again once the others have elected a leader, because \
         move-leader can time out on a slow link\n\
         if {leader} has the highest --leader-priority, lower that until it is repaired\n\
         if the next leader is slow too, reduce the writes or repair the network between all members"
    );
    Some(Warning.of("slow-leader", problem, &remedy).about(slow_leader))
}

fn cut_off(visits: &Visits, visit: &Visit) -> Finding {
    let name = visits.name(visit.id);
    let problem = format!(
        "{name} is running but has missed the leader's heartbeats or entries for at least an \
         election timeout"
    );
    let remedy = format!(
        "if the network was just repaired, wait for {name} to catch up\n\
         check the network path between the leader and {name} in both directions\n\
         if small packets pass, compare the MTUs along that path"
    );
    Warning.of("cut-off", problem, &remedy).about(visit.id)
}
