//! Compares two texts line by line.

use std::time::{Duration, Instant};

pub use similar::ChangeTag;
use similar::{
    Algorithm, DiffOp, DiffableStr, algorithms::IdentifyDistinct, capture_diff_deadline,
    group_diff_ops,
};

/// The number of unchanged lines around each change.
const CONTEXT: usize = 3;
/// After this time the search for the shortest diff stops. The result is then correct, but longer.
const SEARCH_LIMIT: Duration = Duration::from_secs(1);
/// Texts up to this size together take far less, and reading the clock would be much of it.
const UNTIMED_BYTES_MAX: usize = 16 << 10;

/// One line of a diff.
#[derive(Debug, PartialEq, Eq)]
pub struct Line<'a> {
    /// Whether the line was added, removed or kept.
    pub tag: ChangeTag,
    /// Its number in the old text, from 1.
    pub old: Option<usize>,
    /// Its number in the new text, from 1.
    pub new: Option<usize>,
    /// Its text, without the line feed.
    pub text: &'a str,
}

/// Returns the groups of changed lines, each with its context.
pub fn hunks<'a>(before: &'a str, after: &'a str) -> Vec<Vec<Line<'a>>> {
    let is_timed = before.len() + after.len() > UNTIMED_BYTES_MAX;
    let deadline = is_timed.then(|| Instant::now() + SEARCH_LIMIT);
    let [old, new] = [before, after].map(DiffableStr::tokenize_lines);

    // The search compares each changed line with many others, which is quicker with numbers.
    let lines = IdentifyDistinct::<u32>::new(&old, 0..old.len(), &new, 0..new.len());
    let ops = capture_diff_deadline(
        Algorithm::Myers,
        lines.old_lookup(),
        lines.old_range(),
        lines.new_lookup(),
        lines.new_range(),
        deadline,
    );

    let hunk = |group: Vec<DiffOp>| {
        let changes = group.iter().flat_map(|op| op.iter_changes(&old, &new));
        let lines = changes.map(|change| Line {
            tag: change.tag(),
            old: change.old_index().map(|index| index + 1),
            new: change.new_index().map(|index| index + 1),
            text: change.value().trim_end_matches('\n'),
        });
        lines.collect()
    };
    group_diff_ops(ops, CONTEXT).into_iter().map(hunk).collect()
}
