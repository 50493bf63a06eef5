//! The rows of `backup ls`: each span of a backup, with its size and what precedes it.

use backup::{catalog::Catalog, lineage::Kind, plan::Span};

/// A span with what `backup ls` shows about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) span: Span,
    /// How the timeline began, if this is its first span.
    pub(super) origin: Option<Kind>,
    /// The time of the last test restore from one of its full backups, in Unix milliseconds, or 0.
    pub(super) restored_ms: u64,
    pub(super) segments: u64,
    /// The size of its full backups and segments.
    pub(super) bytes: u64,
    /// The time between the end of the preceding span of its lineage and its start, in milliseconds.
    pub(super) gap_ms: u64,
    /// Whether the timeline has later segments that no full backup leads to.
    pub(super) is_cut_off: bool,
}

/// Returns the rows, oldest first.
pub(super) fn rows(catalog: &Catalog) -> Vec<Row> {
    let spans = catalog.spans();
    let row = |(at, span): (usize, &Span)| {
        let (first, end) = (span.first(), span.plan.end());
        let contents = &catalog.timelines[&first.timeline];
        let has = |base| span.full_backups.iter().any(|(own, _)| *own == base);
        let restores = contents
            .verifications
            .iter()
            .filter(|verification| verification.is_restored && has(verification.full_backup));
        let within =
            contents.segments.iter().filter(|(of, _)| first.index < of.last && of.last <= end);
        let lineage = catalog.lineage(first.timeline);
        let before = spans[..at].iter().rfind(|before| lineage.contains(&before.plan.timeline));
        let is_first = before.is_none_or(|before| before.plan.timeline != first.timeline);
        let is_last = spans.get(at + 1).is_none_or(|next| next.plan.timeline != first.timeline);
        let base_bytes: u64 = span.full_backups.iter().map(|(_, bytes)| bytes).sum();
        Row {
            span: span.clone(),
            origin: catalog.origins(first.timeline).pop().filter(|_| is_first).map(|of| of.kind),
            restored_ms: restores.map(|verification| verification.time_ms).max().unwrap_or(0),
            segments: within.clone().count() as u64,
            bytes: base_bytes + within.map(|(_, bytes)| bytes).sum::<u64>(),
            gap_ms: before.map_or(0, |before| first.time_ms.saturating_sub(before.plan.end_ms())),
            is_cut_off: is_last && !span.plan.is_reached,
        }
    };
    spans.iter().enumerate().map(row).collect()
}

#[cfg(test)]
mod tests {
    use api::ids::{ClusterId, RaftIndex, Term};
    use backup::names::{FullBackup, Object, Segment, Timeline};

    use super::*;

    fn history(start_ms: u64) -> Timeline {
        Timeline { start_ms, cluster: ClusterId(7) }
    }

    /// Returns a full backup whose revision and time derive from its index.
    fn base(history: Timeline, index: u64) -> [(String, u64); 2] {
        let time_ms = index * 1000;
        let revision = index as i64;
        let base = FullBackup { index: RaftIndex(index), term: Term(1), revision, time_ms };
        let image = Object::Snapshot(history, base).to_string();
        [(image, 100), (Object::Info(history, base).to_string(), 1)]
    }

    fn segment(history: Timeline, first: u64, last: u64) -> (String, u64) {
        let segment = Segment {
            first: RaftIndex(first),
            last: RaftIndex(last),
            term: Term(1),
            crc: 0,
            revision: last as i64,
            time_ms: last * 1000,
        };
        (Object::Segment(history, segment).to_string(), 10)
    }

    #[test]
    fn a_gap_ends_a_span_and_a_full_backup_begins_the_next() {
        let (old, new) = (history(1), history(2));
        let mut names = Vec::new();
        names.extend(base(old, 5));
        names.extend(base(old, 8));
        names.extend([segment(old, 6, 7), segment(old, 8, 10), segment(old, 20, 22)]);
        names.extend(base(old, 21));
        names.extend(base(new, 22));
        let found = rows(&Catalog::read(names));
        let short: Vec<_> = found
            .iter()
            .map(|Row { span, gap_ms, .. }| {
                (span.first().index.0, span.plan.end().0, span.plan.end_ms(), *gap_ms)
            })
            .collect();
        assert_eq!(short, [(5, 10, 10_000, 0), (21, 22, 22_000, 11_000), (22, 22, 22_000, 0)]);
        assert_eq!(
            (found[0].span.full_backups.len(), found[0].segments, found[0].bytes),
            (2, 2, 220)
        );
        assert_eq!((found[0].span.plan.end_revision(), found[1].segments), (10, 1));
    }

    #[test]
    fn there_is_no_span_without_a_full_backup() {
        assert_eq!(rows(&Catalog::default()), []);
        let lone = [segment(history(1), 1, 4)];
        assert_eq!(rows(&Catalog::read(lone)), []);
    }
}
