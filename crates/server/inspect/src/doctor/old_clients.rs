//! What the clients of the etcd release that a cluster is migrating from notice: the calls that
//! members refuse now, and the changes that finalizing the migration brings.

use std::collections::BTreeMap;

use api::{oxetcdpb::Refusals, release::Capability, version::Version};
use go_text::quote::escape;

use super::{
    finding::{
        Finding,
        Level::{Note, Warning},
        list, seconds,
    },
    usage::REFUSING_MS,
    visit::Visit,
    visits::Visits,
};

/// A client that was refused this often is not recovering by itself, as one does that logs in after
/// its first refusal.
const REPEATED: u64 = 3;
/// Correct clients get this refusal whenever their token expires, so it is only a note.
const EXPIRED_TOKEN: &str = "stricter-token";

/// Returns whether the old release may have served these refused calls.
pub(super) fn is_stricter(row: &Refusals) -> bool {
    row.limit.starts_with("stricter-")
}

/// Returns a finding for each member and each kind of refusal, which names all its clients.
pub(super) fn findings(visits: &Visits) -> Vec<Finding> {
    let mut findings = Vec::new();
    for visit in visits.of_members() {
        let mut by_limit = BTreeMap::<&str, Vec<&Refusals>>::new();
        for row in visit.inspection.refusals.iter().filter(|row| is_stricter(row)) {
            by_limit.entry(&row.limit).or_default().push(row);
        }
        findings.extend(by_limit.values().map(|rows| refused(visits, visit, rows)));
    }
    findings
}

fn refused(visits: &Visits, visit: &Visit, rows: &[&Refusals]) -> Finding {
    let describe = |row: &&Refusals| {
        format!(
            "{} of the client {} (most recently {} ago with \"{}\")",
            row.count,
            escape(row.client.as_bytes()),
            seconds(row.age_ms),
            escape(row.error.as_bytes())
        )
    };
    let problem = format!(
        "{} refused calls that the etcd before the migration may have served: {}",
        visits.name(visit.id),
        list(rows.iter().map(describe))
    );
    let is_failing = |row: &&Refusals| {
        row.count >= REPEATED && row.age_ms < REFUSING_MS && row.limit != EXPIRED_TOKEN
    };
    let level = if rows.iter().any(is_failing) { Warning } else { Note };
    level.of("old-client-refused", problem, &escape(rows[0].remedy.as_bytes())).about(visit.id)
}

/// What clients notice when the cluster version loses a capability.
const CHANGES: [(Capability, &str); 4] = [
    (
        Capability::OldGateway,
        "errors of the JSON gateway lose the fields \"error\", \"grpc_code\", \"http_code\" and \
         \"http_status\" of etcd 3.5, which Patroni needs before 4.1.1, 4.0.8 and 3.3.9",
    ),
    (
        Capability::OldGateway,
        "the gateway rejects JSON with a repeated field, several fields of a oneof, or bytes as a \
         list of numbers",
    ),
    (Capability::DebuggingRangeMetric, "the metric etcd_debugging_mvcc_range_total disappears"),
    (Capability::LeasesInKeysOnly, "keys-only reads omit the lease of each key"),
];

/// Returns what changes for clients when the version of a migrating cluster rises, such as from
/// "3.5" to "3.7".
pub fn changes_for_clients(from: &str, to: &str) -> Vec<&'static str> {
    let parse = |text| Version::parse(text).filter(|it| it.has(Capability::Rollback));
    let (Some(from), Some(to)) = (parse(from), parse(to)) else { return Vec::new() };

    let lost = CHANGES.into_iter().filter(|&(it, _)| from.has(it) && !to.has(it));
    lost.map(|(_, change)| change).collect()
}
