//! Reads ranges of any size in bounded memory, without letting long ones delay other requests.
//!
//! The connection's thread first tries a read within a small allowance, which completes most of them. A
//! longer read pins its revision, waits for its turn in the fair queue, and runs in steps on background
//! threads that short requests preempt (`executor::priority`).
//!
//! A gRPC message begins with its length, so a first pass (`measure.rs`) goes over all keys before
//! anything is sent. It keeps the values while memory is plentiful, and only adds up the lengths of the
//! others. A second pass (`send.rs`) reads those as fast as the client takes them.
//!
//! Invariant: the passes together return what one read would have returned, or they fail.

mod linearizable;
mod measure;
mod overdue;
mod send;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use api::{error::Error, etcdserverpb::TxnRequest, kv::RawKeyValue, range::KeyRange};
use apply::txn::ReadOnly;
use bytes::BytesMut;
use executor::{Workers, priority};
use member_core::fair::{self, memory::SMALL_BYTES};
use mvcc::{Meter, Pin, RangeQuery, RangeResult, ReadError, SELECTED_KEY_BYTES, Store, Value};

pub use self::{linearizable::Reader, overdue::TimedPin, send::Lists};
use crate::{
    calls::{self, Client, Connection, Need, Queue, Reservation, Turn},
    common::Failure,
};

/// The keys and bytes that a connection's thread reads for one request.
const INLINE: (usize, usize) = (2048, 256 << 10);
/// The same for one page of a paged list, which has at most [`PAGE_KEYS_MAX`] keys.
const INLINE_PAGE: (usize, usize) = (8192, 4 << 20);
const PAGE_KEYS_MAX: i64 = 1000;
/// The same for a connection that already holds more than [`BUSY_BYTES`].
const INLINE_BUSY: (usize, usize) = (256, SMALL_BYTES);
const BUSY_BYTES: usize = 8 << 20;
/// A response of more than this size is never encoded as a whole.
pub const WHOLE_BYTES_MAX: usize = 256 << 10;
/// The size of the key-values that are read, encoded and sent at a time.
const PAGE_BYTES: usize = 128 << 10;
/// The size at which a chunk of a stream ends before its limit.
const CHUNK_BYTES: usize = 4 << 20;

/// The results of some queries. If there are [`Lists`], those have the key-values, and each result
/// that is not empty has one empty key-value in their place.
pub type Read<A> = (A, Option<Box<Lists>>);

/// The client on whose account ranges are read.
#[derive(Clone)]
pub struct Payer {
    connection: Arc<Connection>,
    client: Arc<Client>,
}

impl Payer {
    /// Returns the sender of the current call, or `None` outside of a call.
    pub fn current() -> Option<Payer> {
        calls::note(|call| Payer {
            connection: call.connection.clone(),
            client: call.client().clone(),
        })
    }
}

async fn take_turn(payer: Option<&Payer>, cost: u64) -> Option<Turn> {
    let payer = payer?;
    Some(Turn::request(&payer.connection, Queue::LongRead, cost, false)?.wait(&payer.client).await)
}

/// Reserves memory, for which it waits at most `timeout`.
async fn take_memory(
    payer: Option<&Payer>,
    bytes: usize,
    timeout: Duration,
) -> Result<Option<Reservation>, Failure> {
    let Some(Payer { connection, .. }) = payer else { return Ok(None) };
    let bytes = bytes.min(connection.response_max());
    match connection.try_reserve(bytes, Need::Ordinary) {
        Some(memory) => Ok(Some(memory)),
        None => connection.wait_for_memory(bytes, timeout).await.map(Some),
    }
}

/// Returns the memory of a page once it is decompressed.
fn bytes_of(page: &[Value]) -> usize {
    page.iter().map(|value| SELECTED_KEY_BYTES + value.length()).sum()
}

/// Keeps everything that `queries` read from being removed by a compaction.
fn pin(store: &Store, queries: &[RangeQuery]) -> Result<Pin, ReadError> {
    let named = queries.iter().map(|query| query.revision).filter(|revision| *revision > 0).min();
    loop {
        match store.try_pin(named.unwrap_or(i64::MAX).min(store.revision())) {
            Some(pin) => return Ok(pin),
            None if named.is_some_and(|named| named < store.compact_revision()) => {
                return Err(ReadError::Compacted);
            }
            None => {}
        }
    }
}

/// The threads for long reads. They stop when this is dropped.
pub struct RangeReaders {
    readers: Workers,
    /// The longest wait for memory before a response has begun.
    timeout: Duration,
}

impl RangeReaders {
    /// Creates a pool of at most `threads` threads. A read waits for memory for at most `timeout`.
    pub(crate) fn new(threads: usize, timeout: Duration) -> RangeReaders {
        RangeReaders { readers: Workers::new("range", threads, priority::set_background), timeout }
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        self.readers.run(work).await.ok_or_else(|| Error::Stopped.into())
    }

    /// Reads one range for the response of the current call.
    pub async fn range(
        self: &Arc<Self>,
        store: &Arc<Store>,
        query: RangeQuery,
    ) -> Result<Read<RangeResult>, Failure> {
        let queries = std::slice::from_ref(&query);
        let mut meter = allowance(queries);
        if let Some(mut result) = store.range_within(&query, &mut meter)?
            && let Some(lists) = keep_short(std::slice::from_mut(&mut result), &meter)
        {
            return Ok((result, lists));
        }
        loop {
            match Box::pin(measure::read(self, store, queries, None)).await {
                // To its client, the read happened after the snapshot that has removed its revision.
                Err(failure) if failure.is(Error::Compacted) && query.revision <= 0 => {}
                read => return read.map(|(mut results, lists)| (results.swap_remove(0), lists)),
            }
        }
    }

    /// Reads all ranges for the response of the current call. The reads of a write bring their `pin`.
    pub async fn ranges(
        self: &Arc<Self>,
        store: &Arc<Store>,
        queries: &[RangeQuery],
        pin: Option<Arc<Pin>>,
    ) -> Result<Read<Vec<RangeResult>>, Failure> {
        let mut meter = allowance(queries);
        let short = queries.iter().map(|query| store.range_within(query, &mut meter).transpose());
        if let Some(mut results) = short.collect::<Option<Result<Vec<_>, _>>>().transpose()?
            && let Some(lists) = keep_short(&mut results, &meter)
        {
            return Ok((results, lists));
        }
        Box::pin(measure::read(self, store, queries, pin)).await
    }

    /// Reads one chunk of a stream in key order, which has fewer keys than its limit if they are large.
    /// The caller must encode it without waiting, so that its memory is counted again.
    pub async fn chunk(
        self: &Arc<Self>,
        payer: Option<&Payer>,
        store: &Arc<Store>,
        query: RangeQuery,
    ) -> Result<RangeResult, Failure> {
        let (readers, payer, store) = (self.clone(), payer.cloned(), store.clone());
        // Nothing polls a stream while its client does not read, so a task holds the turn.
        let read = executor::spawn(async move {
            let memory = take_memory(payer.as_ref(), CHUNK_BYTES, readers.timeout).await?;
            let turn = take_turn(payer.as_ref(), measure::cost(&store, &query, CHUNK_BYTES)).await;
            let read = readers.run(move || {
                let _held = (memory, turn);
                loop {
                    match read_chunk(&store, &query) {
                        Err(ReadError::Compacted) if query.revision <= 0 => {}
                        read => return read,
                    }
                }
            });
            Ok::<_, Failure>(read.await??)
        });
        let (result, visited) = read.await.map_err(|_| api::error::Error::Stopped)??;
        calls::note(|call| call.visited(visited as u64));
        Ok(result)
    }

    /// Evaluates the comparisons of the current call's read-only transaction at `revision`.
    pub async fn all_hold(
        &self,
        store: &Arc<Store>,
        revision: i64,
        txn: &TxnRequest,
    ) -> Result<bool, Failure> {
        // Each range takes its own turn, so that other clients' reads can run in between.
        let mut by_range = BTreeMap::<_, TxnRequest>::new();
        for compare in &txn.compare {
            if !compare.range_end.is_empty() {
                let same = by_range.entry((&compare.key, &compare.range_end)).or_default();
                same.compare.push(compare.clone());
            } else if !ReadOnly::at(store, revision).holds(compare)? {
                return Ok(false);
            }
        }
        for ((key, end), same) in by_range {
            let keys = store.keys_in(&KeyRange::new(key.clone(), end.clone()));
            calls::note(|call| call.visited(keys as u64));
            let cost = fair::cost(0, 0, 4 * keys as u64);
            let (turn, store) = (take_turn(Payer::current().as_ref(), cost).await, store.clone());
            let holds = self.run(move || {
                let _turn = turn;
                ReadOnly::at(&store, revision).all_hold(&same)
            });
            if !holds.await?? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns a chunk and the number of keys that were visited for it.
fn read_chunk(store: &Store, query: &RangeQuery) -> Result<(RangeResult, usize), ReadError> {
    let mut meter = Meter::up_to(usize::MAX);
    let mut cursor = store.cursor(query, &mut meter)?.expect("the meter has no limit");
    let (mut kvs, mut bytes) = (Vec::new(), 0);
    // At the limit, the cursor still has to find out whether there are more keys.
    while !cursor.is_done() && (bytes < CHUNK_BYTES || kvs.len() as i64 == query.limit) {
        let page = cursor.read(store, PAGE_BYTES, &mut meter)?;
        bytes += bytes_of(&page);
        for value in page {
            kvs.push(match value {
                Value::Plain(raw) => raw,
                Value::Compressed(value) => {
                    let mut raw = BytesMut::new();
                    value.append_to(&mut raw)?;
                    RawKeyValue(raw.freeze())
                }
            });
        }
        priority::yield_now();
    }
    let result = cursor.result();
    Ok((RangeResult { kvs, more: result.more || !cursor.is_done(), ..result }, meter.keys))
}

/// Returns what the connection's thread may read for these queries.
fn allowance(queries: &[RangeQuery]) -> Meter {
    let is_busy = || calls::note(|call| call.connection.held() > BUSY_BYTES) == Some(true);
    let (keys, bytes) = match queries {
        [RangeQuery { range: KeyRange::Single(_), .. }] => return Meter::up_to(usize::MAX),
        _ if is_busy() => INLINE_BUSY,
        [page] if (1..=PAGE_KEYS_MAX).contains(&page.limit) && page.is_cut_by_key() => INLINE_PAGE,
        _ => INLINE,
    };
    Meter::trial(keys, bytes)
}

/// Charges the current call for a read on the connection's thread, and moves the key-values of a
/// long response to its lists. Returns `None` if the results must be discarded for lack of memory.
fn keep_short(results: &mut [RangeResult], meter: &Meter) -> Option<Option<Box<Lists>>> {
    let memory = calls::note(|call| {
        call.visited(meter.keys as u64);
        let is_small = meter.bytes <= SMALL_BYTES;
        (!is_small).then(|| call.connection.try_reserve(meter.bytes, Need::Ordinary))
    });
    let memory = match memory.flatten() {
        Some(reserved) => Some(reserved?),
        None => None,
    };
    // A shorter response is encoded without waiting, and its memory is then counted again.
    Some((meter.bytes > WHOLE_BYTES_MAX).then(|| Box::new(Lists::take_from(results, memory))))
}

#[cfg(test)]
mod tests;
