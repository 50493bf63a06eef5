//! Metrics for replication, the autopilot, certificates and the migration. Their label values change over time, so
//! each scrape builds them from scratch.

use api::{
    ids::MemberId,
    oxetcdpb::{Replication, replication::State},
};
use prometheus::{GaugeVec, IntCounterVec, Opts, Registry, proto::MetricFamily};

use super::register;
use crate::status::Findings;

/// Returns the current metrics. `autopilot` is whether the autopilot is enabled.
pub(super) fn gather(
    findings: &Findings,
    autopilot: bool,
    is_learner: impl Fn(MemberId) -> bool,
) -> Vec<MetricFamily> {
    let registry = Registry::new();
    let family = |name: &str, help: &str, labels: &[&str]| {
        register(&registry, GaugeVec::new(Opts::new(name, help), labels).expect("a valid metric"))
    };
    let single = |name, help, value: Option<f64>| {
        let family = family(name, help, &[]);
        if let Some(value) = value {
            family.with_label_values(&[""; 0]).set(value);
        }
    };
    let by_member = |name, help, value: &dyn Fn(&Replication) -> Option<f64>| {
        let family = family(name, help, &["member_id"]);
        for (id, value) in findings.replication.iter().filter_map(|r| Some((r.id, value(r)?))) {
            family.with_label_values(&[MemberId(id).to_string()]).set(value);
        }
    };
    let learns = |r: &Replication| is_learner(MemberId(r.id));

    let help = "1 if the autopilot is enabled, otherwise 0.";
    single("oxetcd_autopilot_enabled", help, Some(f64::from(autopilot)));
    let help = "Index of the latest Raft entry known to be on the member's disk. Leader only.";
    by_member("oxetcd_member_match_index", help, &|r| Some(r.match_index as f64));
    let help = "Committed Raft entries that the member does not have yet. Leader only.";
    by_member("oxetcd_member_behind_entries", help, &|r| Some(r.entries_behind as f64));
    let help = "Age of the oldest committed entry that the member does not have yet. Leader only.";
    by_member("oxetcd_member_behind_seconds", help, &|r| Some(r.behind_ms as f64 / 1000.0));
    let help = "Time since the member last responded to the leader. Leader only.";
    by_member("oxetcd_member_silent_seconds", help, &|r| Some(r.silent_ms as f64 / 1000.0));
    let help = "1 if the learner is ready for promotion, otherwise 0. Leader only.";
    by_member("oxetcd_member_promotable", help, &|r| {
        learns(r).then(|| f64::from(r.obstacle.is_empty()))
    });
    let help = "Always 1; the state label is the member's replication state: leader, in_sync, \
                behind, snapshot, silent or unstarted. Leader only.";
    let states = family("oxetcd_member_state", help, &["member_id", "state"]);
    for r in &findings.replication {
        let labels = [MemberId(r.id).to_string(), r.state().as_str_name().to_lowercase()];
        states.with_label_values(&labels).set(1.0);
    }
    let voters = findings.replication.iter().filter(|r| !learns(r));
    let quorum = voters.clone().count() / 2 + 1;
    let in_sync = voters.filter(|r| matches!(r.state(), State::Leader | State::InSync)).count();
    let spare = (!findings.replication.is_empty()).then_some(in_sync.saturating_sub(quorum) as f64);
    let help = "In-sync voting members that can fail without a loss of quorum. Leader only.";
    single("oxetcd_cluster_failure_tolerance", help, spare);

    let help = "1 if the release of etcd in the label can start on the data directory now, or 0 if \
                that needs an export. Absent unless the migration is reversible.";
    let possible = family("oxetcd_reversible", help, &["release"]);
    let migration = findings.reversibility.as_ref();
    let help = "Estimated size of the WAL entries that etcd would load and replay after a swap.";
    single("oxetcd_reversible_wal_bytes", help, migration.map(|it| it.wal_bytes as f64));
    let help = "Renewals of the database that is kept for etcd.";
    let renewals = IntCounterVec::new(Opts::new("oxetcd_reversible_renewals_total", help), &[]);
    let renewals = register(&registry, renewals.expect("a valid metric"));
    if let Some(migration) = migration {
        possible.with_label_values(&[&migration.release]).set(migration.obstacle.is_empty().into());
        renewals.with_label_values(&[""; 0]).inc_by(migration.renewals);
    }

    let labels = ["kind", "file", "common_name"];
    let help = "Whole days until the certificate expires. The kind label is own, authority (a \
                trusted CA) or client.";
    let days = family("oxetcd_certificate_days_left", help, &labels);
    let help = "Unix time at which the certificate expires.";
    let end = family("oxetcd_certificate_expiry_time_seconds", help, &labels);
    for certificate in &findings.certificates {
        let kind = certificate.kind().as_str_name().to_lowercase();
        let labels = [&kind, &certificate.file, &certificate.common_name];
        days.with_label_values(&labels).set(certificate.days_left as f64);
        end.with_label_values(&labels).set(certificate.not_after as f64);
    }
    registry.gather()
}
