//! Formats figures as plain text tables and as Markdown tables.

use super::{
    comparison::{Cell, Row, RunResult, medians},
    figures::Figures,
};
use std::{borrow::Borrow, fmt::Write as _};

/// The alignments of a Markdown column.
pub(crate) const LEFT: &str = "---";
pub(crate) const RIGHT: &str = "--:";

/// Returns the first two lines of a Markdown table. `align` applies to all but the first column.
pub(crate) fn header(first: &str, columns: &[impl Borrow<str>], align: &str) -> String {
    let rule = format!("{align}|").repeat(columns.len());
    format!("{}|{LEFT}|{rule}\n", row(first, columns))
}

/// Returns one line of a Markdown table.
pub(crate) fn row(first: &str, cells: &[impl Borrow<str>]) -> String {
    format!("| {first} | {} |\n", cells.join(" | "))
}

/// Returns a Markdown cell with the medians of all servers, multiplied by `factor`, and their
/// ratio.
pub(crate) fn cell(row: Option<&Row>, factor: f64) -> String {
    let Some(row) = row else { return "-".to_owned() };
    let median =
        |cell: &Option<Cell>| cell.map_or("-".to_owned(), |c| with_commas(c.median * factor));
    let medians: Vec<String> = row.cells.iter().map(median).collect();
    medians.join(" / ") + &row.ratio.map(|ratio| format!(" ({ratio:.2}x)")).unwrap_or_default()
}

/// Returns the figures of a single run, one on each line.
pub(crate) fn single(title: &str, figures: &Figures) -> String {
    let mut out = format!("{title}\n");
    for figure in &figures.0 {
        let _ = writeln!(out, "  {:<28} {:>12.1}", figure.name, figure.value);
    }
    out
}

/// Returns the table of `scale`, whose workloads are named after their sizes. It has a column for
/// each size, and for each figure a line per server and a line of ratios.
pub(crate) fn scale(servers: &[String], sizes: &[u64], runs: &[RunResult]) -> String {
    let rows = medians(servers, runs);
    let mut out = format!("{:<36}", "keys");
    for size in sizes {
        let _ = write!(out, " {size:>10}");
    }
    out.push_str(" last/first\n");
    for first in rows.iter().filter(|row| row.workload == rows[0].workload) {
        for line in 0..servers.len() + usize::from(servers.len() == 2) {
            let title = if line == 0 { &first.figure } else { "" };
            let name = servers.get(line).map_or("ratio", String::as_str);
            let _ = write!(out, "{title:<29} {name:<6}");
            let mut values = Vec::new();
            for size in sizes.iter().map(u64::to_string) {
                let row =
                    rows.iter().find(|row| row.workload == size && row.figure == first.figure);
                let value = row.and_then(|row| match row.cells.get(line) {
                    Some(cell) => cell.map(|cell| cell.median),
                    None => row.ratio,
                });
                let cell = match value {
                    Some(ratio) if line == servers.len() => format!("{ratio:.2}x"),
                    Some(value) => number(value),
                    None => "-".to_owned(),
                };
                let _ = write!(out, " {cell:>10}");
                values.push(value);
            }
            if let [Some(first), .., Some(last)] = values[..]
                && line < servers.len()
                && first > 0.0
            {
                let _ = write!(out, " {:>9.2}x", last / first);
            }
            out.push('\n');
        }
    }
    out.extend(runs.iter().map(RunResult::problems));
    out
}

/// Returns the table of `compare`.
pub(crate) fn comparison(servers: &[String], rows: &[Row]) -> String {
    let width = rows.iter().map(|row| row.figure.len()).fold(28, usize::max);
    let mut out = format!("{:<16} {:<width$}", "workload", "metric (median of rounds)");
    for server in servers {
        let _ = write!(out, " {server:>12} {:>6}", "spread");
    }
    if servers.len() == 2 {
        let _ = write!(out, " {:>7}", "ratio");
    }
    out.push('\n');
    let mut last = "";
    for row in rows {
        let name = if row.workload == last { "" } else { &row.workload };
        if !name.is_empty() && !last.is_empty() {
            out.push('\n');
        }
        last = &row.workload;
        let _ = write!(out, "{name:<16} {:<width$}", row.figure);
        for cell in &row.cells {
            let _ = match cell {
                Some(cell) => {
                    write!(out, " {:>12} {:>5.0}%", number(cell.median), cell.spread() * 100.0)
                }
                None => write!(out, " {:>12} {:>6}", "-", ""),
            };
        }
        if let Some(ratio) = row.ratio {
            let _ = write!(out, " {ratio:>6.2}x {}", row.verdict());
        }
        out.truncate(out.trim_end_matches(' ').len());
        out.push('\n');
    }
    out
}

/// Formats a number for plain text, with fewer decimals the larger it is.
fn number(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 1.0 => format!("{value:.1}"),
        _ => format!("{value:.3}"),
    }
}

/// Formats a number for Markdown, with fewer decimals the larger it is.
pub(crate) fn with_commas(value: f64) -> String {
    if value.abs() < 1.0 {
        return format!("{value:.2}");
    }
    let mut out = number(value);
    if value.abs() >= 100.0 {
        for at in (1..out.len()).rev().skip(2).step_by(3) {
            out.insert(at, ',');
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::figures::Better;

    #[test]
    fn sizes_that_a_server_did_not_reach_stay_empty() {
        let runs = [("10", "a", 2.0), ("20", "a", 3.0), ("10", "b", 8.0)];
        let runs = runs.map(|(size, server, value)| {
            let mut run = RunResult::new(size, server, 0);
            run.figures.push("cost", value, Better::Lower);
            run
        });
        let text = scale(&["a".into(), "b".into()], &[10, 20], &runs);
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(
            text.lines().map(words).collect::<Vec<_>>(),
            ["keys 10 20 last/first", "cost a 2.0 3.0 1.50x", "b 8.0 -", "ratio 0.25x -"]
        );
    }

    #[test]
    fn numbers_keep_three_digits_or_so() {
        assert_eq!(number(12345.6), "12346");
        assert_eq!(number(12.34), "12.3");
        assert_eq!(number(0.5), "0.500");
    }

    #[test]
    fn numbers_have_commas() {
        assert_eq!(with_commas(1_234_567.0), "1,234,567");
        assert_eq!(with_commas(123.4), "123");
        assert_eq!(with_commas(12.34), "12.3");
        assert_eq!(with_commas(0.456), "0.46");
    }
}
