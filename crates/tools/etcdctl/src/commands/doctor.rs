//! `doctor`: queries every member, and reports what is wrong and what to do (docs/operate/doctor.md).
//!
//! `query` and `compare` talk to the members and fill in [`Visits`]. The other modules are pure: they
//! turn the responses into findings.

mod backup;
mod certificates;
mod cluster;
mod compare;
mod data;
mod finding;
mod member;
mod query;
mod remedy;
mod storage;
mod verdict;
mod visits;

use go_flags::{
    Command, Group, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use tracing::subscriber::{NoSubscriber, set_default};

use self::{finding::Finding, query::Querier, remedy::Commands, visits::Visits};
use crate::{printer::Records, session::Session};

/// `doctor`.
pub(crate) static COMMAND: Command =
    Command::new("doctor", "Diagnoses problems in the cluster and suggests remedies", run)
        .long(
            "Checks the endpoints and every member that they list, and prints each problem \
             with a remedy, most\nsevere first. The command changes nothing. Exit codes: 0 \
             healthy, 10 warning, 20 critical,\n2 no member could be queried.",
        )
        .flags(&[Flag::new(
            "skip-hashes",
            Kind::Bool,
            "do not compare the members' hashes, for which each member reads all of its keys",
        )])
        .group(Group::Own);

fn run(invocation: &Invocation) -> Outcome {
    if !invocation.args().is_empty() {
        return Err(Failure::bad_args(
            "doctor does not accept arguments; use --endpoints to select the cluster",
        ));
    }
    let session = Session::open(invocation)?;
    // Failed calls become findings, which the client's log messages would bury.
    let _quiet = (!session.flags().bool("debug")).then(|| set_default(NoSubscriber::new()));
    let mut querier = Querier::new(&session);
    let mut visits = querier.visit_all(Commands::new(invocation.flags(), &session))?;
    if cluster::several(&visits).is_none() {
        visits.comparison = compare::run(&querier, &visits, !session.flags().bool("skip-hashes"))?;
    }
    let findings = diagnose(&visits);
    let records: Vec<_> = findings.iter().map(Finding::record).collect();
    let text: String = findings.iter().map(Finding::line).collect();
    Records::Told(&records, &text).print(session.format())?;
    match findings.first().map_or(0, |worst| worst.level.exit_code()) {
        0 => Ok(()),
        code => Err(Failure::silent(code)),
    }
}

/// Returns the findings, most severe first. There is always at least one.
fn diagnose(visits: &Visits) -> Vec<Finding> {
    if let Some(only) = cluster::unknown(visits).or_else(|| cluster::several(visits)) {
        return vec![only];
    }
    let mut findings = data::findings(visits);
    findings.extend(cluster::findings(visits));
    findings.extend(member::findings(visits));
    findings.extend(storage::findings(visits));
    findings.extend(certificates::findings(visits));
    findings.extend(backup::findings(visits));
    verdict::conclude(visits, &mut findings);
    findings.sort_by_key(|finding| finding.level);
    findings
}

#[cfg(test)]
mod tests;
