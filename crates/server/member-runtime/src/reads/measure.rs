//! The first pass of a long read, which finds the length of its response.
//!
//! It keeps the first values, so that a response for which there is enough memory is read only
//! once. From the first page that it cannot keep, it looks up only lengths, and leaves the values
//! to `lists.rs`. The short ranges of a transaction are measured in batches, each of which takes
//! one turn and changes threads once.

use std::{collections::VecDeque, sync::Arc};

use api::{error::Code, ids::Revision, range::KeyRange};
use executor::{LargeResponse, priority};
use member_core::fair;
use mvcc::{
    Cursor, ListSize, Meter, Pin, RangeQuery, RangeResult, ReadError, SELECTED_KEY_BYTES,
    SortTarget, Store, Value,
};

use super::{
    lists::{Lists, Read, SecondPass},
    pages::{PAGE_BYTES, PAGE_KEYS, bytes_of},
    payer::{Paid, Payer, take_turn},
    pool::RangeReaders,
};
use crate::{
    calls::{self, Need, Reservation, Share, Turn},
    common::RpcError,
};

/// The ranges of a transaction share a turn and a change of threads until they have this cost.
pub(super) const BATCH_COST: u64 = 2_000;
/// The number of pages after which other reads get the thread, and about the keys that they have.
const STEP_PAGES: usize = 40;
const STEP_KEYS: u64 = (STEP_PAGES * PAGE_KEYS) as u64;
/// The number of keys from which the size of a response is estimated.
const SAMPLE_KEYS: usize = 8;
/// The number of keys that a sorted read holds beyond twice its limit.
const SORTED_KEYS: usize = 1500;
/// The memory with which a response first tries to sort.
const SORTING_BYTES: usize = 256 << 10;
/// The estimated memory of a key that a cursor holds.
const HELD_KEY_BYTES: usize = SELECTED_KEY_BYTES + 8;
/// One response keeps at most this fraction of the memory that it could wait for.
const KEPT_FRACTION: usize = 3;
/// The connection of a response of this size moves to a background thread.
const LONG_BYTES: usize = 1 << 20;
/// The length of the longest gRPC message.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// Measures the response to `queries` for the current call, and starts the second pass if it needs
/// one.
pub(super) async fn read(
    readers: &Arc<RangeReaders>,
    store: &Arc<Store>,
    queries: &[RangeQuery],
    pin: Option<Arc<Pin>>,
) -> Result<Read<Vec<RangeResult>>, RpcError> {
    let payer = Payer::current();
    let named = queries.iter().map(|query| query.revision).filter(|revision| *revision > 0).min();
    let pin = pin.map_or_else(|| store.pin(named.unwrap_or(0)).map(Arc::new), Ok)?;
    let bytes_max = payer.as_ref().map_or(usize::MAX, |payer| payer.connection.response_max());
    let mut paid = payer.clone().map(|payer| payer.respond(pin.revision));

    // The cursor of a single key holds it, as that of a sorted range does.
    let singles = queries.iter().filter(|query| is_single(query)).count();
    let mut sorting_bytes = (singles * HELD_KEY_BYTES).min(bytes_max).max(SORTING_BYTES);
    let mut must_reserve = sorting_bytes > SORTING_BYTES || queries.iter().any(is_sorted);
    let (pass, sorting) = loop {
        let sorting = match &mut paid {
            // Sorts that take all the memory would leave none for sending their results.
            Some(Paid { response, .. }) if must_reserve => {
                response.leave_lane();
                Some(response.reserve(sorting_bytes + 2 * PAGE_BYTES).await?)
            }
            _ => None,
        };
        let pass = FirstPass::new(store, payer.clone(), bytes_max / KEPT_FRACTION, sorting_bytes);
        let pass = pass.measure(readers, queries).await?;
        let Some(expected) = pass.needed_to_sort else { break (pass, sorting) };

        // The estimate may be too high, so a sort is refused only after the most memory was too
        // little.
        let most = if sorting_bytes < bytes_max { bytes_max } else { usize::MAX };
        sorting_bytes = expected.max(2 * sorting_bytes).min(most);
        if let Some(payer) = payer.as_ref().filter(|_| sorting_bytes > bytes_max) {
            payer.connection.check_fits("sorting this many keys", sorting_bytes)?;
        }
        // This attempt gives up its turn and its memory before the next one waits.
        must_reserve = true;
    };

    calls::note(|call| call.visited(pass.meter.keys as u64));
    let FirstPass { ranges, sizes, kept, memory, deferred, turn, meter, total, .. } = pass;
    let long = payer.as_ref().filter(|_| total >= LONG_BYTES).and_then(|_| LargeResponse::begin());
    let mut lists = Lists::new(sizes, kept, memory.map(|memory| Share::new(memory, turn, long)));
    if !deferred.is_empty() {
        let sorted = payer.as_ref().map(|payer| payer.connection.hold(meter.bytes));
        drop(sorting);
        let longest = lists.sizes.iter().map(|size| size.longest).max().unwrap_or(0);
        let page_bytes = (PAGE_BYTES + longest).min(total);
        let second_pass =
            SecondPass { cursors: deferred.into(), page_bytes, _pin: pin, _sorted: sorted };
        lists.second_pass = Some(readers.pages(store, paid, second_pass));
    }
    Ok(Read { result: ranges, lists: Some(Box::new(lists)) })
}

/// Returns whether a read holds all the keys that it returns.
fn is_sorted(query: &RangeQuery) -> bool {
    query.target != SortTarget::Key && !query.count_only && !is_single(query)
}

fn is_single(query: &RangeQuery) -> bool {
    matches!(query.range, KeyRange::Single(_))
}

fn limited(query: &RangeQuery, keys: usize) -> usize {
    usize::try_from(query.limit).ok().filter(|limit| *limit > 0).map_or(keys, |it| it.min(keys))
}

/// Estimates the most keys that sorting `query` holds.
fn sorted_keys(store: &Store, query: &RangeQuery) -> usize {
    let all = store.keys_in(&query.range);
    all.min(2 * limited(query, all) + SORTED_KEYS)
}

/// Estimates the work of a read that returns at most `bytes_max`, from the current number of keys
/// in its range and the size of the first of them. Adds those that are not in memory to `missing`.
fn cost(store: &Store, query: &RangeQuery, bytes_max: usize, missing: &mut Vec<Revision>) -> u64 {
    let all = if is_single(query) { 1 } else { store.keys_in(&query.range) };
    if query.count_only {
        return fair::cost(0, 0, all as u64 / 8);
    }
    let sample = RangeQuery {
        limit: SAMPLE_KEYS as i64,
        uncounted: true,
        keys_only: query.keys_only,
        with_leases: query.with_leases,
        revision: query.revision,
        changes_visible: query.changes_visible,
        pinned: query.pinned,
        ..RangeQuery::new(query.range.clone())
    };
    let mut meter = Meter::measure(usize::MAX).visiting(SORTED_KEYS).without_waiting();
    // The read itself reports any error.
    let sampled =
        store.range_within(&sample, &mut meter).ok().flatten().map_or(0, |it| it.kvs.len());
    missing.extend(meter.take_missing());

    let returned = limited(query, all.max(sampled));
    let bytes = returned.saturating_mul(meter.bytes / sampled.max(1)).min(bytes_max);
    let keys = match query.target {
        _ if query.is_cut_by_key() && !query.has_filters() => returned,
        SortTarget::Value => 4 * all,
        _ => all,
    };
    fair::cost(0, bytes as u64, keys as u64)
}

/// The state of the pass, which moves to a reader thread for each step. It owns the turn, so that
/// cancelling the call does not end the turn before the work.
struct FirstPass {
    store: Arc<Store>,
    payer: Option<Payer>,
    turn: Option<Turn>,
    /// Counts the visited keys, and the memory of sorted ones.
    meter: Meter,
    /// The estimated memory for another attempt, if a sort has exceeded `meter`.
    needed_to_sort: Option<usize>,
    /// The ranges of the current batch that have not been begun.
    batch: VecDeque<RangeQuery>,
    /// The position in the range that has been begun, and its size up to there.
    current: Option<(Cursor, ListSize)>,
    /// The results of the ranges that are complete, the sizes of their lists, and the sum of those.
    ranges: Vec<RangeResult>,
    sizes: Vec<ListSize>,
    total: usize,
    kept: VecDeque<Vec<Value>>,
    /// The memory of `kept`, and how much it may still grow.
    memory: Option<Reservation>,
    keep_left: usize,
    /// The cursors for everything after `kept`, which is left to the second pass.
    deferred: Vec<Cursor>,
}

impl FirstPass {
    fn new(store: &Arc<Store>, payer: Option<Payer>, keep: usize, sorting: usize) -> FirstPass {
        FirstPass {
            store: store.clone(),
            turn: None,
            meter: Meter::up_to(sorting).without_waiting(),
            needed_to_sort: None,
            batch: VecDeque::new(),
            current: None,
            ranges: Vec::new(),
            sizes: Vec::new(),
            total: 0,
            kept: VecDeque::new(),
            memory: payer.as_ref().map(|payer| payer.connection.hold(0)),
            keep_left: keep,
            deferred: Vec::new(),
            payer,
        }
    }

    /// Measures all ranges, unless sorting one of them needs more memory.
    async fn measure(
        mut self,
        readers: &RangeReaders,
        queries: &[RangeQuery],
    ) -> Result<FirstPass, RpcError> {
        while self.ranges.len() < queries.len() && self.needed_to_sort.is_none() {
            if self.current.is_none() && self.batch.is_empty() {
                self.begin_batch(readers, &queries[self.ranges.len()..]).await;
            } else if self.meter.has_missing() || !self.deferred.is_empty() {
                let kept = self.keep_left.min(STEP_PAGES * PAGE_BYTES) as u64;
                let missing = self.meter.take_missing();
                self.next_turn(readers, missing, fair::cost(0, kept, STEP_KEYS)).await;
            }

            self = readers.run(move || self.step().map(|()| self)).await??;
            self.check_length()?;

            // The turn of the values that are kept lasts while they are sent. Other steps take
            // their own.
            self.turn.take_if(|_| !self.deferred.is_empty());
        }
        Ok(self)
    }

    /// Makes a batch of the first of `queries`, and waits for its turn.
    async fn begin_batch(&mut self, readers: &RangeReaders, queries: &[RangeQuery]) {
        let mut total = 0;
        let mut missing = Vec::new();
        for query in queries {
            let query = RangeQuery { pinned: true, ..query.clone() };
            total += cost(&self.store, &query, self.keep_left, &mut missing);
            self.batch.push_back(query);
            if total >= BATCH_COST {
                break;
            }
        }

        // A range that is alone loads more at a time than its sample.
        if self.batch.len() == 1 {
            missing.clear();
        }
        self.next_turn(readers, missing, total).await;
    }

    /// Takes a new turn. It holds none while it waits for the `missing` values.
    async fn next_turn(&mut self, readers: &RangeReaders, missing: Vec<Revision>, cost: u64) {
        self.turn = None;
        if !missing.is_empty() {
            readers.loader.values(&self.store, missing).await;
        }
        self.turn = take_turn(self.payer.as_ref(), cost).await;
    }

    /// Returns the length of all lists as far as they have been measured.
    fn length(&self) -> usize {
        self.total + self.current.as_ref().map_or(0, |(_, size)| size.bytes)
    }

    fn check_length(&self) -> Result<(), RpcError> {
        if self.length() <= MESSAGE_BYTES_MAX {
            return Ok(());
        }
        let text = format!(
            "etcdserver: the response would have more than {MESSAGE_BYTES_MAX} bytes, which is \
             the limit of a gRPC message; request fewer keys at a time"
        );
        Err(RpcError::new(Code::OutOfRange, text.into()))
    }

    /// Advances over the batch until other reads are due, or until it must wait.
    fn step(&mut self) -> Result<(), ReadError> {
        for _ in 0..STEP_PAGES {
            let keys_max = self.meter.keys + PAGE_KEYS;
            let length_max = self.length() + PAGE_BYTES;

            // Short ranges count as one page together.
            while self.meter.keys < keys_max && self.length() < length_max {
                let Some((cursor, size)) = self.take_position()? else { return Ok(()) };
                self.advance(cursor, size)?;
                if self.current.is_some() {
                    break;
                }
            }
            priority::yield_now();
        }
        Ok(())
    }

    /// Returns the position in the current or the next range, or `None` if the step cannot go on.
    fn take_position(&mut self) -> Result<Option<(Cursor, ListSize)>, ReadError> {
        if self.current.is_some() {
            return Ok(self.current.take_if(|_| !self.meter.has_missing()));
        }

        let Some(query) = self.batch.pop_front() else { return Ok(None) };
        let held = self.meter.bytes;
        let Some(cursor) = self.store.cursor(&query, &mut self.meter)? else {
            self.needed_to_sort = Some(held + sorted_keys(&self.store, &query) * HELD_KEY_BYTES);
            return Ok(None);
        };

        if !self.deferred.is_empty() {
            self.deferred.push(cursor.clone());
        }
        Ok(Some((cursor, ListSize::default())))
    }

    /// Advances over one page of a range, and stores the new position or the result.
    fn advance(&mut self, mut cursor: Cursor, mut size: ListSize) -> Result<(), ReadError> {
        if self.deferred.is_empty() {
            let before = cursor.clone();
            let page = cursor.read(&self.store, PAGE_BYTES, &mut self.meter)?;
            page.iter().for_each(|value| size.add(value.length()));
            if !page.is_empty() && !self.keep(page) {
                self.keep_left = 0;
                self.deferred.push(before);
            }
        } else {
            cursor.measure(&self.store, &mut size, &mut self.meter)?;
        }

        if cursor.is_done() {
            self.ranges.push(cursor.result());
            self.sizes.push(size);
            self.total += size.bytes;
        } else {
            self.current = Some((cursor, size));
        }
        Ok(())
    }

    /// Keeps a page if memory is plentiful, and returns whether it is.
    fn keep(&mut self, page: Vec<Value>) -> bool {
        let bytes = bytes_of(&page);
        if let Some(memory) = &mut self.memory {
            if bytes > self.keep_left || !memory.try_grow_to(memory.bytes() + bytes, Need::Ahead) {
                return false;
            }
            self.keep_left -= bytes;
        }
        self.kept.push_back(page);
        true
    }
}
