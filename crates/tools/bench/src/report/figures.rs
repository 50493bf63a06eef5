//! The results of a run as named numbers, which comparisons show side by side.

use crate::{
    probe::{
        Costs,
        resources::Memory,
        threads::{KindCosts, MemberCosts, Role},
    },
    report::Report,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Whether a higher or a lower value of a figure is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Better {
    Higher,
    Lower,
    /// The figure only explains other figures.
    Neither,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Figure {
    /// The name, including the unit.
    pub(crate) name: String,
    pub(crate) value: f64,
    pub(crate) better: Better,
}

/// The figures of one run, in the order they are printed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Figures(pub(crate) Vec<Figure>);

impl Figures {
    pub(crate) fn push(&mut self, name: &str, value: f64, better: Better) {
        self.0.push(Figure { name: name.to_owned(), value, better });
    }

    fn push_known(&mut self, name: &str, value: Option<f64>, better: Better) {
        if let Some(value) = value {
            self.push(name, value, better);
        }
    }

    /// Appends a time in milliseconds, for which lower is better.
    pub(crate) fn push_ms(&mut self, name: &str, time: Duration) {
        self.push(name, time.as_secs_f64() * 1e3, Better::Lower);
    }

    /// Appends a size in MiB, for which lower is better.
    pub(crate) fn push_mib(&mut self, name: &str, kib: u64) {
        self.push(name, kib as f64 / 1024.0, Better::Lower);
    }

    pub(crate) fn push_memory(&mut self, memory: &Memory) {
        self.push_mib("RSS, MiB", memory.rss_kib);
        self.push_mib("private memory, MiB", memory.rss_anon_kib);
        self.push_mib("RSS peak, MiB", memory.peak_rss_kib);
    }

    /// Appends the CPU time and context switches of each kind of thread, for each role.
    pub(crate) fn push_profile(&mut self, costs: &Costs) {
        for member in &costs.members {
            for kind in &member.threads {
                let mut push = |unit: &str, of: fn(&KindCosts) -> f64| {
                    let name = format!("{}: {}, {unit}", member.role.name(), kind.name);
                    let mean = costs.mean(member.role, |member| {
                        member.threads.iter().find(|other| other.name == kind.name).map_or(0.0, of)
                    });
                    if self.get(&name).is_none() {
                        self.push_known(&name, mean, Better::Neither);
                    }
                };
                push("us/op", |kind| kind.cpu_us_per_op);
                push("switches/op", |kind| kind.voluntary_switches_per_op);
            }
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Figure> {
        self.0.iter().find(|figure| figure.name == name)
    }

    pub(crate) fn of_report(report: &Report) -> Self {
        let outcome = &report.outcome;
        let costs = &report.costs;
        let mut figures = Self::default();
        figures.push("ops/s", outcome.ops_per_second, Better::Higher);
        figures.push("p50, us", outcome.latency.p50_us, Better::Lower);
        figures.push("p99, us", outcome.latency.p99_us, Better::Lower);
        figures.push("p99.9, us", outcome.latency.p999_us, Better::Lower);
        figures.push("max, us", outcome.latency.max_us, Better::Lower);
        for (name, summary) in &outcome.series {
            figures.push(&format!("{name} p50, us"), summary.p50_us, Better::Lower);
            figures.push(&format!("{name} p99, us"), summary.p99_us, Better::Lower);
        }
        for (name, ratio) in &outcome.ratios {
            figures.push(name, *ratio, Better::Lower);
        }
        for (name, count) in outcome.counters.iter().filter(|(name, _)| name.starts_with("beside"))
        {
            figures.push(name, *count as f64, Better::Neither);
        }
        let known = [
            ("server CPU, ms/1000 ops", costs.server_cpu_ms_per_1000_ops, Better::Lower),
            ("server cores", costs.server_cores, Better::Neither),
            ("generator CPU, ms/1000 ops", costs.client_cpu_ms_per_1000_ops, Better::Neither),
            ("other cores (noise)", costs.other_cores, Better::Neither),
            ("written, B/op", costs.write_bytes_per_op, Better::Lower),
            ("on the disk by all, B/op", costs.disk_bytes_per_op, Better::Lower),
            ("writes per fdatasync", costs.ops_per_wal_sync, Better::Neither),
            ("log sync, ms", costs.wal_sync_ms, Better::Neither),
        ];
        for (name, value, better) in known {
            figures.push_known(name, value, better);
        }
        for role in [Role::Leader, Role::Follower] {
            let switches = costs.mean(role, MemberCosts::switches_per_op);
            let per_write = switches.zip(report.ops_per_write()).map(|(each, ops)| each * ops);
            let cpu = costs.mean(role, MemberCosts::cpu_us_per_op);
            let role = role.name();
            figures.push_known(&format!("{role} CPU, us/op"), cpu, Better::Lower);
            figures.push_known(&format!("{role} switches/op"), switches, Better::Lower);
            figures.push_known(&format!("{role} switches/write"), per_write, Better::Lower);
        }
        let serial = costs.busiest_serial_thread().map(|kind| kind.cpu_us_per_op);
        figures.push_known("busiest serial thread, us/op", serial, Better::Lower);
        if let Some(memory) = &costs.memory {
            figures.push_memory(memory);
        }
        let mean = costs.mean_private_kib.map(|kib| kib as f64 / 1024.0);
        figures.push_known("mean private memory, MiB", mean, Better::Lower);
        for (name, count) in costs.periodic_work() {
            figures.push_known(name, count, Better::Neither);
        }
        let rise = costs.peak_rise_kib.map(|kib| kib as f64 / 1024.0);
        figures.push_known("peak above start, MiB", rise, Better::Lower);
        let errors: u64 = outcome.errors.iter().map(|error| error.count).sum();
        figures.push("errors", errors as f64, Better::Lower);
        figures
    }
}
