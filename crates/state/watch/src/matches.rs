//! The positions of one watcher's events in one revision.
//!
//! They take little memory however many events there are, and let those be read without going over
//! the rest of the revision.

use std::ops::Range;

use api::{event::Event, ids::Revision};

use crate::{
    history::{History, HistoryError},
    watcher::WatcherSpec,
};

/// The bytes of events that are read from history at a time, without their previous values.
pub(crate) const PAGE_BYTES: usize = 64 << 10;
/// The memory that a deletion is expected to take, for sizing a read of a few events.
const EVENT_BYTES: usize = size_of::<Event>() + 64;
/// The most spans. A range deletion or a lease revocation needs one, because it is in key order.
const SPANS_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Matches {
    /// The main revision.
    pub(crate) main: i64,
    pub(crate) count: usize,
    /// Ascending ranges of sub revisions that contain all of the events, and possibly others.
    spans: Vec<Range<i64>>,
}

impl Matches {
    pub(crate) fn new(main: i64) -> Matches {
        Matches { main, count: 0, spans: Vec::new() }
    }

    /// Adds an event, which must follow the others.
    pub(crate) fn add(&mut self, sub: i64) {
        debug_assert!(self.spans.last().is_none_or(|last| last.end <= sub), "matches ascend");
        self.count += 1;
        let spans = &mut self.spans;
        match spans.last_mut() {
            Some(last) if last.end == sub => last.end += 1,
            _ => spans.push(sub..sub + 1),
        }
        if spans.len() > SPANS_MAX {
            let closest = (1..spans.len()).min_by_key(|at| spans[*at].start - spans[at - 1].end);
            let closest = closest.expect("there are several spans");
            spans[closest - 1].end = spans.remove(closest).end;
        }
    }

    /// Returns the first revision of each span.
    pub(crate) fn starts(&self) -> impl Iterator<Item = Revision> {
        self.spans.iter().map(|span| Revision { main: self.main, sub: span.start })
    }

    /// Returns the number of events in the spans, whether they match or not.
    pub(crate) fn width(&self) -> usize {
        self.spans.iter().map(|span| (span.end - span.start) as usize).sum()
    }

    /// Reads a page from the sub revision `next` on, advances that, and returns the events that
    /// match. Returns `None` if nothing is left.
    pub(crate) fn read(
        &self,
        next: &mut i64,
        spec: &WatcherSpec,
        history: &dyn History,
    ) -> Result<Option<Vec<Event>>, HistoryError> {
        let Some(span) = self.spans.iter().find(|span| span.end > *next) else { return Ok(None) };
        let from = Revision { main: self.main, sub: span.start.max(*next) };
        let bytes = EVENT_BYTES * (span.end - from.sub) as usize;
        let mut page = history.events_of(from, bytes.min(PAGE_BYTES))?;
        let Some(last) = page.last() else { return Ok(None) };
        *next = last.revision.sub + 1;
        page.retain(|event| spec.range.contains(&event.key) && spec.admits(event));
        Ok(Some(page))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_spans_are_joined_where_they_are_closest() {
        let mut matches = Matches::new(2);
        for sub in [0, 1, 100, 200, 203, 300, 400, 500, 600, 700, 702] {
            matches.add(sub);
        }
        let expected = [0..2, 100..101, 200..204, 300..301, 400..401, 500..501, 600..601, 700..703];
        assert_eq!(matches.spans, expected);
        assert_eq!((matches.count, matches.width()), (11, 14));
    }
}
