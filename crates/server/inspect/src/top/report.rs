//! Merges the members' responses. Loads add up, because each request is served by one member. Sizes
//! and the leases under a prefix are replicated, so they are taken from one member.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use api::oxetcdpb::{Load, QuotaUse, TopResponse};
use client::{Code, error::code_name};
use serde::Serialize;

use crate::top::{Absence, Sample, text};

/// The measure by which clients, prefixes and methods are ranked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The estimated work.
    Cost,
    Requests,
    /// The bytes of requests and responses.
    Bytes,
    Watchers,
    Leases,
}

/// The usage of a cluster. All texts are printable.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// All members, including those that did not report.
    pub members: Vec<MemberRow>,
    /// The load of the members that reported.
    pub total: Rate,
    /// The load by client, largest first.
    pub clients: Vec<Rate>,
    /// The load by prefix, largest first.
    pub prefixes: Vec<Rate>,
    /// The load by method, largest first.
    pub methods: Vec<Rate>,
    /// The sizes by prefix, largest first. The last may sum up the rest.
    pub sizes: Vec<SizeRow>,
    /// Whether the sizes are still being counted, and may be too small.
    pub sizes_counting: bool,
    /// The quotas, fullest first.
    pub quotas: Vec<QuotaRow>,
    /// A sentence for each quota that is not the same on all members that reported.
    pub quota_differences: Vec<String>,
    /// The slow requests, newest first.
    pub slow: Vec<SlowRow>,
    /// The requests that limits have rejected, newest first.
    pub refusals: Vec<RefusalRow>,
}

/// The state and load of one member.
#[derive(Clone, Debug, Serialize)]
pub struct MemberRow {
    /// Its name; empty if it is unknown.
    pub name: String,
    /// Its ID in hexadecimal; empty if it is unknown.
    pub id: String,
    /// The endpoint that was queried.
    pub endpoint: String,
    /// `ok`, `not-supported`, `denied` or `unreachable`.
    pub state: &'static str,
    /// Why it did not report.
    pub error: String,
    /// The period that its rates cover.
    pub window_seconds: f64,
    pub requests_per_second: f64,
}

/// The load of a client, prefix or method.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Rate {
    /// The client, prefix or method.
    pub name: String,
    pub requests_per_second: f64,
    /// The bytes of its requests and responses.
    pub bytes_per_second: f64,
    /// The estimated work; 1,000 is about one CPU.
    pub cost_ms_per_second: f64,
    /// Its requests that failed.
    pub errors_per_second: f64,
    pub watchers: u64,
    pub leases: u64,
}

/// The size of a prefix, including history.
#[derive(Clone, Debug, Serialize)]
pub struct SizeRow {
    pub prefix: String,
    /// The bytes of its versions.
    pub bytes: u64,
    /// The number of its versions.
    pub versions: u64,
    /// The mean change within up to ten minutes, if it is known.
    pub growth_bytes_per_second: Option<f64>,
    /// Whether this row sums up all prefixes that are not listed.
    pub others: bool,
}

/// The usage of a prefix quota.
#[derive(Clone, Debug, Serialize)]
pub struct QuotaRow {
    /// The quota's prefix or pattern.
    pub pattern: String,
    /// The prefix that it matches.
    pub prefix: String,
    /// The size of the prefix.
    pub bytes: u64,
    /// The limit; 0 if there is none.
    pub limit: u64,
    /// Whether it was set at run time rather than by a flag.
    pub run_time: bool,
    /// Whether the size is still being counted.
    pub counting: bool,
    /// Whether it has rejected a write within the last minute.
    pub rejecting: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct SlowRow {
    /// The member that served it.
    pub member: String,
    pub unix_ms: u64,
    pub took_ms: f64,
    pub client: String,
    pub method: String,
    /// The first key of the request.
    pub key: String,
    /// The bytes of the request and its response.
    pub bytes: u64,
    /// The name of its status code.
    pub code: &'static str,
}

/// The recent refusals of one limit for one client on one member.
#[derive(Clone, Debug, Serialize)]
pub struct RefusalRow {
    pub member: String,
    pub client: String,
    /// The name of the limit.
    pub limit: String,
    pub count: u64,
    /// The time since the last one.
    pub age_ms: u64,
    /// The error of the last one.
    pub error: String,
}

impl From<&QuotaUse> for QuotaRow {
    fn from(used: &QuotaUse) -> QuotaRow {
        let quota = used.quota.clone().unwrap_or_default();
        QuotaRow {
            pattern: text(&quota.pattern),
            prefix: text(&used.prefix),
            bytes: used.bytes,
            limit: quota.limit,
            run_time: used.run_time,
            counting: used.counting,
            rejecting: used.rejecting,
        }
    }
}

impl QuotaRow {
    /// Returns the percentage of the limit that is used, if there is a limit.
    pub fn percent(&self) -> Option<u64> {
        self.bytes.saturating_mul(100).checked_div(self.limit)
    }

    /// Describes the state in a word or two.
    pub fn state(&self) -> &'static str {
        match self.percent() {
            _ if self.rejecting => "rejecting",
            None => "unlimited",
            Some(100..) => "full",
            _ if self.counting => "counting",
            Some(80..) => "nearly full",
            Some(_) => "ok",
        }
    }
}

impl Rate {
    /// Adds a member's load. `leases_add_up` is false for leases that all members count alike.
    fn add(&mut self, load: &Load, window_ms: u64, leases_add_up: bool) {
        let per_second = |count: u64| count as f64 * 1000.0 / window_ms.max(1) as f64;
        self.requests_per_second += per_second(load.requests);
        self.bytes_per_second += per_second(load.bytes);
        self.cost_ms_per_second += per_second(load.cost) / 1000.0;
        self.errors_per_second += per_second(load.errors);
        self.watchers = self.watchers.saturating_add(load.watchers);
        let leases = self.leases.saturating_add(load.leases);
        self.leases = if leases_add_up { leases } else { self.leases.max(load.leases) };
    }

    fn by(&self, order: Order) -> f64 {
        match order {
            Order::Cost => self.cost_ms_per_second,
            Order::Requests => self.requests_per_second,
            Order::Bytes => self.bytes_per_second,
            Order::Watchers => self.watchers as f64,
            Order::Leases => self.leases as f64,
        }
    }
}

/// Merges samples. Each list of the report has at most `limit` rows, apart from the sum of the
/// other sizes.
pub fn merge(samples: &[Sample], order: Order, limit: usize) -> Report {
    let tops: Vec<_> = samples.iter().filter_map(|it| it.outcome.as_ref().ok()).collect();
    let rates = |loads: fn(&TopResponse) -> &[Load], leases_add_up| {
        let mut rates = BTreeMap::<&[u8], Rate>::new();
        for top in &tops {
            for load in loads(top) {
                rates.entry(&load.name).or_default().add(load, top.window_ms, leases_add_up);
            }
        }
        let mut rates: Vec<_> = rates.into_iter().collect();
        rates.sort_by(|(_, one), (_, other)| other.by(order).total_cmp(&one.by(order)));
        let named = |(name, rate)| Rate { name: text(name), ..rate };
        rates.into_iter().take(limit).map(named).collect()
    };
    let mut total = Rate::default();
    for top in &tops {
        total.add(&top.total.clone().unwrap_or_default(), top.window_ms, false);
    }
    let (sizes, sizes_counting) = sizes(&tops, limit);
    Report {
        members: samples.iter().map(member).collect(),
        total,
        clients: rates(|top| &top.clients, true),
        prefixes: rates(|top| &top.prefixes, false),
        methods: rates(|top| &top.methods, false),
        sizes,
        sizes_counting,
        quotas: quotas(&tops, limit),
        quota_differences: quota_differences(samples, limit),
        slow: slow(samples, limit),
        refusals: refusals(samples, limit),
    }
}

fn member(sample: &Sample) -> MemberRow {
    let (state, error) = match &sample.outcome {
        Ok(_) => ("ok", ""),
        Err(Absence::NotSupported) => ("not-supported", "it runs etcd"),
        Err(Absence::Denied(why)) => ("denied", why.as_str()),
        Err(Absence::Unreachable(why)) => ("unreachable", why.as_str()),
    };
    let mut own = Rate::default();
    let mut window_ms = 0;
    if let Ok(top) = &sample.outcome {
        window_ms = top.window_ms;
        own.add(&top.total.clone().unwrap_or_default(), window_ms, false);
    }
    MemberRow {
        name: text(sample.name.as_bytes()),
        id: if sample.id == 0 { String::new() } else { format!("{:x}", sample.id) },
        endpoint: text(sample.endpoint.as_bytes()),
        state,
        error: text(error.as_bytes()),
        window_seconds: window_ms as f64 / 1000.0,
        requests_per_second: own.requests_per_second,
    }
}

/// Returns the sizes of a member that has finished counting and is most up to date.
fn sizes(tops: &[&TopResponse], limit: usize) -> (Vec<SizeRow>, bool) {
    let revision = |top: &TopResponse| top.header.map_or(0, |header| header.revision);
    let all = tops.iter().filter_map(|top| Some((top.sizes.as_ref()?, revision(top))));
    let best = all.max_by_key(|(sizes, revision)| (!sizes.counting, *revision, sizes.growth_ms));
    let Some((sizes, _)) = best else { return (Vec::new(), false) };
    let mut rows = Vec::new();
    let mut rest = SizeRow {
        prefix: String::new(),
        bytes: 0,
        versions: 0,
        growth_bytes_per_second: None,
        others: true,
    };
    for size in &sizes.prefixes {
        if size.others || rows.len() == limit {
            rest.bytes = rest.bytes.saturating_add(size.bytes);
            rest.versions = rest.versions.saturating_add(size.versions);
            continue;
        }
        let growth = size.growth as f64 * 1000.0 / sizes.growth_ms as f64;
        rows.push(SizeRow {
            prefix: text(&size.prefix),
            bytes: size.bytes,
            versions: size.versions,
            growth_bytes_per_second: (sizes.growth_ms > 0).then_some(growth),
            others: false,
        });
    }
    rows.extend((rest.versions > 0).then_some(rest));
    (rows, sizes.counting)
}

/// Members that disagree about a limit, because their flags differ, give one row for each limit.
fn quotas(tops: &[&TopResponse], limit: usize) -> Vec<QuotaRow> {
    let mut rows = BTreeMap::new();
    for row in tops.iter().flat_map(|top| &top.quotas).map(QuotaRow::from) {
        let key = (row.prefix.clone(), row.pattern.clone(), row.limit);
        let known = rows.entry(key).or_insert_with(|| row.clone());
        known.bytes = known.bytes.max(row.bytes);
        known.counting &= row.counting;
        known.rejecting |= row.rejecting;
    }
    let mut rows: Vec<QuotaRow> = rows.into_values().collect();
    rows.sort_by_key(|row| Reverse((row.rejecting, row.percent(), row.bytes)));
    rows.truncate(limit);
    rows
}

fn quota_differences(samples: &[Sample], limit: usize) -> Vec<String> {
    let mut members = Vec::new();
    for sample in samples {
        let Ok(top) = &sample.outcome else { continue };
        let quotas = top.quotas.iter().filter_map(|used| used.quota.as_ref());
        let limits: BTreeMap<&[u8], u64> = quotas.map(|it| (&it.pattern[..], it.limit)).collect();
        members.push((text(sample.name.as_bytes()), limits));
    }
    let patterns: BTreeSet<&[u8]> = members.iter().flat_map(|it| it.1.keys().copied()).collect();
    let mut differences = Vec::new();
    for pattern in patterns {
        let own: Vec<Option<u64>> = members.iter().map(|it| it.1.get(pattern).copied()).collect();
        if own.iter().all(|size| *size == own[0]) {
            continue;
        }
        let each = members.iter().zip(own).map(|((name, _), size)| match size {
            None => format!("none on {name}"),
            Some(0) => format!("unlimited on {name}"),
            Some(size) => format!("{} on {name}", go_text::size::bytes(size)),
        });
        let each = each.collect::<Vec<_>>().join(", ");
        differences.push(format!("The quota of {} differs: {each}", text(pattern)));
    }
    differences.truncate(limit);
    differences
}

fn slow(samples: &[Sample], limit: usize) -> Vec<SlowRow> {
    let mut rows = Vec::new();
    for sample in samples {
        rows.extend(sample.outcome.iter().flat_map(|top| &top.slow).map(|request| SlowRow {
            member: text(sample.name.as_bytes()),
            unix_ms: request.unix_ms,
            took_ms: request.took_us as f64 / 1000.0,
            client: text(request.client.as_bytes()),
            method: text(request.method.as_bytes()),
            key: text(&request.key),
            bytes: request.bytes,
            code: code_name(Code::from(request.code)),
        }));
    }
    rows.sort_by_key(|row| Reverse(row.unix_ms));
    rows.truncate(limit);
    rows
}

fn refusals(samples: &[Sample], limit: usize) -> Vec<RefusalRow> {
    let mut rows = Vec::new();
    for sample in samples {
        rows.extend(sample.outcome.iter().flat_map(|top| &top.refusals).map(|it| RefusalRow {
            member: text(sample.name.as_bytes()),
            client: text(it.client.as_bytes()),
            limit: text(it.limit.as_bytes()),
            count: it.count,
            age_ms: it.age_ms,
            error: text(it.error.as_bytes()),
        }));
    }
    rows.sort_by_key(|row| row.age_ms);
    rows.truncate(limit);
    rows
}

#[cfg(test)]
mod tests {
    use api::oxetcdpb::{PrefixSize, Quota, Sizes};

    use super::*;

    fn sample(window_ms: u64, counting: bool, sizes: &[u64]) -> Sample {
        let load = |name: &'static str, requests, leases| Load {
            name: name.into(),
            requests,
            leases,
            ..Load::default()
        };
        let size = |bytes: &u64| PrefixSize { bytes: *bytes, versions: 1, ..PrefixSize::default() };
        let top = TopResponse {
            window_ms,
            total: Some(load("", 110, 5)),
            clients: vec![load("user:\x1b[2J", 10, 2), load("user:a", 100, 0)],
            prefixes: vec![load("/a/", 110, 5)],
            sizes: Some(Sizes {
                prefixes: sizes.iter().map(size).collect(),
                growth_ms: 0,
                counting,
            }),
            ..TopResponse::default()
        };
        Sample { name: "m".into(), id: 1, endpoint: String::new(), outcome: Ok(top) }
    }

    #[test]
    fn members_whose_quotas_differ_are_named() {
        let with = |name: &str, limit: Option<u64>| {
            let quota = limit.map(|limit| Quota { pattern: "/a/".into(), limit });
            let quotas = vec![QuotaUse { quota, ..QuotaUse::default() }];
            let outcome = Ok(TopResponse { quotas, ..TopResponse::default() });
            Sample { name: name.into(), id: 1, endpoint: String::new(), outcome }
        };
        let samples = [with("a", Some(5000)), with("b", Some(5000)), with("c", None)];
        assert!(merge(&samples[..2], Order::Cost, 9).quota_differences.is_empty());
        assert_eq!(
            merge(&samples, Order::Cost, 9).quota_differences,
            ["The quota of /a/ differs: 5.0 kB on a, 5.0 kB on b, none on c"]
        );
    }

    #[test]
    fn rates_add_up_and_replicated_figures_do_not() {
        let etcd = Sample { outcome: Err(Absence::NotSupported), ..sample(0, false, &[]) };
        let samples = [sample(10_000, false, &[7, 2, 1]), sample(5000, true, &[3]), etcd];
        let report = merge(&samples, Order::Requests, 1);
        let figures = |it: &Rate| (it.name.clone(), it.requests_per_second, it.leases);
        assert_eq!(figures(&report.total), (String::new(), 33.0, 5));
        assert_eq!(figures(&report.clients[0]), ("user:a".into(), 30.0, 0));
        assert_eq!(figures(&report.prefixes[0]), ("/a/".into(), 33.0, 5));
        let sizes: Vec<_> = report.sizes.iter().map(|it| (it.bytes, it.others)).collect();
        assert_eq!((sizes, report.sizes_counting), (vec![(7, false), (3, true)], false));
        assert_eq!(report.members[2].state, "not-supported");
        let by_leases = merge(&samples, Order::Leases, 1);
        assert_eq!(figures(&by_leases.clients[0]), (r"user:\x1b[2J".into(), 3.0, 4));
    }
}
