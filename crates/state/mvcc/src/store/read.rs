//! Range reads. Keys are selected in the index, and only the values in the result are fetched.

mod candidates;
mod cursor;
mod fetch;
mod keys;
mod sort;

use std::ops::ControlFlow;

use api::{event::Event, ids::Revision, kv::RawKeyValue, range::KeyRange};

pub use self::cursor::{Cursor, ListSize, Value};
use self::{candidates::Candidates, fetch::Found};
use super::{PIECE_KEYS, Store};
use crate::{
    Meter, RangeQuery, RangeResult, ReadError, SELECTED_KEY_BYTES,
    index::{Bounds, Entry, Version, Wanted},
    meter::Stop,
};

/// The work of starting a read, in visited keys.
const START_KEYS: usize = 4;

impl Store {
    /// Reads a range. It can run on any thread, concurrently with writes and compactions.
    pub fn range(&self, query: &RangeQuery) -> Result<RangeResult, ReadError> {
        let result = self.range_within(query, &mut Meter::up_to(usize::MAX))?;
        Ok(result.expect("the meter has no limit"))
    }

    /// Reads a range like [`Store::range`], or returns `None` if that exceeds the allowance of
    /// `meter`.
    pub fn range_within(
        &self,
        query: &RangeQuery,
        meter: &mut Meter,
    ) -> Result<Option<RangeResult>, ReadError> {
        self.read_within(query, meter, |view, at, meter| view.read(query, at, meter))
    }

    /// Runs `read` at the revision of `query`, and repeats it if a compaction or a snapshot
    /// interferes and the revision is still valid.
    fn read_within<T>(
        &self,
        query: &RangeQuery,
        meter: &mut Meter,
        read: impl Fn(&View<'_>, i64, &mut Meter) -> Result<T, Stop>,
    ) -> Result<Option<T>, ReadError> {
        loop {
            let generation = self.generations.now();
            let held = meter.bytes;
            let view = View { store: self, current: self.revision(), own: &[] };

            match view.checked(query, |at| read(&view, at, meter)) {
                // The revision that was current has been compacted meanwhile, so this retries at
                // the new one.
                Err(ReadError::Compacted) if query.revision <= 0 => {
                    self.generations.changed_since(generation);
                }
                Err(_) if self.generations.changed_since(generation) => {}
                result => return result,
            }

            meter.release(meter.bytes - held);
        }
    }

    /// Returns the number of keys that a range has now. It visits only the two ends of the range.
    pub fn keys_in(&self, range: &KeyRange) -> usize {
        let mut total = 0;
        let mut rest = Some(Bounds::from(range));
        while let Some(bounds) = rest {
            let count = self.index.read().count(&bounds, i64::MAX, PIECE_KEYS);
            total += count.finish(i64::MAX);
            rest = count.rest;
        }
        total
    }

    /// Returns the length of the longest key that exists now. It visits all keys.
    pub fn longest_key_bytes(&self) -> usize {
        let mut longest = 0;
        let mut rest = Some(Bounds::all());
        while let Some(bounds) = rest {
            let piece = self.index.read().piece(&bounds, Wanted::LIVE, PIECE_KEYS);
            rest = piece.walk(|entry| {
                if entry.current().is_some() {
                    longest = longest.max(entry.key().len());
                }
                ControlFlow::Continue(())
            });
        }
        longest
    }

    /// Returns the key-values that were put at the first of `revisions`: at least one, and no more
    /// once they have `max_bytes`. One that has been compacted is `None`. It reads the disk page by
    /// page, unless the caller has used [`Store::prepare`] or [`Store::load`].
    pub fn values(
        &self,
        revisions: &[Revision],
        max_bytes: usize,
    ) -> Result<Vec<Option<RawKeyValue>>, ReadError> {
        loop {
            let generation = self.generations.now();
            let view = View { store: self, current: self.revision(), own: &[] };
            let values = view.values(revisions, max_bytes)?;
            if !values.contains(&None) || !self.generations.changed_since(generation) {
                return Ok(values);
            }
        }
    }
}

/// The store as one reader sees it.
pub(super) struct View<'a> {
    pub(super) store: &'a Store,
    /// The newest main revision that it sees.
    pub(super) current: i64,
    /// The unpublished changes of the reader's own transaction, at revision `current`.
    pub(super) own: &'a [Event],
}

struct Chosen {
    version: Version,
    /// The key-value, once it has been fetched.
    raw: RawKeyValue,
}

impl Chosen {
    fn revision(&self) -> Revision {
        self.version.revision()
    }
}

impl View<'_> {
    /// Reads a range, or returns `None` if that exceeds the allowance of `meter`.
    pub(super) fn range(
        &self,
        query: &RangeQuery,
        meter: &mut Meter,
    ) -> Result<Option<RangeResult>, ReadError> {
        self.checked(query, |at| self.read(query, at, meter))
    }

    /// Runs `read` at the main revision of `query`, if that is readable before and after it.
    fn checked<T>(
        &self,
        query: &RangeQuery,
        read: impl FnOnce(i64) -> Result<T, Stop>,
    ) -> Result<Option<T>, ReadError> {
        if query.revision > self.current {
            return Err(ReadError::Future);
        }
        let at = if query.revision <= 0 { self.current } else { query.revision };
        self.check_readable(query, at)?;
        match read(at) {
            Ok(result) => self.check_readable(query, at).map(|()| Some(result)),
            Err(Stop::Exceeded) => Ok(None),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    /// Fails if a compaction may have removed something that a read at main revision `at` needs.
    fn check_readable(&self, query: &RangeQuery, at: i64) -> Result<(), ReadError> {
        let at = at - i64::from(query.changes_visible.is_some());
        if query.pinned { self.store.check_retained(at) } else { self.store.check_readable(at) }
    }

    fn read(&self, query: &RangeQuery, at: i64, meter: &mut Meter) -> Result<RangeResult, Stop> {
        meter.add(START_KEYS, 0)?;
        let mut result = RangeResult { revision: self.current, ..RangeResult::default() };
        if query.count_only {
            result.count = self.count(query, at, meter)?;
            return Ok(result);
        }
        let (mut chosen, count) = self.choose(query, at, meter)?;
        result.count = count;
        result.more = self.keep_first(query, at, &mut chosen, limit_of(query), meter)?;
        debug_assert!(chosen.len() <= limit_of(query), "a result obeys its limit");
        if query.needs_lookups() {
            self.fetch(query, at, &mut chosen, meter)?;
        }
        result.kvs = chosen.into_iter().map(|chosen| chosen.raw).collect();
        Ok(result)
    }

    /// Counts the keys of the range that exist at main revision `at`.
    fn count(&self, query: &RangeQuery, at: i64, meter: &mut Meter) -> Result<i64, Stop> {
        let mut total = 0;
        let mut rest = Some(Bounds::from(&query.range));
        while let Some(bounds) = rest {
            if query.changes_visible.is_some() {
                // The index has no counts for the middle of a transaction.
                let piece = self.store.index.read().piece(&bounds, wanted(query, at), PIECE_KEYS);
                rest = piece.walk(|entry| {
                    total += i64::from(visible(entry, query, at).is_some());
                    ControlFlow::Continue(())
                });
                meter.add(PIECE_KEYS, 0)?;
                continue;
            }
            let count = self.store.index.read().count(&bounds, at, PIECE_KEYS);
            meter.add(count.work(), 0)?;
            total += count.finish(at) as i64;
            rest = count.rest;
        }
        Ok(total)
    }

    /// Chooses the candidates for the result, and counts the keys before the filters and the limit.
    /// It visits no more keys than necessary, and holds little more than twice the limit.
    fn choose(
        &self,
        query: &RangeQuery,
        at: i64,
        meter: &mut Meter,
    ) -> Result<(Vec<Chosen>, i64), Stop> {
        // One more than the limit shows whether there are more.
        let needed = limit_of(query).saturating_add(1);
        let enough = if query.is_cut_by_key() { needed } else { usize::MAX };
        let mut candidates = Candidates::new(query, at, enough);

        if let KeyRange::Single(key) = &query.range {
            let _only_one = self.store.index.read().get(key).map(|entry| candidates.visit(&entry));
            meter.add(candidates.visited, bytes_of(&candidates.chosen))?;
        } else {
            let mut rest = Some(Bounds::from(&query.range));
            while let Some(bounds) = rest {
                rest = candidates.walk(self.store, &bounds, meter)?;
                if rest.is_some() && candidates.chosen.len() / 2 >= needed {
                    self.keep_first(query, at, &mut candidates.chosen, needed, meter)?;
                }
            }
        }

        // A walk that has stopped early has not seen all keys.
        let count = match candidates.chosen.len() < enough {
            true => candidates.existing,
            false if query.uncounted => 0,
            false => self.count(query, at, meter)?,
        };
        Ok((candidates.chosen, count))
    }

    /// Implements [`Store::values`]. A value that cannot be read fails only a call that begins with
    /// it.
    pub(super) fn values(
        &self,
        revisions: &[Revision],
        max_bytes: usize,
    ) -> Result<Vec<Option<RawKeyValue>>, ReadError> {
        let mut values = Vec::with_capacity(revisions.len());
        let mut bytes = 0;
        let read = self.look_up(revisions, |found| {
            bytes += found.as_ref().map_or(0, Found::length);
            values.push(found.map(Found::into_raw).transpose()?);
            Ok(stop_if(bytes >= max_bytes))
        });
        if values.is_empty() { read.map(|()| values) } else { Ok(values) }
    }
}

/// Returns the version of a key that a read at main revision `at` sees.
#[inline]
fn visible(entry: &Entry, query: &RangeQuery, at: i64) -> Option<Version> {
    match query.changes_visible {
        None => entry.at(at),
        Some(sub) => entry.version_before(Revision { main: at, sub }),
    }
}

/// Returns the entries in which [`visible`] can find a version.
fn wanted(query: &RangeQuery, at: i64) -> Wanted {
    Wanted::LiveSince(at - i64::from(query.changes_visible.is_some()))
}

fn limit_of(query: &RangeQuery) -> usize {
    usize::try_from(query.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

fn bytes_of(chosen: &[Chosen]) -> usize {
    chosen.iter().map(|chosen| SELECTED_KEY_BYTES + chosen.raw.0.len()).sum()
}

fn revisions_of(chosen: &[Chosen]) -> Vec<Revision> {
    chosen.iter().map(Chosen::revision).collect()
}

fn stop_if(is_done: bool) -> ControlFlow<()> {
    if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}
