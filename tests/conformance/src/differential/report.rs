//! Formats the differences between two responses, and the coverage of a run.

use std::{collections::BTreeMap, fmt, fmt::Write};

use super::op::{Op, Outcome};

/// The maximum number of lines that are shown of a request or a difference.
const LINES: usize = 60;

/// The coverage and the differences of a run.
#[derive(Debug, Default)]
pub struct Summary {
    /// For each kind, the number of steps and of those that returned an error.
    pub kinds: BTreeMap<&'static str, (usize, usize)>,
    /// The number of errors, by their text.
    pub errors: BTreeMap<String, usize>,
    /// How often each known difference occurred.
    pub known: BTreeMap<&'static str, usize>,
    /// The number of watch events.
    pub events: usize,
    /// The number of hashes that were equal on both servers.
    pub hashes: usize,
    /// Differences, as shown by [`difference`].
    pub differences: Vec<String>,
}

impl Summary {
    /// Counts a step on which both servers agree.
    pub fn count(&mut self, op: &Op, response: &Outcome) {
        let (all, failed) = self.kinds.entry(op.kind()).or_default();
        *all += 1;
        match response {
            Outcome::Error(failure) => {
                *failed += 1;
                let text = format!("{:?} {}", failure.code, failure.message);
                *self.errors.entry(text).or_default() += 1;
            }
            Outcome::HashKv(_) => self.hashes += 1,
            Outcome::Watched(watched) => self.events += watched.events.len(),
            Outcome::Gathered(all) => {
                self.events += all.iter().map(|(_, watched)| watched.events.len()).sum::<usize>();
            }
            _ => {}
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:>7} {:>7}  step", "sent", "errors")?;
        for (kind, (all, failed)) in &self.kinds {
            writeln!(f, "{all:>7} {failed:>7}  {kind}")?;
        }
        for (error, count) in &self.errors {
            writeln!(f, "{count:>7}  {error}")?;
        }
        for (name, count) in &self.known {
            writeln!(f, "{count:>7}  known difference: {name}")?;
        }
        writeln!(f, "{:>7}  events of watchers", self.events)?;
        writeln!(f, "{:>7}  equal hashes", self.hashes)?;
        write!(f, "{:>7}  differences", self.differences.len())
    }
}

/// Formats a step on one line.
pub fn brief(op: &Op) -> String {
    cut(&format!("{op:?}"))
}

/// Formats a step and the lines in which its two responses differ.
pub fn difference(number: usize, op: &Op, left: &Outcome, right: &Outcome) -> String {
    let mut text = format!("step {number}: {}\n", cut(&format!("{op:#?}")));
    let left = format!("{left:#?}");
    let right = format!("{right:#?}");
    let left: Vec<&str> = left.lines().collect();
    let right: Vec<&str> = right.lines().collect();
    let start = left.iter().zip(&right).take_while(|(left, right)| left == right).count();
    let end = left[start..]
        .iter()
        .rev()
        .zip(right[start..].iter().rev())
        .take_while(|(left, right)| left == right)
        .count();
    // The preceding lines show which field differs.
    let before = &left[start.saturating_sub(8)..start];
    before.iter().for_each(|line| _ = writeln!(text, "    {line}"));
    for (mark, lines) in
        [("a", &left[start..left.len() - end]), ("b", &right[start..right.len() - end])]
    {
        lines.iter().take(LINES).for_each(|line| _ = writeln!(text, "  {mark} {line}"));
        if lines.len() > LINES {
            _ = writeln!(text, "  {mark} ... {} more lines", lines.len() - LINES);
        }
    }
    text
}

/// Truncates long lines and texts, such as a value of a megabyte.
fn cut(text: &str) -> String {
    let lines: Vec<String> = text
        .lines()
        .take(LINES)
        .map(|line| match line.char_indices().nth(300) {
            Some((end, _)) => format!("{}...", &line[..end]),
            None => line.to_owned(),
        })
        .collect();
    lines.join("\n")
}
