//! Estimates one long read, and runs it in steps between which other reads get the thread.

use api::range::KeyRange;
use executor::priority;
use member_core::fair;
use mvcc::{
    Meter, RangeAnswer, RangeQuery, ReadError, SELECTED_KEY_BYTES, SortOrder, SortTarget, Store,
};

use crate::calls::Turn;

/// The number of keys that are read between two calls of [`priority::yield_now`].
pub(super) const PAGE_KEYS: i64 = 250;
/// The number of such pages in one step.
pub(super) const STEP_PAGES: i64 = 40;
/// The keys and bytes from which the size of a response is estimated.
const SAMPLE_KEYS: usize = 8;
const SAMPLE_BYTES: usize = 256 << 10;
/// The number of keys that a sorted read holds beyond twice its limit.
const SORTED_KEYS: usize = 1500;

/// The expected size of a read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimate {
    /// The keys that it visits.
    keys: usize,
    /// The most memory that it holds.
    pub(super) bytes: usize,
}

impl Estimate {
    /// Estimates a read from the current number of keys in its range and the size of the first of them.
    pub(super) fn of(store: &Store, query: &RangeQuery) -> Estimate {
        let all = store.keys_in(&query.range);
        if query.count_only {
            return Estimate { keys: all / 8, bytes: 0 };
        }
        let limit = usize::try_from(query.limit).ok().filter(|limit| *limit > 0);
        let returned = limit.map_or(all, |limit| limit.min(all));
        let sample = RangeQuery {
            limit: SAMPLE_KEYS as i64,
            uncounted: true,
            keys_only: query.keys_only && query.target != SortTarget::Value,
            revision: query.revision,
            changes_visible: query.changes_visible,
            pinned: query.pinned,
            ..RangeQuery::new(query.range.clone())
        };
        let mut meter = Meter::trial(PAGE_KEYS as usize, SAMPLE_BYTES);
        // The read itself reports any error, and is measured if the estimate turns out too low.
        let (each, sampled) = match store.range_within(&sample, &mut meter) {
            Ok(Some(answer)) => (meter.bytes() / answer.kvs.len().max(1), answer.kvs.len()),
            _ => (meter.bytes() / SAMPLE_KEYS, 1),
        };
        let returned = returned.max(sampled.min(limit.unwrap_or(sampled)));
        if query.is_cut_by_key() {
            let keys = if query.has_filters() { all } else { returned };
            return Estimate { keys, bytes: returned * each };
        }
        let candidates = all.min(2 * returned + SORTED_KEYS);
        match query.target {
            SortTarget::Value => Estimate { keys: 4 * all, bytes: candidates * each },
            _ if query.keys_only => Estimate { keys: all, bytes: candidates * each },
            _ => Estimate { keys: all, bytes: candidates * SELECTED_KEY_BYTES + returned * each },
        }
    }

    pub(super) fn cost(&self) -> u64 {
        fair::cost(0, self.bytes as u64, self.keys as u64)
    }
}

/// A read in progress.
pub(super) struct Reading {
    query: RangeQuery,
    meter: Meter,
    /// The memory of the reads before this one.
    held: usize,
    turn: Option<Turn>,
    /// The keys so far. It is `None` before the first step, and after the allowance was exceeded.
    answer: Option<RangeAnswer>,
    is_done: bool,
}

impl Reading {
    pub(super) fn new(query: RangeQuery, meter: Meter, turn: Option<Turn>) -> Reading {
        Reading { query, held: meter.bytes(), meter, turn, answer: None, is_done: false }
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_done
    }

    /// Returns the answer, or `None` if the allowance was exceeded, with what [`Reading::new`] took.
    pub(super) fn finish(self) -> (Option<RangeAnswer>, Meter, Option<Turn>) {
        (self.answer, self.meter, self.turn)
    }

    /// Reads the next keys. A read that is not in ascending key order has only one step.
    pub(super) fn step(mut self, store: &Store) -> Result<Reading, ReadError> {
        if self.meter.measures() || !is_divisible(&self.query) {
            self.answer = store.range_within(&self.query, &mut self.meter)?;
            self.is_done = true;
            return Ok(self);
        }
        for _ in 0..STEP_PAGES {
            match self.read_page(store) {
                // To its client, a read of the current revision happened after the compaction.
                Err(ReadError::Compacted) if self.query.revision <= 0 => {
                    self.answer = None;
                    self.meter.release(self.meter.bytes() - self.held);
                }
                read => read?,
            }
            if self.is_done {
                break;
            }
            priority::yield_now();
        }
        Ok(self)
    }

    fn read_page(&mut self, store: &Store) -> Result<(), ReadError> {
        let mut page = self.query.clone();
        let mut left = if page.limit > 0 { page.limit } else { i64::MAX };
        if let Some(answer) = &self.answer {
            page.continue_after(answer.kvs.last().expect("an answer with more to come has keys"));
            page.uncounted = true;
            page.revision = if page.revision > 0 { page.revision } else { answer.revision };
            left -= answer.kvs.len() as i64;
        }
        page.limit = left.min(PAGE_KEYS);
        let Some(read) = store.range_within(&page, &mut self.meter)? else {
            (self.answer, self.is_done) = (None, true);
            return Ok(());
        };
        self.is_done = !read.more || page.limit == left;
        match &mut self.answer {
            Some(answer) => {
                let before = answer.kvs.len();
                let compressed = read.compressed.into_iter();
                answer.compressed.extend(compressed.map(|(at, value)| (before + at, value)));
                answer.kvs.extend(read.kvs);
                answer.more = read.more;
            }
            None => {
                let keys = usize::try_from(left.min(read.count)).unwrap_or(0);
                let answer = self.answer.insert(read);
                answer.kvs.reserve_exact(keys.saturating_sub(answer.kvs.len()));
            }
        }
        Ok(())
    }
}

/// Returns whether a range can be read page by page.
fn is_divisible(query: &RangeQuery) -> bool {
    query.target == SortTarget::Key
        && query.order != SortOrder::Descend
        && !query.has_filters()
        && !query.count_only
        && !matches!(query.range, KeyRange::Single(_))
}
