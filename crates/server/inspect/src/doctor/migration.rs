//! Findings about a reversible migration: whether etcd can start on each member's data directory.

use go_text::size;

use super::{
    finding::{
        Finding,
        Level::{Note, Warning},
    },
    visits::{Visit, Visits},
};

pub(super) fn findings(visits: &Visits) -> Vec<Finding> {
    let mut findings = Vec::new();
    let states =
        visits.of_members().filter_map(|it| Some((it, it.inspection.reversibility.as_ref()?)));
    let (ready, blocked): (Vec<_>, Vec<_>) = states.partition(|(_, it)| it.obstacle.is_empty());
    let finalize = visits.etcdctl("finalize-migration");
    for (visit, state) in &blocked {
        let (name, release) = (visits.name(visit.id), &state.release);
        let problem = format!(
            "etcd {release} cannot start on the data directory of {name} now: {}",
            state.obstacle
        );
        let export = visit.etcdutl("export", "").unwrap_or_else(|| "`etcdutl export`".to_owned());
        let remedy = format!(
            "the member retries automatically; until then, stop it and run {export} before you \
             start etcd, or end the migration with {finalize}"
        );
        findings.push(Warning.of("swap-needs-export", problem, &remedy).about(visit.id));
    }
    for (visit, state) in &ready {
        // etcd replays faster than it compacts, and its pages are not full.
        let grown = state.database_bytes + state.wal_bytes * 3 / 2;
        if u64::try_from(visit.status.db_size_quota).is_ok_and(|quota| (1..grown).contains(&quota))
        {
            let problem = format!(
                "after a swap, the database of etcd on {} could grow to {}, which exceeds the quota",
                visits.name(visit.id),
                size::bytes(grown)
            );
            let remedy = "raise --quota-backend-bytes, or etcd may raise the NOSPACE alarm";
            findings.push(Warning.of("swap-exceeds-quota", problem, remedy).about(visit.id));
        }
    }
    if let Some(release) = ready.iter().map(|(_, state)| &state.release).max() {
        let wal_bytes = ready.iter().map(|(_, state)| state.wal_bytes).max().unwrap_or(0);
        let mut problem = format!(
            "the migration is reversible: etcd {release} can start on the data directory of {} \
             now, and would replay up to {} of WAL",
            visits.names(ready.iter().map(|(visit, _)| visit.id)),
            size::bytes(wal_bytes)
        );
        let is_final = |visit: &&Visit| {
            visit.inspection.setup.is_some() && visit.inspection.reversibility.is_none()
        };
        let others: Vec<u64> = visits.of_members().filter(is_final).map(|it| it.id).collect();
        if !others.is_empty() {
            problem += &format!(", but needs an export on {}", visits.names(others));
        }
        let remedy = format!("when you no longer need that, run {finalize}");
        findings.push(Note.of("reversible", problem, &remedy));
    }
    findings
}
