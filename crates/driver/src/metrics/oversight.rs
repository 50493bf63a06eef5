//! Series of the leader's view, of the autopilot and of certificates. Their labels come and go, so each
//! scrape makes them anew.

use api::{
    ids::MemberId,
    oxetcdpb::{Replication, replication::State},
};
use membership::Membership;
use prometheus::{GaugeVec, Opts, Registry, proto::MetricFamily};

use super::register;
use crate::oversight::Oversight;

/// Returns the series as they are now.
pub(super) fn gather(oversight: &Oversight, members: &Membership) -> Vec<MetricFamily> {
    let (registry, findings) = (Registry::new(), oversight.findings());
    let family = |name: &str, help: &str, labels: &[&str]| {
        register(&registry, GaugeVec::new(Opts::new(name, help), labels).expect("a valid metric"))
    };
    let single = |name, help, value| family(name, help, &[]).with_label_values(&[""; 0]).set(value);
    let by_member = |name, help, value: &dyn Fn(&Replication) -> Option<f64>| {
        let family = family(name, help, &["member_id"]);
        for (id, value) in findings.replication.iter().filter_map(|r| Some((r.id, value(r)?))) {
            family.with_label_values(&[MemberId(id).to_string()]).set(value);
        }
    };
    let learns = |r: &Replication| members.member(MemberId(r.id)).is_some_and(|m| m.is_learner);

    let enabled = oversight.policy(members).enabled;
    single("oxetcd_autopilot_enabled", "1 while the autopilot is on.", f64::from(enabled));
    by_member("oxetcd_member_match_index", "The last entry on a member's disk.", &|r| {
        Some(r.match_index as f64)
    });
    by_member("oxetcd_member_behind_entries", "Committed entries that a member lacks.", &|r| {
        Some(r.entries_behind as f64)
    });
    by_member("oxetcd_member_behind_seconds", "Age of the oldest entry that it lacks.", &|r| {
        Some(r.behind_ms as f64 / 1000.0)
    });
    by_member("oxetcd_member_silent_seconds", "Time since a member's last answer.", &|r| {
        Some(r.silent_ms as f64 / 1000.0)
    });
    by_member("oxetcd_member_promotable", "1 while a learner is ready to vote.", &|r| {
        learns(r).then(|| f64::from(r.obstacle.is_empty()))
    });
    let states = family("oxetcd_member_state", "1 at a member's state.", &["member_id", "state"]);
    for r in &findings.replication {
        let labels = [MemberId(r.id).to_string(), r.state().as_str_name().to_lowercase()];
        states.with_label_values(&labels).set(1.0);
    }
    if !findings.replication.is_empty() {
        let voters = findings.replication.iter().filter(|r| !learns(r));
        let quorum = voters.clone().count() / 2 + 1;
        let well = voters.filter(|r| matches!(r.state(), State::Leader | State::InSync)).count();
        let spare = well.saturating_sub(quorum) as f64;
        single("oxetcd_cluster_failure_tolerance", "Voters in sync beyond a quorum.", spare);
    }

    let labels = ["kind", "file", "common_name"];
    let days = family("oxetcd_certificate_days_left", "Whole days until its end.", &labels);
    let end = family("oxetcd_certificate_expiry_time_seconds", "Its end, as unix time.", &labels);
    for certificate in &findings.certificates {
        let kind = certificate.kind().as_str_name().to_lowercase();
        let labels = [&kind, &certificate.file, &certificate.common_name];
        days.with_label_values(&labels).set(certificate.days_left as f64);
        end.with_label_values(&labels).set(certificate.not_after as f64);
    }
    registry.gather()
}
