//! Findings about the continuous backup. The members judge it, and the doctor repeats their verdict.

use super::{
    finding::{
        Finding,
        Level::{Note, Warning},
    },
    visits::Visits,
};

/// Members of an earlier release report only a count. Single requests fail at every provider.
const FAILURES: u64 = 3;

/// Returns one finding for each kind of problem, from the leader if it has that problem too.
pub(super) fn findings(visits: &Visits) -> Vec<Finding> {
    let mut answered: Vec<_> = visits.of_members().collect();
    answered.sort_by_key(|visit| visit.id != visit.status.leader);
    let (mut findings, mut kinds) = (Vec::new(), Vec::new());
    // Followers list the backup only now and then, so the leader knows better whether it is restorable.
    let leader = visits.leader().filter(|leader| leader.serves && leader.told.setup.is_some());
    for visit in answered {
        let (name, told) = (visits.name(visit.id), &visit.told);
        for problem in &told.backup_problems {
            if !kinds.contains(&&problem.kind) {
                kinds.push(&problem.kind);
                let text = format!("{name} reports a backup problem: {}", problem.message);
                let is_stale =
                    problem.kind == "unrestorable" && leader.is_some_and(|it| it.id != visit.id);
                let finding = if is_stale {
                    let remedy = format!(
                        "the leader does not report this, so it is probably out of date, but if \
                         it persists, run {} and check that the leader has a restore point",
                        visits.etcdctl("backup status --cluster")
                    );
                    Note.of("backup-view-differs", text, &remedy)
                } else {
                    Warning.of(code(&problem.kind), text, &visits.complete(&problem.remedy))
                };
                findings.push(finding.about(visit.id));
            }
        }
        if told.backup_problems.is_empty() && told.backup_failures >= FAILURES {
            let text =
                format!("the backup of {name} has failed {} times in a row", told.backup_failures);
            let remedy =
                format!("run {} to see the error", visits.etcdctl("backup status --cluster"));
            findings.push(Warning.of("backup-fails", text, &remedy).about(visit.id));
        }
    }
    findings
}

fn code(kind: &str) -> &'static str {
    match kind {
        "unrestorable" | "corrupt" => "backup-unrestorable",
        "conflict" => "backup-conflict",
        "lag" | "wal-limit" => "backup-behind",
        "clock" => "backup-clock",
        _ => "backup-fails",
    }
}
