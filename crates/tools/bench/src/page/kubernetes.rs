//! The headline of the performance page: the `kubernetes` workload at each of its rates.

use crate::report::{
    KUBERNETES,
    comparison::{Comparison, Row},
    reached,
    table::{self, cell, with_commas},
};
use std::fmt::Write as _;

/// The rows of the table: the label, the figure, and the factor to the label's unit.
const ROWS: [(&str, &str, f64); 13] = [
    ("Requests/s reached", "ops/s", 1.0),
    ("CPU per request, all members, ms", "server CPU, ms/1000 ops", 1e-3),
    ("Context switches per write, leader", "leader switches/write", 1.0),
    ("Context switches per write, follower", "follower switches/write", 1.0),
    ("Written to the device per request, kB", "on the disk by all, B/op", 1e-3),
    ("Mean private memory, all members, MiB", "mean private memory, MiB", 1.0),
    ("Final private memory, all members, MiB", "private memory, MiB", 1.0),
    ("Write p50, ms", "write p50, us", 1e-3),
    ("Write p99, ms", "write p99, us", 1e-3),
    ("Read p50, ms", "read p50, us", 1e-3),
    ("Read p99, ms", "read p99, us", 1e-3),
    ("Watch delivery p50, ms", "watch p50, us", 1e-3),
    ("Watch delivery p99, ms", "watch p99, us", 1e-3),
];

/// The workload at one rate.
pub(super) struct Step<'a> {
    pub(super) workload: &'a str,
    rate: f64,
    comparison: &'a Comparison,
}

impl Step<'_> {
    fn row(&self, figure: &str) -> Option<&Row> {
        self.comparison.row(self.workload, figure)
    }

    fn median(&self, figure: &str, server: &str) -> Option<f64> {
        self.comparison.median(self.workload, figure, server)
    }
}

/// Returns the workloads that ran the verb `kubernetes`, in the order of their rates.
pub(super) fn steps(comparisons: &[Comparison]) -> Vec<Step<'_>> {
    let mut steps = Vec::new();
    for comparison in comparisons {
        for run in &comparison.runs {
            let report = run.report.as_ref().filter(|report| report.verb == KUBERNETES);
            if let Some(rate) = report.and_then(|report| report.rate) {
                steps.push(Step { workload: &run.workload, rate, comparison });
            }
        }
    }
    steps.sort_by(|a, b| a.rate.total_cmp(&b.rate));
    steps.dedup_by(|a, b| a.rate == b.rate);
    steps
}

/// Returns the table of the medians and that of the rounds.
pub(super) fn section(steps: &[Step]) -> String {
    let Some(first) = steps.first() else { return String::new() };
    let rates: Vec<_> = steps.iter().map(|step| rate(step.rate)).collect();
    let mut out = super::legend(first.comparison);
    out += &table::header("Requests/s offered", &rates, table::LEFT);
    for (label, figure, factor) in ROWS {
        let cells: Vec<_> = steps.iter().map(|step| cell(step.row(figure), factor)).collect();
        out += &table::row(label, &cells);
    }
    for step in steps {
        for server in &step.comparison.servers {
            if step.median("ops/s", server).is_some_and(|ops| !reached(ops, step.rate)) {
                let _ = writeln!(
                    out,
                    "\n{server} did not reach {} requests/s, so its latencies at that rate grow \
                     with the length of the run.",
                    rate(step.rate)
                );
            }
        }
    }
    let columns = [
        "Seconds",
        "Write p99, ms",
        "Slowest request, ms",
        "Backend commits",
        "Compactions",
        "Raft snapshots",
        "WAL rotations",
    ];
    out += "\n";
    out += &table::header("Round", &columns, table::RIGHT);
    for step in steps {
        for run in step.comparison.runs.iter().filter(|run| run.workload == step.workload) {
            let Some(report) = &run.report else { continue };
            let millis =
                |name| run.figures.get(name).map_or("-".into(), |us| with_commas(us.value / 1e3));
            let times =
                [with_commas(report.outcome.seconds), millis("write p99, us"), millis("max, us")];
            let counts = report
                .costs
                .periodic_work()
                .map(|(_, count)| count.map_or("-".into(), |count| count.to_string()));
            out += &table::row(&run.place(), &[&times[..], &counts].concat());
        }
    }
    out
}

fn rate(rate: f64) -> String {
    with_commas(rate).trim_end_matches(".0").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        load::{Outcome, Recorder},
        report::{
            Report,
            comparison::{RunResult, medians},
            figures::Figures,
        },
    };
    use std::time::{Duration, Instant};

    fn run(server: &str, rate: f64, ops_per_second: f64, write_ms: u64) -> RunResult {
        let mut recorder = Recorder::new(Instant::now());
        recorder.record_in("write", Duration::from_millis(write_ms));
        let outcome = Outcome { ops_per_second, ..recorder.outcome() };
        let report =
            Report { verb: KUBERNETES.into(), rate: Some(rate), outcome, ..Report::default() };
        let figures = Figures::of_report(&report);
        RunResult {
            figures,
            report: Some(report),
            ..RunResult::new(&format!("k{rate}"), server, 0)
        }
    }

    #[test]
    fn rates_are_in_order_and_one_that_was_not_reached_is_marked() {
        let servers = vec!["a".to_owned(), "b".to_owned()];
        let runs = vec![
            run("a", 5000.0, 4990.0, 4),
            run("b", 5000.0, 2000.0, 40),
            run("a", 50.0, 50.0, 2),
            run("b", 50.0, 50.0, 4),
        ];
        let medians = medians(&servers, &runs);
        let comparisons = [Comparison { medians, servers, runs, ..Comparison::default() }];
        let steps = steps(&comparisons);
        let text = section(&steps);
        assert!(text.contains("| Requests/s offered | 50 | 5,000 |"), "{text}");
        assert!(
            text.contains("| Write p50, ms | 2.0 / 4.0 (0.50x) | 4.0 / 40.0 (0.10x) |"),
            "{text}"
        );
        assert!(
            text.contains("\nb did not reach 5,000") && !text.contains("\na did not"),
            "{text}"
        );
        assert!(text.contains("| k5000 on b, round 1 | 0.00 | 40.0 |"), "{text}");
    }
}
