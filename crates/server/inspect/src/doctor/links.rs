//! Findings about links. The *link* from one member to another works if the first can open a
//! connection to a peer URL of the second. Raft can often do with one direction, so replication may
//! not show a broken link.

use std::collections::BTreeSet;

use api::{etcdserverpb::Member, oxetcdpb::Link};

use super::{
    finding::{
        Finding,
        Level::{Note, Warning},
        list,
    },
    verdict::UNCHECKED,
    visits::Visits,
};

fn link<'v>(visits: &'v Visits, from: &Member, to: &Member) -> Option<&'v Link> {
    visits.of(from.id)?.inspection.links.iter().find(|link| link.target == to.id)
}

/// Returns a finding for each running member to which others cannot connect.
pub(super) fn findings(visits: &Visits) -> Vec<Finding> {
    let finding = |to: &Member| {
        let checked = visits
            .members()
            .iter()
            .filter_map(|from| Some((from.id, link(visits, from, to)?.error.clone())));
        let (sources, errors): (Vec<_>, BTreeSet<_>) =
            checked.filter(|(_, error)| !error.is_empty()).unzip();
        if sources.is_empty() {
            return None;
        }
        let name = visits.name(to.id);
        let problem = format!(
            "{} cannot connect to {name} at {} ({}), so lease renewals and snapshots can fail in that \
             direction",
            visits.names(sources),
            to.peer_urls.join(", "),
            list(errors)
        );
        let remedy = format!(
            "check --listen-peer-urls of {name}, and the firewall, DNS and peer certificates on both \
             sides; if {name} has moved, update its peer URL in the member list"
        );
        Some(Warning.of("peer-link", problem, &remedy).about(to.id))
    };
    visits.members().iter().filter(|to| visits.responds(to)).filter_map(finding).collect()
}

/// Returns a note that lists the links without a result, if there are any.
pub(super) fn unchecked(visits: &Visits) -> Vec<Finding> {
    let (running, absent): (Vec<_>, Vec<_>) =
        visits.members().iter().partition(|member| visits.responds(member));
    let mut gaps = Vec::new();
    if !absent.is_empty() && visits.members().len() > 1 {
        gaps.push(format!("to and from {}", visits.names(absent.iter().map(|member| member.id))));
    }
    for from in &running {
        let missing =
            running.iter().filter(|to| to.id != from.id && link(visits, from, to).is_none());
        let names = visits.names(missing.map(|to| to.id));
        if !names.is_empty() {
            gaps.push(format!("from {} to {names}", visits.name(from.id)));
        }
    }
    let problem = format!("the links {} were not checked", gaps.join(" and "));
    let remedy = "both ends of a link must respond, and the one that connects must run this release of oxetcd";
    Vec::from_iter((!gaps.is_empty()).then(|| Note.of(UNCHECKED, problem, remedy)))
}
