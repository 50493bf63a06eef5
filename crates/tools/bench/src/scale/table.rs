//! The table of `scale`: a column for each size; for each figure a line per server, and their ratio.

use crate::compare::{
    run::{RunResult, complaints},
    table::{medians, number},
};
use std::fmt::Write as _;

/// Writes the table of `runs`, whose workloads are named after their sizes.
pub(super) fn text(servers: &[String], sizes: &[u64], runs: &[RunResult]) -> String {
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
    out.extend(runs.iter().map(complaints));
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
        let text = text(&["a".into(), "b".into()], &[10, 20], &runs);
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(
            text.lines().map(words).collect::<Vec<_>>(),
            ["keys 10 20 last/first", "cost a 2.0 3.0 1.50x", "b 8.0 -", "ratio 0.25x -"]
        );
    }
}
