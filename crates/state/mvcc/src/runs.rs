//! Sorts very many revisions without a long pause, in about three bytes each. Each run is sorted
//! and encoded when it is full, and the runs are merged lazily.

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, binary_heap::PeekMut},
};

use api::ids::Revision;
use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};

const RUN_REVISIONS: usize = 1 << 16;

/// Collects revisions in any order.
#[derive(Default)]
pub(crate) struct Runs {
    runs: Vec<Run>,
    /// The run that is being filled, which is not sorted yet.
    open: Vec<Revision>,
}

impl Runs {
    pub(crate) fn push(&mut self, revision: Revision) {
        self.open.push(revision);
        if self.open.len() == RUN_REVISIONS {
            self.close();
        }
    }

    /// Returns the revisions in ascending order.
    pub(crate) fn merge(mut self) -> Merge {
        self.close();
        let firsts = self.runs.iter_mut().enumerate();
        let heads = firsts.filter_map(|(at, run)| Some(Reverse((run.next()?, at)))).collect();
        Merge { runs: self.runs, heads }
    }

    fn close(&mut self) {
        self.open.sort_unstable();

        let mut encoded = Vec::new();
        let mut last = 0;
        for Revision { main, sub } in self.open.drain(..) {
            encode_varint(((main - last) as u64) << 1 | u64::from(sub != 0), &mut encoded);
            if sub != 0 {
                encode_varint(sub as u64, &mut encoded);
            }
            last = main;
        }

        // The copy has no spare capacity.
        self.runs.push(Run { rest: Bytes::copy_from_slice(&encoded), main: 0 });
    }
}

/// Ascending revisions. Each is a varint with twice the increase of the main revision, plus one if
/// a varint with the sub revision follows.
struct Run {
    rest: Bytes,
    /// The main revision that was returned last.
    main: i64,
}

impl Iterator for Run {
    type Item = Revision;

    fn next(&mut self) -> Option<Revision> {
        let number = decode_varint(&mut self.rest).ok()?;
        self.main += (number >> 1) as i64;
        let sub = if number & 1 == 1 { decode_varint(&mut self.rest).ok()? } else { 0 };
        Some(Revision { main: self.main, sub: sub as i64 })
    }
}

/// Iterates over the revisions of [`Runs`] in ascending order.
pub(crate) struct Merge {
    runs: Vec<Run>,
    /// The lowest remaining revision of each run, with the run's position.
    heads: BinaryHeap<Reverse<(Revision, usize)>>,
}

impl Iterator for Merge {
    type Item = Revision;

    fn next(&mut self) -> Option<Revision> {
        let mut head = self.heads.peek_mut()?;
        let Reverse((revision, run)) = *head;
        match self.runs[run].next() {
            Some(next) => *head = Reverse((next, run)),
            None => drop(PeekMut::pop(head)),
        }
        Some(revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_runs_are_sorted() {
        for count in [0, 1, RUN_REVISIONS as u64, 3 * RUN_REVISIONS as u64 + 5] {
            let revision = |number: u64| Revision {
                main: ((number / 2).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 1) as i64,
                sub: (number % 3 * number) as i64,
            };
            let mut expected = Vec::from_iter((0..count).map(revision));
            let mut runs = Runs::default();
            expected.iter().for_each(|revision| runs.push(*revision));
            expected.sort_unstable();
            assert!(runs.merge().eq(expected));
        }
    }
}
