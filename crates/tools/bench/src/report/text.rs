//! Formats the report of a load as text.

use crate::{
    load::{Outcome, Summary},
    probe::{Costs, resources::Memory, threads::MemberCosts},
    report::Report,
};
use std::fmt::Write as _;

/// Formats microseconds in a suitable unit.
pub(crate) fn micros(us: f64) -> String {
    match us {
        us if us < 1e3 => format!("{us:.0} us"),
        us if us < 1e4 => format!("{:.2} ms", us / 1e3),
        us if us < 1e6 => format!("{:.1} ms", us / 1e3),
        us => format!("{:.2} s", us / 1e6),
    }
}

pub(crate) fn mib(kib: u64) -> String {
    format!("{:.1} MiB", kib as f64 / 1024.0)
}

fn latency_line(out: &mut String, name: &str, summary: &Summary) {
    let _ = writeln!(
        out,
        "  {name:<12} p50 {}  p90 {}  p99 {}  p99.9 {}  max {}  mean {}",
        micros(summary.p50_us),
        micros(summary.p90_us),
        micros(summary.p99_us),
        micros(summary.p999_us),
        micros(summary.max_us),
        micros(summary.mean_us),
    );
}

fn outcome_lines(out: &mut String, outcome: &Outcome) {
    let _ = writeln!(
        out,
        "  operations   {} in {:.2} s: {:.0} ops/s, {:.0} B per response",
        outcome.ops, outcome.seconds, outcome.ops_per_second, outcome.response_bytes_per_op
    );
    latency_line(out, "latency", &outcome.latency);
    for (name, summary) in &outcome.series {
        latency_line(out, name, summary);
    }
    for (name, count) in &outcome.counters {
        let _ = writeln!(out, "  {name:<12} {count}");
    }
    for (name, ratio) in &outcome.ratios {
        let _ = writeln!(out, "  {name} {ratio:.2}");
    }
    if outcome.errors.is_empty() {
        out.push_str("  errors       none\n");
    }
    for error in &outcome.errors {
        let _ = writeln!(out, "  errors       {error}");
    }
}

fn memory_text(memory: &Memory) -> String {
    format!(
        "RSS {} (anonymous {}, peak {})",
        mib(memory.rss_kib),
        mib(memory.rss_anon_kib),
        mib(memory.peak_rss_kib)
    )
}

fn cost_lines(out: &mut String, costs: &Costs) {
    let mut server = Vec::new();
    if let (Some(cpu), Some(cores)) = (costs.server_cpu_ms_per_1000_ops, costs.server_cores) {
        server.push(format!("CPU {cpu:.1} ms/1000 ops ({cores:.2} cores)"));
    }
    if let Some(bytes) = costs.write_bytes_per_op {
        server.push(format!("written {bytes:.0} B/op"));
    }
    if let Some(bytes) = costs.disk_bytes_per_op {
        server.push(format!("at the device {bytes:.0} B/op"));
    }
    if let Some(memory) = &costs.memory {
        server.push(memory_text(memory));
    }
    if !server.is_empty() {
        let _ = writeln!(out, "  server       {}", server.join("  "));
    }
    if let (Some(syncs), Some(per), Some(ms)) =
        (costs.wal_syncs, costs.ops_per_wal_sync, costs.wal_sync_ms)
    {
        let commits = costs.backend_commits.unwrap_or_default();
        let _ = writeln!(
            out,
            "  disk         {syncs:.0} WAL syncs of {ms:.2} ms: {per:.1} ops each; \
             {commits:.0} backend commits"
        );
    }
    if let Some(cpu) = costs.client_cpu_ms_per_1000_ops {
        let _ = write!(out, "  generator    CPU {cpu:.1} ms/1000 ops");
        match (costs.server_cpu_ms_per_1000_ops, costs.other_cores) {
            // If the server was not probed, its CPU time is part of `other_cores`.
            (Some(_), Some(other)) => {
                let _ = writeln!(out, "; other processes used {other:.2} cores");
            }
            _ => out.push('\n'),
        }
    }
}

fn member_lines(out: &mut String, member: &MemberCosts, ops_per_write: Option<f64>) {
    let role = member.role.name();
    let cpu = member.cpu_us_per_op();
    let switches = member.switches_per_op();
    let _ = write!(out, "  {role:<12} CPU {cpu:.1} us/op, {switches:.2} context switches/op");
    if let Some(ops) = ops_per_write {
        let _ = write!(out, " ({:.2} per write)", switches * ops);
    }
    out.push('\n');
    for kind in &member.threads {
        let _ = writeln!(
            out,
            "    {:>3} x {:<16} {:>9.1} us/op {:>7.2} switches/op",
            kind.threads, kind.name, kind.cpu_us_per_op, kind.voluntary_switches_per_op
        );
    }
}

pub(crate) fn report(report: &Report) -> String {
    let rate = report.rate.map_or("closed loop".to_owned(), |rate| format!("{rate} requests/s"));
    let mut out = format!(
        "{}  {}  {} clients, {} connections, {rate}\n",
        report.verb, report.endpoint, report.clients, report.connections
    );
    outcome_lines(&mut out, &report.outcome);
    cost_lines(&mut out, &report.costs);
    for member in &report.costs.members {
        member_lines(&mut out, member, report.ops_per_write());
    }
    for note in report.shortfall().as_deref().into_iter().chain(report.costs.disk_caveat()) {
        let _ = writeln!(out, "  note         {note}");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{grpc::CallError, load::Recorder};
    use std::time::{Duration, Instant};

    #[test]
    fn times_take_the_unit_that_fits() {
        assert_eq!(micros(0.4), "0 us");
        assert_eq!(micros(999.0), "999 us");
        assert_eq!(micros(1234.0), "1.23 ms");
        assert_eq!(micros(12_345.0), "12.3 ms");
        assert_eq!(micros(2_500_000.0), "2.50 s");
    }

    #[test]
    fn a_report_omits_unknown_figures() {
        let begun = Instant::now();
        let mut recorder = Recorder::new(begun);
        recorder.done(begun, begun + Duration::from_millis(2), 30);
        recorder.failed(CallError::Status { code: 14, text: "no leader".into() });
        let mut value = Report {
            verb: "put".into(),
            endpoint: "127.0.0.1:2379".into(),
            clients: 3,
            connections: 2,
            rate: None,
            outcome: recorder.outcome(),
            costs: Costs { client_cpu_ms_per_1000_ops: Some(5.0), ..Costs::default() },
        };
        let text = report(&value);
        assert!(text.starts_with("put  127.0.0.1:2379  3 clients, 2 connections, closed loop\n"));
        assert!(text.contains("errors       1 x Unavailable: no leader\n"), "{text}");
        assert!(text.contains("generator    CPU 5.0 ms/1000 ops\n"), "{text}");
        assert!(!text.contains("server") && !text.contains("disk"), "{text}");

        value.costs.server_cpu_ms_per_1000_ops = Some(20.0);
        value.costs.server_cores = Some(0.5);
        value.costs.other_cores = Some(0.1);
        let text = report(&value);
        assert!(text.contains("CPU 20.0 ms/1000 ops (0.50 cores)"), "{text}");
        assert!(text.contains("other processes used 0.10 cores"), "{text}");

        value.rate = Some(2000.0);
        value.outcome.ops_per_second = 1990.0;
        assert_eq!(value.shortfall(), None);
        value.outcome.ops_per_second = 1500.0;
        assert!(report(&value).contains("the rate was not reached: 1500 of 2000 requests/s"));
        assert_eq!(value.failure(), None);
        value.verb = crate::report::KUBERNETES.into();
        assert_eq!(value.failure().map(|error| error.text.as_str()), Some("no leader"));
    }
}
