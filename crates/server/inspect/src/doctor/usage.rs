//! Findings that name a client or a prefix, such as refused requests.

use std::collections::BTreeMap;

use api::oxetcdpb::{QuotaUse, Refusals};
use go_text::{
    quote::{escape, shell_word},
    size::bytes,
};

use super::{
    finding::{
        Finding,
        Level::{Note, Warning},
        seconds,
    },
    old_clients, storage,
    visit::Visit,
    visits::Visits,
};

/// The maximum number of prefixes that are reported.
const PREFIXES_MAX: usize = 5;
/// A client is reported if it causes at least half of the cost and `BUSY_COST_PER_MS` microseconds
/// of work per millisecond, while at least `SLOW_REQUESTS_MIN` requests are slow.
const BUSY_COST_PER_MS: u64 = 250;
const SLOW_REQUESTS_MIN: u64 = 5;
/// Refusals are a warning for this long after the last one, and then a note.
pub(super) const REFUSING_MS: u64 = 60_000;
/// The limits whose refusals are only a note, because other findings report their cause, or because
/// they do not depend on the member's state.
const NOTED_LIMITS: [&str; 4] = ["quota", "audit", "request-size", "txn-ops"];

pub(super) fn findings(visits: &Visits) -> Vec<Finding> {
    let mut findings = quotas(visits);
    for visit in visits.of_members() {
        let found = busy_client(visits, visit).into_iter().chain(refusals(visits, visit));
        findings.extend(found.map(|finding| finding.about(visit.id)));
    }
    findings
}

fn quotas(visits: &Visits) -> Vec<Finding> {
    let limit = |used: &QuotaUse| used.quota.as_ref().map_or(0, |quota| quota.limit);
    let percent = |used: &QuotaUse| used.bytes.saturating_mul(100) / limit(used).max(1);
    let severity = |used: &QuotaUse| (used.rejecting, percent(used));
    let mut all: Vec<_> =
        visits.of_members().flat_map(|visit| &visit.inspection.full_quotas).collect();
    all.sort_by_key(|used| severity(used));
    let worst: BTreeMap<_, _> = all.into_iter().map(|used| (&used.prefix, used)).collect();
    let mut worst: Vec<_> = worst.into_values().collect();
    worst.sort_by_key(|used| std::cmp::Reverse(severity(used)));
    let finding = |used: &QuotaUse| {
        let prefix = escape(&used.prefix);
        let quota = bytes(limit(used));
        let percent = percent(used);
        let larger = limit(used).max(used.bytes).saturating_mul(2);
        let raise = format!("quota set {} {larger}", shell_word(&prefix));
        let compaction = storage::compaction(visits)
            .map(|it| format!("\nif old revisions can be discarded, run {it}"));
        let remedy = format!(
            "run {} to see who writes there\n\
             if the prefix needs more space, run {}{}\n\
             if it has keys that you do not need, delete them and compact",
            visits.etcdctl("top"),
            visits.etcdctl(&raise),
            compaction.unwrap_or_default()
        );
        if used.rejecting || percent >= 100 {
            let problem = format!(
                "puts under {prefix} are rejected by its {quota} quota, which is {percent}% full"
            );
            return Warning.of("prefix-full", problem, &remedy);
        }
        Warning.of(
            "prefix-near",
            format!("the prefix {prefix} uses {percent}% of its {quota} quota"),
            &remedy,
        )
    };
    worst.into_iter().take(PREFIXES_MAX).map(finding).collect()
}

fn busy_client(visits: &Visits, visit: &Visit) -> Option<Finding> {
    let busy = visit.inspection.busy_client.as_ref()?;
    let load = busy.load.as_ref()?;
    let percent = load.cost.saturating_mul(100) / busy.total_cost.max(1);
    let is_heavy = load.cost / busy.window_ms.max(1) >= BUSY_COST_PER_MS;
    if percent < 50 || !is_heavy || busy.slow_requests < SLOW_REQUESTS_MIN {
        return None;
    }
    let problem = format!(
        "requests to {} are slow, and the client {} caused {percent}% of its load in the last {}",
        visits.name(visit.id),
        escape(&load.name),
        seconds(busy.window_ms)
    );
    let remedy = format!("run {} to see its methods and prefixes", visits.etcdctl("top"));
    Some(Warning.of("busy-client", problem, &remedy))
}

/// Returns a finding for each limit that has refused requests. It names the client that was refused
/// last.
fn refusals(visits: &Visits, visit: &Visit) -> Vec<Finding> {
    let mut by_limit = BTreeMap::<&str, Vec<&Refusals>>::new();
    for row in visit.inspection.refusals.iter().filter(|row| !old_clients::is_stricter(row)) {
        by_limit.entry(&row.limit).or_default().push(row);
    }
    let finding = |(limit, rows): (&str, Vec<&Refusals>)| {
        let Refusals { client, count, age_ms, error, remedy, .. } = rows[0];
        let mut problem = format!(
            "{} refused {count} {} of the client {} because of the limit \"{}\", most recently {} ago \
             with \"{}\"",
            visits.name(visit.id),
            if *count == 1 { "request" } else { "requests" },
            escape(client.as_bytes()),
            escape(limit.as_bytes()),
            seconds(*age_ms),
            escape(error.as_bytes()),
        );
        if rows.len() > 1 {
            problem += &format!(", and {} lists other clients", visits.etcdctl("top"));
        }
        let is_warning = *age_ms < REFUSING_MS && !NOTED_LIMITS.contains(&limit);
        let level = if is_warning { Warning } else { Note };
        level.of("requests-refused", problem, &escape(remedy.as_bytes()))
    };
    by_limit.into_iter().map(finding).collect()
}
