//! Compares two texts line by line.

use std::time::Duration;

pub use similar::ChangeTag;
use similar::TextDiff;

/// The number of unchanged lines around each change.
const CONTEXT: usize = 3;
/// After this time the search for the shortest diff stops. The result is then correct, but longer.
const SEARCH_LIMIT: Duration = Duration::from_secs(1);

/// One line of a diff.
#[derive(Debug, PartialEq, Eq)]
pub struct Line {
    /// Whether the line was added, removed or kept.
    pub tag: ChangeTag,
    /// Its number in the old text, from 1.
    pub old: Option<usize>,
    /// Its number in the new text, from 1.
    pub new: Option<usize>,
    /// Its text, without the line feed.
    pub text: String,
}

/// Returns the groups of changed lines, each with its context.
pub fn hunks(before: &str, after: &str) -> Vec<Vec<Line>> {
    let diff = TextDiff::configure().timeout(SEARCH_LIMIT).diff_lines(before, after);
    let hunk = |group: Vec<_>| {
        let changes = group.iter().flat_map(|op| diff.iter_changes(op));
        let lines = changes.map(|change| Line {
            tag: change.tag(),
            old: change.old_index().map(|index| index + 1),
            new: change.new_index().map(|index| index + 1),
            text: change.value().trim_end_matches('\n').to_owned(),
        });
        lines.collect()
    };
    diff.grouped_ops(CONTEXT).into_iter().map(hunk).collect()
}
