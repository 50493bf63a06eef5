//! Metrics for prefix quotas and the audit log. Each scrape builds them from scratch. Their labels come
//! from the operator's settings, never from clients.

use api::oxetcdpb::QuotaUse;
use go_text::quote::escape;
use prometheus::{Registry, proto::MetricFamily};

use super::{counter, gauge, labelled};
use crate::telemetry::audit::Stats;

/// Returns the current metrics. Those of the audit log exist only if there is one.
pub(super) fn gather(
    uses: &[QuotaUse],
    rejections: u64,
    audit: Option<Stats>,
) -> Vec<MetricFamily> {
    let r = &Registry::new();
    let help = "Limit of a prefix quota; 0 if there is none. The label is the prefix or pattern.";
    let limits = labelled(r, "oxetcd_prefix_quota_bytes", help, "prefix");
    let help = "Size of the prefix, including history. For a pattern with a wildcard, the size of the \
                largest prefix that it limits.";
    let sizes = labelled(r, "oxetcd_prefix_quota_used_bytes", help, "prefix");
    for (used, quota) in uses.iter().filter_map(|used| Some((used, used.quota.as_ref()?))) {
        let label = [escape(&quota.pattern)];
        limits.with_label_values(&label).set(quota.limit.try_into().unwrap_or(i64::MAX));
        let size = sizes.with_label_values(&label);
        size.set(size.get().max(used.bytes as i64));
    }
    let help = "Writes that this member rejected because they would exceed a prefix quota.";
    counter(r, "oxetcd_prefix_quota_rejections_total", help).inc_by(rejections);
    if let Some(audit) = audit {
        let help = "Records written to the audit log.";
        counter(r, "oxetcd_audit_records_total", help).inc_by(audit.written);
        let help = "Audit records dropped because their queue was full.";
        counter(r, "oxetcd_audit_dropped_records_total", help).inc_by(audit.dropped);
        let help = "Requests rejected because the audit log could not be written.";
        counter(r, "oxetcd_audit_rejections_total", help).inc_by(audit.rejected);
        let help = "1 while the audit log cannot be written or cannot keep up, otherwise 0.";
        gauge(r, "oxetcd_audit_failing", help).set(audit.is_failing.into());
    }
    r.gather()
}
