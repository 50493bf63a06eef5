//! `doctor`: asks every member, and says what is wrong and what to do (docs/operate/doctor.md).
//!
//! `visits` asks; `cluster` and `member` are pure and judge the answers.

mod cluster;
mod finding;
mod member;
mod visits;

use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
};

use self::{finding::Finding, visits::Visits};
use crate::{printer::Records, session::Session};

/// `doctor`.
pub(crate) static COMMAND: Command =
    Command::new("doctor", "Diagnoses problems in the cluster and suggests remedies", run)
        .long(
            "Checks the endpoints and every member that they list, and prints each problem \
             with a remedy, most\nsevere first. The command changes nothing. Exit codes: 0 \
             healthy, 10 warning, 20 critical,\n2 no member could be queried.",
        )
        .group(Group::Own);

fn run(invocation: &Invocation) -> Outcome {
    if !invocation.args().is_empty() {
        return Err(Failure::bad_args(
            "doctor does not accept arguments; use --endpoints to select the cluster",
        ));
    }
    let session = Session::open(invocation)?;
    let findings = diagnose(&Visits::make(&session)?);
    let records: Vec<_> = findings.iter().map(Finding::record).collect();
    let text: String = findings.iter().map(Finding::line).collect();
    Records::Told(&records, &text).print(session.format())?;
    match findings.first().map_or(0, |worst| worst.level.exit_code()) {
        0 => Ok(()),
        code => Err(Failure::silent(code)),
    }
}

/// Returns the findings, the worst first; there is always one.
fn diagnose(visits: &Visits) -> Vec<Finding> {
    if let Some(only) = cluster::unknown(visits).or_else(|| cluster::several(visits)) {
        return vec![only];
    }
    let mut findings = cluster::findings(visits);
    findings.extend(member::findings(visits));
    if findings.iter().all(|finding| finding.level.exit_code() == 0) {
        findings.push(cluster::healthy(visits));
    }
    findings.sort_by_key(|finding| finding.level);
    findings
}

#[cfg(test)]
mod tests;
