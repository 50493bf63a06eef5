//! The results of running workloads on several servers, and their medians over the rounds.

use super::{
    Report,
    figures::{Better, Figure, Figures},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A relative difference below this is not reported, even if the rounds do not overlap.
const NOTABLE_SHARE: f64 = 0.05;

/// The result of one workload on one server in one round.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RunResult {
    pub(crate) workload: String,
    pub(crate) server: String,
    /// The round, counted from 0.
    pub(crate) round: usize,
    /// Empty if the run failed.
    pub(crate) figures: Figures,
    /// The full report, if the workload is a load.
    pub(crate) report: Option<Report>,
    pub(crate) error: Option<String>,
}

impl RunResult {
    pub(crate) fn new(workload: &str, server: &str, round: usize) -> Self {
        let workload = workload.to_owned();
        let server = server.to_owned();
        Self { workload, server, round, figures: Figures::default(), report: None, error: None }
    }

    /// Names the run in a message.
    pub(crate) fn place(&self) -> String {
        format!("{} on {}, round {}", self.workload, self.server, self.round + 1)
    }

    /// Returns a line for each kind of error, and one if the run did not reach its rate.
    pub(crate) fn problems(&self) -> String {
        let place = self.place();
        let errors = self.report.iter().flat_map(|report| &report.outcome.errors);
        let refused = errors.map(|error| format!("request errors: {place}: {error}\n"));
        let failed = self.error.iter().map(|error| format!("FAILED: {place}: {error}\n"));
        let shortfall = self.report.as_ref().and_then(Report::shortfall);
        let notes = shortfall.map(|note| format!("note: {place}: {note}\n"));
        refused.chain(failed).chain(notes).collect()
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// The names of the servers. A ratio is the first server's figure divided by the last one's.
    pub(crate) servers: Vec<String>,
    pub(crate) cores: usize,
    /// The CPU, the kernel and the file system of the data directories.
    pub(crate) machine: String,
    /// The version that each server reports.
    pub(crate) versions: Vec<String>,
    pub(crate) rounds: usize,
    /// The measured duration of a load.
    pub(crate) seconds: f64,
    pub(crate) runs: Vec<RunResult>,
    pub(crate) medians: Vec<Row>,
}

impl Comparison {
    /// Returns the medians of one figure of one workload.
    pub(crate) fn row(&self, workload: &str, figure: &str) -> Option<&Row> {
        self.medians.iter().find(|row| row.workload == workload && row.figure == figure)
    }

    pub(crate) fn median(&self, workload: &str, figure: &str, server: &str) -> Option<f64> {
        let at = self.servers.iter().position(|name| name == server)?;
        Some(self.row(workload, figure)?.cells.get(at)?.as_ref()?.median)
    }

    /// Returns the caveats that apply to its figures, each once.
    pub(crate) fn notes(&self) -> BTreeSet<&'static str> {
        self.runs.iter().filter_map(|run| run.report.as_ref()?.costs.disk_caveat()).collect()
    }
}

/// One figure of one workload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) workload: String,
    pub(crate) figure: String,
    pub(crate) better: Better,
    /// One cell for each server, or `None` if none of its runs has the figure.
    pub(crate) cells: Vec<Option<Cell>>,
    /// The first server's median divided by the last one's.
    pub(crate) ratio: Option<f64>,
}

/// The distribution of a figure over the rounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cell {
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Cell {
    /// Returns `None` if there are no values.
    fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        let min = *values.first()?;
        let max = *values.last()?;
        let median = values[(values.len() - 1) / 2].midpoint(values[values.len() / 2]);
        Some(Self { median, min, max })
    }

    /// Returns the difference between the extremes as a share of the median.
    pub(crate) fn spread(self) -> f64 {
        if self.median == 0.0 { 0.0 } else { (self.max - self.min) / self.median.abs() }
    }
}

/// Returns the names of the workloads in the order in which they first ran.
pub(crate) fn workloads(runs: &[RunResult]) -> Vec<&str> {
    let mut names = Vec::new();
    for run in runs {
        if !names.contains(&run.workload.as_str()) {
            names.push(run.workload.as_str());
        }
    }
    names
}

/// Returns a row for each figure, grouped by workload, in the order of the runs.
pub(crate) fn medians(servers: &[String], runs: &[RunResult]) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for workload in workloads(runs) {
        let of_workload = runs.iter().filter(|run| run.workload == workload);
        for figure in of_workload.flat_map(|run| &run.figures.0) {
            if !rows.iter().any(|row| row.workload == workload && row.figure == figure.name) {
                rows.push(row(servers, runs, workload, figure));
            }
        }
    }
    rows
}

fn row(servers: &[String], runs: &[RunResult], workload: &str, figure: &Figure) -> Row {
    let cell = |server: &String| {
        let runs = runs.iter().filter(|run| run.workload == workload && run.server == *server);
        Cell::of(runs.filter_map(|run| Some(run.figures.get(&figure.name)?.value)).collect())
    };
    let cells: Vec<_> = servers.iter().map(cell).collect();
    let ratio = match cells[..] {
        [Some(first), Some(last)] if last.median != 0.0 => Some(first.median / last.median),
        _ => None,
    };
    Row {
        workload: workload.to_owned(),
        figure: figure.name.clone(),
        better: figure.better,
        cells,
        ratio,
    }
}

impl Row {
    /// Returns the label of the ratio, which is empty if the rounds of the two servers overlap.
    pub(super) fn verdict(&self) -> &'static str {
        let (Some(ratio), [Some(first), Some(last)]) = (self.ratio, &self.cells[..]) else {
            return "";
        };
        let apart = first.min > last.max || first.max < last.min;
        if self.better == Better::Neither || !apart || (ratio - 1.0).abs() < NOTABLE_SHARE {
            return "";
        }
        if (ratio > 1.0) == (self.better == Better::Higher) { "better" } else { "WORSE" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::table;

    fn run(workload: &str, server: &str, round: usize, ops: f64, p99: f64) -> RunResult {
        let mut figures = Figures::default();
        figures.push("ops/s", ops, Better::Higher);
        figures.push("p99, us", p99, Better::Lower);
        RunResult { figures, ..RunResult::new(workload, server, round) }
    }

    fn servers() -> Vec<String> {
        vec!["oxetcd".into(), "etcd".into()]
    }

    #[test]
    fn medians_of_odd_and_even_counts() {
        let median = |values: &[f64]| Cell::of(values.to_vec()).map(|cell| cell.median);
        assert_eq!(median(&[3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), Some(2.5));
        assert_eq!(median(&[]), None);
        assert_eq!(Cell::of(vec![80.0, 100.0, 110.0]).map(Cell::spread), Some(0.3));
        assert_eq!(Cell::of(vec![0.0]).map(Cell::spread), Some(0.0));
    }

    #[test]
    fn ratios_are_first_over_last_and_judged_by_direction() {
        let mut runs = Vec::new();
        for round in 0..3 {
            let noise = round as f64;
            runs.push(run("put", "oxetcd", round, 200.0 + noise, 50.0 + noise));
            runs.push(run("put", "etcd", round, 100.0 + noise, 25.0 + noise));
        }
        let rows = medians(&servers(), &runs);
        assert_eq!(rows.len(), 2);
        assert_eq!(rows[0].ratio, Some(201.0 / 101.0));
        assert_eq!(rows[0].verdict(), "better");
        assert_eq!(rows[1].verdict(), "WORSE");
        let text = table::comparison(&servers(), &rows);
        assert!(text.contains("1.99x better"), "{text}");
        assert!(text.contains("1.96x WORSE"), "{text}");
    }

    #[test]
    fn overlapping_rounds_have_no_verdict() {
        let runs = [
            run("put", "oxetcd", 0, 100.0, 1.0),
            run("put", "oxetcd", 1, 300.0, 1.0),
            run("put", "etcd", 0, 110.0, 1.0),
            run("put", "etcd", 1, 120.0, 1.0),
        ];
        let rows = medians(&servers(), &runs);
        assert!(rows.iter().all(|row| row.verdict().is_empty()));
    }

    #[test]
    fn a_missing_server_leaves_its_cells_empty() {
        let runs = [run("put", "oxetcd", 0, 100.0, 1.0), run("get", "etcd", 0, 5.0, 1.0)];
        let rows = medians(&servers(), &runs);
        assert_eq!(rows[0].cells[1], None);
        assert_eq!(rows[0].ratio, None);
        assert_eq!(rows[2].workload, "get");
        assert!(table::comparison(&servers(), &rows).contains(" - "));
    }
}
