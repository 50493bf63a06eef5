//! From the listing of a bucket to the spans of time that can be restored.

use api::ids::RaftIndex;
use backup::{
    catalog::Catalog,
    names::{Base, History},
};

/// A time of which every moment can be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Span {
    /// The history that has it.
    pub(super) history: History,
    /// Its first base, with which it begins.
    pub(super) first: Base,
    /// Its last moment, in unix milliseconds.
    pub(super) end_ms: u64,
    /// Its last revision.
    pub(super) end_revision: i64,
    /// The entry that it ends with.
    pub(super) end: RaftIndex,
    /// Its bases, oldest first, with the bytes of their images.
    pub(super) bases: Vec<(Base, u64)>,
    /// When a restore from one of them last proved it, in unix milliseconds; 0 if none has.
    pub(super) restored_ms: u64,
    /// How many segments there are.
    pub(super) segments: u64,
    /// Bytes of bases and segments.
    pub(super) bytes: u64,
    /// How long nothing can be restored before it, after the span before, in milliseconds; 0 if they touch.
    pub(super) gap_ms: u64,
}

/// All spans, oldest first. Where entries are missing a history has several.
pub(super) fn spans(catalog: &Catalog) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for (history, contents) in &catalog.histories {
        for (base, bytes) in &contents.bases {
            let proof =
                contents.proofs.iter().rfind(|proof| proof.is_restored && proof.base == *base);
            let restored_ms = proof.map_or(0, |proof| proof.time_ms);
            let last = spans.last_mut().filter(|span| span.history == *history);
            if let Some(span) = last.filter(|span| base.index <= span.end) {
                span.bases.push((*base, *bytes));
                span.restored_ms = span.restored_ms.max(restored_ms);
                span.bytes += bytes;
                continue;
            }
            let (chain, _) = contents.chain(base.index, |_| false);
            let end = chain.last().map_or(base.index, |(segment, _)| segment.last);
            let is_within = |last: RaftIndex| base.index < last && last <= end;
            let within = contents.segments.iter().filter(|(segment, _)| is_within(segment.last));
            let sizes: Vec<u64> = within.map(|(_, bytes)| *bytes).collect();
            let chained = || chain.iter().map(|(segment, _)| segment);
            spans.push(Span {
                history: *history,
                first: *base,
                end_ms: chained().map(|segment| segment.time_ms).fold(base.time_ms, u64::max),
                end_revision: chained().map(|of| of.revision).fold(base.revision, i64::max),
                end,
                bases: vec![(*base, *bytes)],
                segments: sizes.len() as u64,
                bytes: sizes.iter().sum::<u64>() + bytes,
                restored_ms,
                gap_ms: 0,
            });
        }
    }
    for at in 1..spans.len() {
        let (before, span) = (&spans[at - 1], &spans[at]);
        if before.history.cluster == span.history.cluster {
            spans[at].gap_ms = span.first.time_ms.saturating_sub(before.end_ms);
        }
    }
    spans
}

#[cfg(test)]
mod tests {
    use api::ids::{ClusterId, Term};
    use backup::names::{Object, Segment};

    use super::*;

    fn history(start_ms: u64) -> History {
        History { start_ms, cluster: ClusterId(7) }
    }

    /// A base after an entry; revision and time are made of it.
    fn base(history: History, index: u64) -> [(String, u64); 2] {
        let time_ms = index * 1000;
        let revision = index as i64;
        let base = Base { index: RaftIndex(index), term: Term(1), revision, time_ms };
        let image = Object::Image(history, base).to_string();
        [(image, 100), (Object::Info(history, base).to_string(), 1)]
    }

    fn segment(history: History, first: u64, last: u64) -> (String, u64) {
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
    fn a_gap_ends_a_span_and_a_base_begins_the_next() {
        let (old, new) = (history(1), history(2));
        let mut names = Vec::new();
        names.extend(base(old, 5));
        names.extend(base(old, 8));
        names.extend([segment(old, 6, 7), segment(old, 8, 10), segment(old, 20, 22)]);
        names.extend(base(old, 21));
        names.extend(base(new, 22));
        let found = spans(&Catalog::read(names));
        let short: Vec<_> = found
            .iter()
            .map(|span| (span.first.index.0, span.end.0, span.end_ms, span.gap_ms))
            .collect();
        assert_eq!(short, [(5, 10, 10_000, 0), (21, 22, 22_000, 11_000), (22, 22, 22_000, 0)]);
        assert_eq!((found[0].bases.len(), found[0].segments, found[0].bytes), (2, 2, 220));
        assert_eq!((found[0].end_revision, found[1].segments), (10, 1));
    }

    #[test]
    fn nothing_has_no_span() {
        assert_eq!(spans(&Catalog::default()), []);
        let lone = [segment(history(1), 1, 4)];
        assert_eq!(spans(&Catalog::read(lone)), []);
    }
}
