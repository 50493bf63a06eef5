//! Reads ranges of any size in bounded memory, without letting long ones delay other requests.
//!
//! The connection's thread first tries a read within a small allowance, which completes most of
//! them. A longer read pins its revision, waits for its turn in the fair queue, and runs in steps
//! on background threads that short requests preempt (`executor::priority`).
//!
//! A gRPC message begins with its length, so a first pass (`measure.rs`) goes over all keys before
//! anything is sent. It keeps the values while memory is plentiful, and only adds up the lengths of
//! the others. A second pass (`lists.rs`) reads those as fast as the client takes them, in the loop
//! of `pages.rs`. Range streams (`chunks.rs`) and large watch revisions (`events.rs`) use the same
//! loop.
//!
//! Values that are not in memory are fetched by the threads of `loader.rs`.
//!
//! Invariant: the passes together return what one read would have returned, or they fail.

mod chunks;
mod events;
mod linearizable;
mod lists;
mod loader;
mod measure;
mod pages;
mod payer;
mod pool;

use std::{collections::BTreeMap, sync::Arc};

use api::{
    error::Error,
    etcdserverpb::{TxnRequest, compare::CompareTarget},
    range::KeyRange,
};
use apply::txn::ReadOnly;
use member_core::fair::{self, memory::SMALL_BYTES};
use mvcc::{Meter, Pin, RangeQuery, RangeResult, ReadError, Store};

pub(crate) use self::events::history;
pub use self::{
    linearizable::Reader,
    lists::{Kvs, Lists, Read},
    pages::{Pages, Source},
    payer::Payer,
    pool::RangeReaders,
};
use self::{measure::BATCH_COST, payer::take_turn};
use crate::{
    calls::{self, Need},
    common::RpcError,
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

impl RangeReaders {
    /// Tries to `read` the queries on this thread, and once more if values had to be loaded.
    async fn short<A: AsMut<[RangeResult]>>(
        &self,
        store: &Arc<Store>,
        queries: &[RangeQuery],
        read: impl Fn(&mut Meter) -> Result<Option<A>, ReadError>,
    ) -> Result<Option<Read<A>>, ReadError> {
        for may_load in [true, false] {
            let mut meter = allowance(queries);
            if let Some(results) = read(&mut meter)? {
                return Ok(keep_short(results, &meter));
            }
            if !(may_load && meter.has_missing()) {
                break;
            }
            self.loader.values(store, meter.take_missing()).await;
        }
        Ok(None)
    }

    /// Reads one range for the response of the current call.
    pub async fn range(
        self: &Arc<Self>,
        store: &Arc<Store>,
        query: RangeQuery,
    ) -> Result<Read<RangeResult>, RpcError> {
        let queries = std::slice::from_ref(&query);
        let read = |meter: &mut Meter| Ok(store.range_within(&query, meter)?.map(|it| [it]));
        if let Some(read) = self.short(store, queries, read).await? {
            return Ok(read.map(|[result]| result));
        }
        loop {
            match Box::pin(measure::read(self, store, queries, None)).await {
                // To its client, the read happened after the snapshot that has removed its
                // revision.
                Err(failure) if failure.is(Error::Compacted) && query.revision <= 0 => {}
                read => return Ok(read?.map(|mut results| results.swap_remove(0))),
            }
        }
    }

    /// Reads all ranges for the response of the current call. The reads of a write bring their
    /// `pin`.
    pub async fn ranges(
        self: &Arc<Self>,
        store: &Arc<Store>,
        queries: &[RangeQuery],
        pin: Option<Arc<Pin>>,
    ) -> Result<Read<Vec<RangeResult>>, RpcError> {
        let read = |meter: &mut Meter| {
            let mut results = Vec::with_capacity(queries.len());
            for query in queries {
                match store.range_within(query, meter)? {
                    // The other queries add their values to the same load.
                    None if meter.has_missing() => {}
                    None => break,
                    Some(result) => results.push(result),
                }
            }
            Ok((results.len() == queries.len()).then_some(results))
        };
        if let Some(read) = self.short(store, queries, read).await? {
            return Ok(read);
        }
        Box::pin(measure::read(self, store, queries, pin)).await
    }

    /// Evaluates the comparisons of the current call's read-only transaction at `revision`.
    pub async fn all_hold(
        &self,
        store: &Arc<Store>,
        revision: i64,
        txn: &TxnRequest,
    ) -> Result<bool, RpcError> {
        let mut by_range = BTreeMap::<_, TxnRequest>::new();
        for compare in &txn.compare {
            if !compare.range_end.is_empty() {
                let same = by_range.entry((&compare.key, &compare.range_end)).or_default();
                same.compare.push(compare.clone());
                continue;
            }
            if matches!(compare.target(), CompareTarget::Value | CompareTarget::Lease) {
                let query = RangeQuery {
                    revision,
                    ..RangeQuery::new(KeyRange::Single(compare.key.clone()))
                };
                let mut meter = Meter::measure(usize::MAX).without_waiting();
                if store.range_within(&query, &mut meter)?.is_none() {
                    self.loader.values(store, meter.take_missing()).await;
                }
            }
            if !ReadOnly::at(store, revision).holds(compare)? {
                return Ok(false);
            }
        }

        // Each batch takes its own turn, so that other clients' reads can run in between.
        while !by_range.is_empty() {
            let mut batch = TxnRequest::default();
            let mut cost = 0;
            while cost < BATCH_COST
                && let Some(((key, end), same)) = by_range.pop_first()
            {
                let keys = store.keys_in(&KeyRange::new(key.clone(), end.clone())) as u64;
                calls::note(|call| call.visited(keys));
                cost += fair::cost(0, 0, 4 * keys);
                batch.compare.extend(same.compare);
            }

            let turn = take_turn(Payer::current().as_ref(), cost).await;
            let store = store.clone();
            let holds = self.run(move || {
                let _turn = turn;
                ReadOnly::at(&store, revision).all_hold(&batch)
            });
            if !holds.await?? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns what the connection's thread may read for these queries.
fn allowance(queries: &[RangeQuery]) -> Meter {
    let is_busy = || calls::note(|call| call.connection.held() > BUSY_BYTES) == Some(true);
    let (keys, bytes) = match queries {
        [RangeQuery { range: KeyRange::Single(_), .. }] => {
            return Meter::up_to(usize::MAX).without_waiting();
        }
        _ if is_busy() => INLINE_BUSY,
        [page] if (1..=PAGE_KEYS_MAX).contains(&page.limit) && page.is_cut_by_key() => INLINE_PAGE,
        _ => INLINE,
    };
    Meter::trial(keys, bytes)
}

/// Charges the current call for a read on the connection's thread, and moves the key-values of a
/// long response to its lists. Returns `None` if the results must be discarded for lack of memory.
fn keep_short<A: AsMut<[RangeResult]>>(mut result: A, meter: &Meter) -> Option<Read<A>> {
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
    let lists = (meter.bytes > WHOLE_BYTES_MAX)
        .then(|| Box::new(Lists::take_from(result.as_mut(), memory)));
    Some(Read { result, lists })
}

#[cfg(test)]
mod tests;
