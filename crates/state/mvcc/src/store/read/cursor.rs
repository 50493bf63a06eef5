//! Reads a range page by page at one revision, so that no page needs much memory.
//!
//! A cursor works through *batches* of chosen keys, and looks up their values only when it returns
//! them. In key order, it takes one short batch from the index at a time (`cursor/walk.rs`). In any
//! other order, it sorts first, and its only batch has all keys that it will return. Between two
//! pages it holds no lock and no read transaction, so it does not delay a defragmentation.
//!
//! Invariant: a cursor and its clones return what [`Store::range`] would have, or fail. A
//! compaction makes it fail unless its revision is pinned. So does a snapshot that is compacted
//! beyond it.

mod walk;

use std::{ops::ControlFlow, sync::Arc};

use api::{kv::RawKeyValue, range::KeyRange};
use backend::{Compressed, Stored};
use prost::encoding::encoded_len_varint;

use self::walk::{WALK_KEYS, walk};
use super::{
    Chosen, Store, View,
    fetch::{Found, without_value},
    limit_of, revisions_of, stop_if,
};
use crate::{
    Meter, RangeQuery, RangeResult, ReadError, SELECTED_KEY_BYTES, SortTarget, index::Bounds,
    meter::Stop,
};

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

/// The size of a list of key-values.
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
    batch: Batch,
    /// The part of the index that follows the batch, if the cursor has to walk on.
    unwalked: Option<Bounds>,
    /// The number of keys that the query's limit allows in `unwalked`.
    keys_left: usize,
    /// The fields of [`Cursor::result`].
    count: i64,
    more: bool,
    revision: i64,
}

/// Chosen keys, in the order of the result. Those before `next` have been returned. Those from
/// there up to `loaded` are *ready*, which means that reading them does not wait for the disk.
#[derive(Clone, Default)]
struct Batch {
    keys: Arc<Vec<Chosen>>,
    next: usize,
    loaded: usize,
}

impl Batch {
    fn new(keys: Vec<Chosen>) -> Batch {
        Batch { keys: Arc::new(keys), next: 0, loaded: 0 }
    }

    fn remaining(&self) -> &[Chosen] {
        &self.keys[self.next..]
    }

    fn ready(&self) -> &[Chosen] {
        &self.keys[self.next..self.loaded]
    }
}

impl Store {
    /// Begins a range read, or returns `None` if sorting it exceeds the allowance of `meter`.
    pub fn cursor(
        &self,
        query: &RangeQuery,
        meter: &mut Meter,
    ) -> Result<Option<Cursor>, ReadError> {
        self.read_within(query, meter, |view, at, meter| Cursor::begin(view, query, at, meter))
    }
}

impl Cursor {
    fn begin(
        view: &View<'_>,
        query: &RangeQuery,
        at: i64,
        meter: &mut Meter,
    ) -> Result<Cursor, Stop> {
        let mut cursor = Cursor {
            query: Arc::new(query.clone()),
            at,
            batch: Batch::default(),
            unwalked: None,
            keys_left: limit_of(query),
            count: 0,
            more: false,
            revision: view.current,
        };

        let is_single = matches!(query.range, KeyRange::Single(_));
        if query.count_only {
            cursor.count = view.count(query, at, meter)?;
        } else if query.target == SortTarget::Key && !is_single {
            // The index has the order of the result, so keys can be chosen when they are needed.
            cursor.unwalked = Some(Bounds::from(&query.range));
            cursor.count = if query.uncounted { 0 } else { view.count(query, at, meter)? };
        } else {
            let (mut keys, count) = view.choose(query, at, meter)?;
            cursor.count = count;
            cursor.more = view.keep_first(query, at, &mut keys, cursor.keys_left, meter)?;
            keys.shrink_to_fit();
            cursor.batch = Batch::new(keys);
        }
        Ok(cursor)
    }

    pub fn is_done(&self) -> bool {
        self.batch.remaining().is_empty() && self.unwalked.is_none()
    }

    /// Returns the result without its key-values. `more` is known only once the cursor is done.
    pub fn result(&self) -> RangeResult {
        RangeResult { kvs: Vec::new(), count: self.count, more: self.more, revision: self.revision }
    }

    /// Reads the next key-values. Without the last one, they need less than `bytes` of memory. The
    /// page may be empty although the cursor is not done, if the filters reject many keys or
    /// `meter` does not wait.
    pub fn read(
        &mut self,
        store: &Store,
        bytes: usize,
        meter: &mut Meter,
    ) -> Result<Vec<Value>, ReadError> {
        self.advance(store, meter, |cursor, view| cursor.take_page(view, bytes))
    }

    /// Advances over some keys, and adds them to `size` without reading their values.
    pub fn measure(
        &mut self,
        store: &Store,
        size: &mut ListSize,
        meter: &mut Meter,
    ) -> Result<(), ReadError> {
        *size = self.advance(store, meter, |cursor, view| cursor.take_lengths(view, *size))?;
        Ok(())
    }

    /// Makes the next keys ready, and lets `take` consume some of them.
    ///
    /// It works on a copy, which replaces the cursor only if the revision was readable throughout.
    /// An attempt that fails during the installation of a snapshot is repeated.
    fn advance<T>(
        &mut self,
        store: &Store,
        meter: &mut Meter,
        take: impl Fn(&mut Cursor, &View<'_>) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        loop {
            let generation = store.generations.now();
            let view = View { store, current: self.at, own: &[] };
            let mut copy = self.clone();
            if copy.batch.remaining().is_empty() {
                meter.visit(copy.choose_batch(store));
            }
            copy.make_ready(store, meter);
            let taken = take(&mut copy, &view);
            match view.check_readable(&self.query, self.at).and(taken) {
                Ok(taken) => {
                    *self = copy;
                    return Ok(taken);
                }
                Err(_) if store.generations.changed_since(generation) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Takes the next batch from the index, if there is one. Returns the number of visited keys.
    fn choose_batch(&mut self, store: &Store) -> usize {
        let Some(bounds) = self.unwalked.take() else { return 0 };
        let walked = walk(store, &self.query, self.at, bounds, self.keys_left);
        self.unwalked = walked.unwalked;
        self.more |= walked.exceeds_limit;
        self.keys_left -= walked.chosen.len();
        self.batch = Batch::new(walked.chosen);
        walked.visited
    }

    /// Finds out how many of the next keys are ready, unless some still are. After a long pause,
    /// their values may have left memory, so they are checked again.
    fn make_ready(&mut self, store: &Store, meter: &mut Meter) {
        if meter.is_current && !self.batch.ready().is_empty() {
            return;
        }
        meter.is_current = true;
        let next = self.batch.remaining().iter().take(WALK_KEYS).map(Chosen::revision);
        let ready =
            if self.query.needs_lookups() { store.prepare(next, meter) } else { next.len() };
        self.batch.loaded = self.batch.next + ready;
        debug_assert!(self.batch.loaded <= self.batch.keys.len(), "only chosen keys are ready");
    }

    /// Consumes ready keys until their key-values need `bytes` of memory, and returns those.
    fn take_page(&mut self, view: &View<'_>, bytes: usize) -> Result<Vec<Value>, ReadError> {
        let mut page = Vec::with_capacity(self.batch.ready().len());
        let mut memory = 0;
        self.visit_ready(view, |found| {
            memory += SELECTED_KEY_BYTES + found.length();
            page.push(match found {
                Found::InBackend(Stored::Compressed(value, _)) => Value::Compressed(value.copy()),
                found => Value::Plain(found.into_raw()?),
            });
            Ok(stop_if(memory >= bytes))
        })?;
        self.batch.next += page.len();
        Ok(page)
    }

    /// Consumes all ready keys, and returns `size` with their key-values added.
    fn take_lengths(&mut self, view: &View<'_>, mut size: ListSize) -> Result<ListSize, ReadError> {
        self.visit_ready(view, |found| {
            size.add(found.length());
            Ok(ControlFlow::Continue(()))
        })?;
        self.batch.next = self.batch.loaded;
        Ok(size)
    }

    /// Visits what the read returns for each ready key, until the visitor breaks.
    fn visit_ready(
        &self,
        view: &View<'_>,
        mut visit: impl FnMut(Found<'_>) -> Result<ControlFlow<()>, ReadError>,
    ) -> Result<(), ReadError> {
        let ready = self.batch.ready();
        if !self.query.needs_lookups() {
            for chosen in ready {
                if visit(Found::InMemory(chosen.raw.clone()))?.is_break() {
                    break;
                }
            }
            return Ok(());
        }

        view.look_up_chosen((&self.query, self.at), &revisions_of(ready), |_, found| {
            match self.query.keys_only {
                true => visit(Found::InMemory(without_value(&found.into_raw()?)?)),
                false => visit(found),
            }
        })
    }
}
