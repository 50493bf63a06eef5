//! Reports what the doctor could not check, and gives the verdict if it has found no problem.

use super::{
    finding::{
        Finding,
        Level::{Healthy, Note, Warning},
        PARTLY_CHECKED,
    },
    links,
    visit::Visit,
    visits::{Skipped, Visits},
};

pub(super) const UNCHECKED: &str = "unchecked";

/// Adds the findings about skipped checks and, if there is no problem, the verdict.
pub(super) fn conclude(visits: &Visits, findings: &mut Vec<Finding>) {
    let gaps = [uncompared(visits), uninspected(visits), links::unchecked(visits)].concat();
    let is_complete = gaps.is_empty();
    findings.extend(gaps);
    if findings.iter().all(|finding| finding.level.exit_code() == 0) {
        let has_notes = !findings.is_empty();
        findings.push(healthy(visits, is_complete, has_notes));
    }
}

fn healthy(visits: &Visits, is_complete: bool, has_notes: bool) -> Finding {
    let voters = visits.voters().count();
    let serving = visits.voters().filter(|voter| !visits.may_not_serve(voter.id)).count();
    let mut state = format!("{serving} of {voters} voting members are serving");
    if let [program] = Vec::from_iter(visits.programs().into_keys()).as_slice() {
        state += &format!(" with {program}");
    }
    if serving < voters {
        state += ", the others respond but may not be serving";
    }
    if let Some(leader) = visits.leader_id() {
        state += &format!(", {} is the leader", visits.name(leader));
    }
    if let Some(revision) = visits.comparison.equal_at {
        state += &format!(", the hashes match at revision {revision}");
    }
    if serving == voters {
        let tolerance = voters.saturating_sub(visits.quorum());
        state += &format!(", and the failure tolerance is {tolerance}");
    }
    match is_complete {
        true if has_notes => Healthy.of("healthy", state, "see the notes for suggestions"),
        true => Healthy.of("healthy", state, "no action is needed"),
        false => Healthy.of(PARTLY_CHECKED, state, "the notes list what was not checked"),
    }
}

/// Returns one finding for each reason why hashes were not compared. A check that was impossible is
/// a note, but one that was attempted and failed is a warning.
fn uncompared(visits: &Visits) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut skipped = visits.comparison.skipped.clone();
    while let Some((_, reason)) = skipped.first().cloned() {
        let ids = skipped.extract_if(.., |(_, other)| *other == reason).map(|(id, _)| id);
        let problem = format!("the hash of the data was not compared for {}", visits.names(ids));
        findings.push(match reason {
            Skipped::OnRequest => {
                Note.of(UNCHECKED, problem, &format!("run {}", visits.etcdctl("doctor")))
            }
            Skipped::Denied => {
                Note.of(UNCHECKED, problem, "run the doctor as a user with the root role")
            }
            Skipped::Learner => {
                Note.of(UNCHECKED, problem, "only learners that run oxetcd report a hash")
            }
            Skipped::Behind => {
                Note.of(UNCHECKED, problem, "run the doctor again when all members have caught up")
            }
            Skipped::Slow => {
                let remedy = format!("run {}", visits.slow_etcdctl("doctor"));
                Note.of(UNCHECKED, format!("{problem} (the request timed out)"), &remedy)
            }
            Skipped::Corrupt => continue,
            Skipped::Failed(why) => {
                let remedy = format!("run {}", visits.slow_etcdctl("doctor"));
                Warning.of(UNCHECKED, format!("{problem} ({why})"), &remedy)
            }
        });
    }
    findings
}

/// Returns the findings about members that withheld part of their state.
fn uninspected(visits: &Visits) -> Vec<Finding> {
    let those = |which: fn(&Visit) -> bool| {
        visits.names(visits.of_members().filter(|visit| which(visit)).map(|visit| visit.id))
    };
    let learners = visits.members().iter().filter(|member| visits.rejects_logins(member));
    let gaps = [
        (
            "disks, certificates, clocks and flags",
            those(|visit| !visit.is_inspected()),
            "etcd does not report them",
        ),
        (
            "conditions, flags and certificates",
            those(|visit| visit.is_inspected() && !visit.is_shown_to_root()),
            "run the doctor as a user with the root role",
        ),
        (
            "data, disks and certificates",
            visits.names(learners.map(|member| member.id)),
            "learners do not accept passwords, so authenticate with --cert and --key",
        ),
        (
            "data, disks and certificates",
            visits.names(visits.unreported.iter().copied()),
            "etcd does not report to the console, so run the doctor",
        ),
    ];
    let gaps = gaps.into_iter().filter(|(_, names, _)| !names.is_empty());
    let finding = |(what, names, remedy)| {
        Note.of(UNCHECKED, format!("the {what} of {names} were not checked"), remedy)
    };
    gaps.map(finding).collect()
}
