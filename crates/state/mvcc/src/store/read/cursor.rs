//! Reads a range page by page at one revision, so that no page needs much memory.
//!
//! In key order, a cursor holds only one piece of the index. In any other order, it holds the
//! revisions of all keys that it will return. Between two pages it holds no lock and no read
//! transaction, so it does not delay a defragmentation.
//!
//! Invariant: a cursor and its clones return what [`Store::range`] would have, or fail. A
//! compaction makes it fail unless its revision is pinned. So does a snapshot that is compacted
//! beyond it.

use std::{ops::ControlFlow, sync::Arc};

use api::{kv::RawKeyValue, range::KeyRange};
use backend::{Bucket, Compressed, Stored};
use prost::encoding::encoded_len_varint;

use super::{
    Chosen, Store, View,
    fetch::{Values, without_value},
    key_only, limit_of, visible,
};
use crate::{
    Meter, RangeQuery, RangeResult, ReadError, SELECTED_KEY_BYTES, SortOrder, SortTarget,
    index::{Bounds, Entry},
    meter::Stop,
};

/// The most keys that a cursor in key order takes from the index at a time.
const WALK_KEYS: usize = 250;
/// It stops earlier once keys without values reach this size.
const WALK_BYTES: usize = 32 << 10;

/// An encoded key-value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Plain(RawKeyValue),
    /// Its compressed form, which the sender decompresses straight into its buffer.
    Compressed(Compressed),
}

impl Value {
    /// Returns the length of the key-value when it is not compressed.
    pub fn length(&self) -> usize {
        match self {
            Value::Plain(raw) => raw.0.len(),
            Value::Compressed(value) => value.length(),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListSize {
    pub keys: usize,
    /// Their length as a repeated field of a message, including each tag and length.
    pub bytes: usize,
    pub longest: usize,
}

impl ListSize {
    pub fn add(&mut self, length: usize) {
        self.keys += 1;
        self.bytes += 1 + encoded_len_varint(length as u64) + length;
        self.longest = self.longest.max(length);
    }
}

/// A position in the result of a range read. Cloning it is cheap.
#[derive(Clone)]
pub struct Cursor {
    query: Arc<RangeQuery>,
    /// The main revision that it reads.
    at: i64,
    chosen: Arc<Vec<Chosen>>,
    /// The position of the next key in `chosen`.
    next: usize,
    /// The position up to which the values were found in memory.
    ready: usize,
    /// The part of the index that follows `chosen`.
    rest: Option<Bounds>,
    /// The number of keys that the limit allows after `chosen`.
    left: usize,
    count: i64,
    more: bool,
    revision: i64,
}

impl Store {
    /// Begins a range read, or returns `None` if sorting it exceeds the allowance of `meter`.
    pub fn cursor(
        &self,
        query: &RangeQuery,
        meter: &mut Meter,
    ) -> Result<Option<Cursor>, ReadError> {
        self.read_within(query, meter, |view, at, meter| {
            let mut cursor = Cursor {
                query: Arc::new(query.clone()),
                at,
                chosen: Arc::default(),
                next: 0,
                ready: 0,
                rest: None,
                left: limit_of(query),
                count: 0,
                more: false,
                revision: view.current,
            };
            if query.count_only {
                cursor.count = view.count(query, at, meter)?;
            } else if query.target == SortTarget::Key && !matches!(query.range, KeyRange::Single(_))
            {
                cursor.rest = Some(Bounds::from(&query.range));
                cursor.count = if query.uncounted { 0 } else { view.count(query, at, meter)? };
            } else {
                let (mut chosen, count) = view.choose(query, at, meter)?;
                cursor.more = view.keep_first(query, at, &mut chosen, cursor.left, meter)?;
                chosen.shrink_to_fit();
                (cursor.chosen, cursor.count) = (Arc::new(chosen), count);
            }
            Ok::<_, Stop>(cursor)
        })
    }
}

impl Cursor {
    pub fn is_done(&self) -> bool {
        self.next == self.chosen.len() && self.rest.is_none()
    }

    /// Returns the result without its key-values. `more` is known only once the cursor is done.
    pub fn result(&self) -> RangeResult {
        RangeResult { kvs: Vec::new(), count: self.count, more: self.more, revision: self.revision }
    }

    /// Reads the next key-values. Without the last one, they need less than `bytes` of memory. The page
    /// may be empty although the cursor is not done, if the filters reject many keys or `meter` does not wait.
    pub fn read(
        &mut self,
        store: &Store,
        bytes: usize,
        meter: &mut Meter,
    ) -> Result<Vec<Value>, ReadError> {
        self.step(store, meter, |cursor, view| {
            let chosen = &cursor.chosen[cursor.next..cursor.ready];
            let expected = chosen.len();
            let mut values = Values::new(view, &cursor.query, cursor.at, expected);
            let (mut page, mut held) = (Vec::with_capacity(expected), 0);
            for chosen in chosen {
                let value = match cursor.query.keys_only {
                    true => Value::Plain(cursor.key_of(chosen, &mut values)?),
                    false => values.look_up(chosen.revision(), Value::Plain, stored)?,
                };
                held += SELECTED_KEY_BYTES + value.length();
                page.push(value);
                if held >= bytes {
                    break;
                }
            }
            cursor.next += page.len();
            Ok(page)
        })
    }

    /// Advances over some keys, and adds them to `size` without reading their values.
    pub fn measure(
        &mut self,
        store: &Store,
        size: &mut ListSize,
        meter: &mut Meter,
    ) -> Result<(), ReadError> {
        *size = self.step(store, meter, |cursor, view| {
            let (chosen, mut size) = (&cursor.chosen[cursor.next..cursor.ready], *size);
            let mut values = Values::new(view, &cursor.query, cursor.at, 0);
            for chosen in chosen {
                size.add(match cursor.query.keys_only {
                    true => cursor.key_of(chosen, &mut values)?.0.len(),
                    false => values.length(chosen.revision())?,
                });
            }
            cursor.next += chosen.len();
            Ok(size)
        })?;
        Ok(())
    }

    /// Returns what a keys-only read returns for a chosen key.
    fn key_of(&self, chosen: &Chosen, values: &mut Values<'_>) -> Result<RawKeyValue, ReadError> {
        match self.query.needs_lookups() {
            true => without_value(&values.get(chosen.revision())?),
            false => Ok(chosen.raw.clone()),
        }
    }

    /// Runs `work` on the next chosen keys. The cursor moves only if the revision was readable
    /// throughout, and the step is repeated if it fails during the installation of a snapshot.
    fn step<T>(
        &mut self,
        store: &Store,
        meter: &mut Meter,
        work: impl Fn(&mut Cursor, &View<'_>) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        loop {
            let generation = store.generations.now();
            let (mut moved, view) = (self.clone(), View { store, current: self.at, own: &[] });
            if moved.next == moved.chosen.len() {
                meter.visit(moved.walk(store));
            }
            if !std::mem::replace(&mut meter.is_current, true) || moved.next == moved.ready {
                let next = moved.chosen[moved.next..].iter().take(WALK_KEYS).map(Chosen::revision);
                moved.ready = moved.next
                    + if self.query.needs_lookups() {
                        store.prepare(next, meter)
                    } else {
                        next.len()
                    };
            }
            let done = work(&mut moved, &view);
            match view.check_readable(&self.query, self.at).and(done) {
                Ok(done) => {
                    *self = moved;
                    return Ok(done);
                }
                Err(error) if !store.generations.changed_since(generation) => return Err(error),
                Err(_) => {}
            }
        }
    }

    /// Chooses the keys of the next piece of the index. Returns the number that it visited.
    fn walk(&mut self, store: &Store) -> usize {
        let Some(bounds) = self.rest.take() else { return 0 };
        let (query, back) = (&*self.query, self.query.order == SortOrder::Descend);
        // One more than the limit shows whether there are more.
        let keys = match query.has_filters() {
            true => WALK_KEYS,
            false => WALK_KEYS.min(self.left.saturating_add(1)),
        };
        let (mut chosen, mut buffer) = (Vec::with_capacity(keys), Vec::new());
        let (mut visited, mut bytes, mut stopped_at) = (0, 0, None);
        let mut visit = |entry: &Entry| {
            visited += 1;
            let version = visible(entry, query, self.at);
            let Some(version) = version.filter(|it| query.admits(it.main, it.create)) else {
                return ControlFlow::Continue(());
            };
            if chosen.len() == self.left {
                self.more = true;
                return ControlFlow::Break(());
            }
            if bytes >= WALK_BYTES {
                stopped_at = Some(entry.key());
                return ControlFlow::Break(());
            }
            let raw = match query.keys_only {
                true => key_only(entry.key_in(&mut buffer), &version),
                false => RawKeyValue::default(),
            };
            bytes += raw.0.len();
            chosen.push(Chosen { version, raw });
            ControlFlow::Continue(())
        };
        let index = store.index.read();
        let piece = if back { index.piece_back(&bounds, keys) } else { index.piece(&bounds, keys) };
        // No lock is held while keys are walked.
        drop(index);
        let rest = if back { piece.walk_back(&mut visit) } else { piece.walk(&mut visit) };
        self.rest = match stopped_at {
            Some(key) if back => {
                Some(Bounds { end: Some([&key[..], &[0]].concat().into()), ..bounds })
            }
            Some(key) => Some(Bounds { start: key.into(), ..bounds }),
            None => rest,
        };
        self.left -= chosen.len();
        (self.chosen, self.next, self.ready) = (Arc::new(chosen), 0, 0);
        visited
    }
}

fn stored(tx: &dyn backend::ReadTx, key: &[u8]) -> Result<Option<Value>, backend::Error> {
    Ok(tx.get_stored(Bucket::Key, key)?.map(|stored| match stored {
        Stored::Plain(value) => Value::Plain(RawKeyValue(backend::to_bytes(value))),
        Stored::Compressed(value) => Value::Compressed(value),
    }))
}
