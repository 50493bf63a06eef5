//! Findings about the members' data: differences between them, corrupt rows and the CORRUPT alarm.

use api::etcdserverpb::AlarmType;

use super::{
    finding::{Finding, Level::Critical},
    remedy::AS_ROOT,
    storage::compaction,
    visit::Visit,
    visits::Visits,
};
use crate::manual;

/// Returns the findings in the order in which their remedies must be applied.
pub(super) fn findings(visits: &Visits) -> Vec<Finding> {
    let mut findings = differences(visits);
    findings.extend(visits.of_members().filter_map(|visit| corrupt_rows(visits, visit)));
    findings.extend(corrupt_alarm(visits));
    findings
}

/// Returns the members that have equal data and form a quorum, if the data differs.
fn majority(visits: &Visits) -> Option<&Vec<u64>> {
    let votes = |ids: &Vec<u64>| visits.voters().filter(|voter| ids.contains(&voter.id)).count();
    visits.comparison.groups.iter().map(|(ids, _)| ids).find(|ids| votes(ids) >= visits.quorum())
}

/// Returns the endpoints of the members from which another can be rebuilt.
fn sources(visits: &Visits) -> Vec<String> {
    let agrees = |id| {
        visits.comparison.groups.is_empty() || majority(visits).is_some_and(|it| it.contains(&id))
    };
    visits.serving(|visit| visit.inspection.damage.is_empty() && agrees(visit.id))
}

/// Returns the steps that repair a member from a learner, if one is not known to be corrupt.
fn through_learner(visits: &Visits, corrupt: &Visit) -> Option<String> {
    let mut learners = visits.members().iter().filter(|member| member.is_learner);
    let (id, endpoints) = learners.find_map(|member| match visits.of(member.id) {
        Some(visit) if visit.inspection.damage.is_empty() => {
            Some((member.id, vec![visits.address(visit)]))
        }
        None if visits.rejects_logins(member) => Some((member.id, member.client_urls.clone())),
        _ => None,
    })?;
    let is_outvoted = majority(visits).is_some_and(|ids| !ids.contains(&id))
        && visits.comparison.groups.iter().any(|(ids, _)| ids.contains(&id));
    if is_outvoted {
        return None;
    }
    let first = if visits.serves() { "" } else { "start enough voters for a quorum\n" };
    Some(format!(
        "do not compact or drop rows, and repair one member at a time\n\
         {first}learner {} may hold the only intact copy, so promote it with {}\n{}",
        visits.name(id),
        visits.promotion(id),
        visits.rebuild(corrupt, &endpoints)
    ))
}

/// Makes steps the parts of an alternative.
fn parts(steps: &str) -> String {
    format!("- {}", steps.replace('\n', "\n- "))
}

fn differences(visits: &Visits) -> Vec<Finding> {
    let groups = &visits.comparison.groups;
    if groups.is_empty() {
        return Vec::new();
    }
    let describe =
        |(ids, data): &(Vec<u64>, String)| format!("{}: {data}", visits.names(ids.clone()));
    let evidence = groups.iter().map(describe).collect::<Vec<_>>().join("; ");
    let sources = sources(visits);
    let Some(majority) = majority(visits) else {
        let problem = format!("the members have different data, and no quorum agrees ({evidence})");
        let is_compared = |id: &u64| groups.iter().any(|(ids, _)| ids.contains(id));
        let missing = visits.names(visits.voters().map(|it| it.id).filter(|id| !is_compared(id)));
        let first = match missing.is_empty() {
            true => String::new(),
            false => format!(
                "{missing} could not be compared and may decide this, so resolve that first, and \
                 run the doctor again\nonly if that is impossible:\n"
            ),
        };
        let bump = bump(visits, visits.of_members().map(Visit::revision).min().unwrap_or(0));
        let remedy = format!(
            "stop all writes\n\
             save a snapshot of each member\n\
             compare the keys, and decide which member is correct\n\
             restore all members from its snapshot with --bump-revision={bump} --mark-compacted, \
             which gives up the writes of the others"
        );
        let remedy = if first.is_empty() { remedy } else { first + &parts(&remedy) };
        return vec![Critical.of("data-differs", problem, &remedy)];
    };
    let minority = groups.iter().flat_map(|(ids, _)| ids).filter(|id| !majority.contains(id));
    let finding = |visit: &Visit| {
        let problem = format!(
            "{} has different data from the majority, so reads depend on the endpoint ({evidence})",
            visits.name(visit.id)
        );
        Critical.of("data-differs", problem, &choice(visits, visit, &sources)).about(visit.id)
    };
    minority.filter_map(|id| visits.of(*id)).map(finding).collect()
}

/// Returns the `--bump-revision` that takes data at `revision` past all that any member has served.
fn bump(visits: &Visits, revision: i64) -> i64 {
    let leads = visits.of_members().map(|it| it.revision().saturating_sub(revision));
    leads.max().unwrap_or(0).saturating_add(1_000_000_000)
}

/// Returns the remedy for a member that differs from the majority. Hashes do not show which side is
/// right: members that have lost their data can form a majority under the same cluster ID.
fn choice(visits: &Visits, visit: &Visit, sources: &[String]) -> String {
    let name = visits.name(visit.id);
    // A learner serves no snapshot.
    let save = match visit.status.is_learner {
        true => "copy its data directory".to_owned(),
        false => format!("run {}", visits.save(visit, &format!("{:x}.db", visit.id))),
    };
    let rebuild = match sources {
        [] => "resolve the other findings, until a member of the majority is intact and serves\n\
               run the doctor again"
            .to_owned(),
        _ => visits.rebuild(visit, sources),
    };
    format!(
        "pause the writers, and {save}\n\
         compare the keys, because {name} may hold the only copy of its data, for example if the \
         others have started empty\n\
         if the majority's data is right, give up that of {name}:\n{}\n\
         only if the majority's data is to be given up instead, see \"Two clusters\" in {}, and \
         use --bump-revision={}",
        parts(&rebuild),
        manual::locate("docs/operate/doctor.md"),
        bump(visits, visit.revision())
    )
}

fn corrupt_rows(visits: &Visits, visit: &Visit) -> Option<Finding> {
    let damage = Some(&visit.inspection.damage).filter(|damage| !damage.is_empty())?;
    let problem = format!("{} detected corruption in its backend: {damage}", visits.name(visit.id));
    let sources = sources(visits);
    if let Some(remedy) = through_learner(visits, visit).filter(|_| sources.is_empty()) {
        return Some(Critical.of("damaged", problem, &remedy).about(visit.id));
    }
    let remedy = match visit.etcdutl("rebuild", "") {
        _ if !sources.is_empty() => visits.rebuild(visit, &sources),
        Some(_) => without_source(visits, visit),
        None if visit.inspection.setup.is_some() => AS_ROOT.to_owned(),
        None => "no intact member is serving, so stop this one and check its data directory".into(),
    };
    Some(Critical.of("damaged", problem, &remedy).about(visit.id))
}

/// Returns the remedy for corrupt rows if no intact member serves. Only `etcdutl rebuild` can see
/// the other copies, so it is the one to suggest giving up rows.
fn without_source(visits: &Visits, visit: &Visit) -> String {
    let absent = visits.members().iter().filter(|it| !it.name.is_empty() && !visits.responds(it));
    let mut remedy = match visits.names(absent.map(|member| member.id)) {
        names if names.is_empty() => String::new(),
        names => format!("{names} may have an intact copy, so try to start that first\n"),
    };
    remedy += &visits.rebuild(visit, &[]);
    remedy += "\nif the rebuild finds no second copy, it changes nothing, and prints how to restore \
        the backup or give up the rows";
    remedy.extend(compaction(visits).filter(|_| visits.serves()).map(|compaction| {
        format!(
            "\nif only old revisions are corrupt, and etcdutl check finds no corrupt page, you \
             can instead give up the history of all keys with {compaction}"
        )
    }));
    remedy
}

fn corrupt_alarm(visits: &Visits) -> Option<Finding> {
    let names = visits.alarmed(AlarmType::Corrupt)?;
    let problem = format!(
        "requests are rejected because the data of {names} was found to be inconsistent with \
         the other members (alarm CORRUPT)"
    );
    let comparison = &visits.comparison;
    let disarm = visits.etcdctl("alarm disarm");
    let is_complete = comparison.skipped.is_empty()
        && visits.members().iter().all(|member| {
            visits.of(member.id).is_some_and(|visit| visit.serves || member.is_learner)
        });
    let remedy = if !comparison.groups.is_empty() {
        format!("repair the members whose data differs\nrun {disarm}")
    } else if is_complete {
        format!("no difference remains, so run {disarm}")
    } else {
        "not all members could be compared, so resolve the other findings, and run the doctor \
         again before you clear the alarm"
            .to_owned()
    };
    Some(Critical.of("corrupt", problem, &remedy))
}
