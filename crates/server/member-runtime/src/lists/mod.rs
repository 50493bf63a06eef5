//! Reads ranges without letting long ones delay other requests.
//!
//! The connection's thread first tries a read within a small allowance, which completes most of them. A
//! longer read waits for its turn in the fair queue, reserves the memory of its response, and runs in
//! steps on background threads that short requests preempt (`executor::priority`). If the estimate of
//! that memory is too low or exceeds the limit, the response is measured before it is built.
//!
//! Invariant: the steps together return what one read at the revision of the first would have returned.

mod steps;

use std::{sync::Arc, time::Duration};

use api::{error::Error, etcdserverpb::Compare, range::KeyRange};
use apply::txn::ReadOnly;
use executor::{LongAnswer, Workers, priority};
use member_core::fair::{self, memory::SMALL_BYTES};
use mvcc::{Meter, RangeAnswer, RangeQuery, Store};

use self::steps::{Estimate, Reading};
use crate::{
    calls::{self, Client, Connection, Encoding, Need, Queue, Reservation, Share, Turn},
    failure::Failure,
};

/// The keys and bytes that a connection's thread reads for one request.
const INLINE: (usize, usize) = (2048, 256 << 10);
/// The same for one page of a paged list, which has at most [`PAGE_KEYS_MAX`] keys.
const INLINE_PAGE: (usize, usize) = (8192, 4 << 20);
const PAGE_KEYS_MAX: i64 = 1000;
/// The same for a connection that already holds more than [`BUSY_BYTES`].
const INLINE_BUSY: (usize, usize) = (256, SMALL_BYTES);
const BUSY_BYTES: usize = 8 << 20;
/// The connection of a response of this size moves to a background thread.
const LONG_BYTES: usize = 1 << 20;
/// The memory that is reserved beyond the expected size of a response, in addition to an eighth of it.
const SLACK_BYTES: usize = 16 << 10;

/// The client on whose account ranges are read.
#[derive(Clone)]
pub struct Payer {
    connection: Arc<Connection>,
    client: Arc<Client>,
    encoding: Encoding,
}

impl Payer {
    /// Returns the sender of the current call, or `None` outside of a call.
    pub fn current() -> Option<Payer> {
        calls::note(|call| Payer {
            connection: call.connection().clone(),
            client: call.client().clone(),
            encoding: call.encoding(),
        })
    }

    /// Returns the most bytes that may be read for one response.
    fn bytes_max(&self) -> usize {
        self.connection.response_max() / self.encoding.copies()
    }
}

async fn take_turn(payer: Option<&Payer>, cost: u64) -> Option<Turn> {
    let payer = payer?;
    Some(Turn::request(&payer.connection, Queue::LongRead, cost, false)?.wait(&payer.client).await)
}

/// The threads for long reads. They stop when this is dropped.
pub struct RangeReaders {
    readers: Workers,
    /// The longest wait for memory.
    patience: Duration,
}

impl RangeReaders {
    /// Creates a pool of at most `threads` threads. A read waits for memory for at most `patience`.
    pub(crate) fn new(threads: usize, patience: Duration) -> RangeReaders {
        RangeReaders { readers: Workers::new("range", threads, priority::set_background), patience }
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        self.readers.run(work).await.ok_or_else(|| Error::Stopped.into())
    }

    /// Reads one range for the response of the current call.
    pub async fn range(
        &self,
        store: &Arc<Store>,
        query: RangeQuery,
    ) -> Result<RangeAnswer, Failure> {
        let queries = std::slice::from_ref(&query);
        let mut meter = allowance(queries);
        if let Some(answer) = store.range_within(&query, &mut meter)?
            && keep_short(&meter)
        {
            return Ok(answer);
        }
        let mut answers = Box::pin(self.read_for_call(store, queries)).await?;
        Ok(answers.pop().expect("one query has one answer"))
    }

    /// Reads all ranges for the response of the current call.
    pub async fn ranges(
        &self,
        store: &Arc<Store>,
        queries: &[RangeQuery],
    ) -> Result<Vec<RangeAnswer>, Failure> {
        let mut meter = allowance(queries);
        let short = queries.iter().map(|query| store.range_within(query, &mut meter).transpose());
        match short.collect::<Option<Result<Vec<_>, _>>>().transpose()? {
            Some(answers) if keep_short(&meter) => Ok(answers),
            _ => Box::pin(self.read_for_call(store, queries)).await,
        }
    }

    /// Reads one chunk of a stream on the reader threads. The caller must encode it without waiting, so
    /// that its memory is counted again.
    pub async fn chunk(
        &self,
        payer: Option<&Payer>,
        store: &Arc<Store>,
        query: &RangeQuery,
    ) -> Result<RangeAnswer, Failure> {
        let (mut answers, _share) =
            self.read_long(payer, store, std::slice::from_ref(query)).await?;
        Ok(answers.pop().expect("one query has one answer"))
    }

    /// Evaluates one comparison of the current call's read-only transaction at `revision`.
    pub async fn holds(
        &self,
        store: &Arc<Store>,
        revision: i64,
        compare: &Compare,
    ) -> Result<bool, Failure> {
        if compare.range_end.is_empty() {
            return Ok(ReadOnly::at(store, revision).holds(compare)?);
        }
        let keys = store.keys_in(&KeyRange::new(compare.key.clone(), compare.range_end.clone()));
        calls::note(|call| call.visited(keys as u64));
        let turn = take_turn(Payer::current().as_ref(), fair::cost(0, 0, 4 * keys as u64)).await;
        let (store, compare) = (store.clone(), compare.clone());
        let holds = self.run(move || {
            let _turn = turn;
            ReadOnly::at(&store, revision).holds(&compare)
        });
        Ok(holds.await??)
    }

    async fn read_for_call(
        &self,
        store: &Arc<Store>,
        queries: &[RangeQuery],
    ) -> Result<Vec<RangeAnswer>, Failure> {
        // A lock reads several times in one call, and must not wait while it holds an earlier response.
        calls::note(|call| call.replace_share(None));
        let payer = Payer::current();
        let (answers, mut share) = self.read_long(payer.as_ref(), store, queries).await?;
        // Only the sender of pieces notices a client that stalls, and then gives the turn back.
        if let Some(share) = &mut share
            && payer.is_some_and(|payer| payer.encoding != Encoding::Pieces)
        {
            share.turn = None;
        }
        calls::note(|call| call.replace_share(share));
        Ok(answers)
    }

    async fn read_long(
        &self,
        payer: Option<&Payer>,
        store: &Arc<Store>,
        queries: &[RangeQuery],
    ) -> Result<(Vec<RangeAnswer>, Option<Share>), Failure> {
        let estimates = self.estimate(payer, store, queries).await?;

        let bytes_max = payer.map_or(usize::MAX, Payer::bytes_max);
        let mut expected = Some(estimates.iter().map(|estimate| estimate.bytes).sum::<usize>());
        let mut job = Job { readers: self, payer, store, queries, estimates };
        let is_long = expected.is_some_and(|bytes| bytes >= LONG_BYTES);
        let long = calls::note(|_| is_long.then(LongAnswer::begin)).flatten().flatten();
        loop {
            let bytes = match expected.take().filter(|bytes| *bytes <= bytes_max) {
                Some(bytes) => bytes,
                None => job.measure(bytes_max).await?,
            };
            let bytes = (bytes + bytes / 8 + SLACK_BYTES).min(bytes_max);
            let (turn, memory) = job.admit(bytes).await?;
            let Some(read) = job.read(Meter::up_to(bytes), turn).await? else { continue };
            let share = memory.zip(payer).map(|(mut memory, payer)| {
                memory.shrink_to(read.meter.bytes() * payer.encoding.copies());
                Share::new(memory, read.turn, long)
            });
            return Ok((read.answers, share));
        }
    }

    async fn estimate(
        &self,
        payer: Option<&Payer>,
        store: &Arc<Store>,
        queries: &[RangeQuery],
    ) -> Result<Vec<Estimate>, Failure> {
        if let [query] = queries {
            return Ok(vec![Estimate::of(store, query)]);
        }
        let mut estimates = Vec::with_capacity(queries.len());
        for some in queries.chunks(64) {
            let turn = take_turn(payer, fair::CALL_COST * some.len() as u64).await;
            let (store, some) = (store.clone(), some.to_vec());
            let estimated = self.run(move || {
                let _turn = turn;
                some.iter().map(|query| Estimate::of(&store, query)).collect::<Vec<_>>()
            });
            estimates.extend(estimated.await?);
        }
        Ok(estimates)
    }
}

/// Returns what the connection's thread may read for these queries.
fn allowance(queries: &[RangeQuery]) -> Meter {
    let is_busy = || calls::note(|call| call.connection().held() > BUSY_BYTES) == Some(true);
    let (keys, bytes) = match queries {
        [RangeQuery { range: KeyRange::Single(_), .. }] => return Meter::up_to(usize::MAX),
        _ if is_busy() => INLINE_BUSY,
        [page] if (1..=PAGE_KEYS_MAX).contains(&page.limit) && page.is_cut_by_key() => INLINE_PAGE,
        _ => INLINE,
    };
    Meter::trial(keys, bytes)
}

/// Charges the current call for a read on the connection's thread. Returns false if the result must be
/// discarded for lack of memory.
fn keep_short(meter: &Meter) -> bool {
    let kept = calls::note(|call| {
        call.visited(meter.keys() as u64);
        if meter.bytes() <= SMALL_BYTES {
            return true;
        }
        let bytes = meter.bytes() * call.encoding().copies();
        let Some(memory) = call.connection().try_reserve(bytes, Need::Ordinary) else {
            return false;
        };
        call.replace_share(Some(Share::new(memory, None, None)));
        true
    });
    kept.unwrap_or(true)
}

/// The long reads of one response.
struct Job<'a> {
    readers: &'a RangeReaders,
    payer: Option<&'a Payer>,
    store: &'a Arc<Store>,
    queries: &'a [RangeQuery],
    estimates: Vec<Estimate>,
}

/// The result of all reads of a [`Job`], with the turn of the last.
struct Read {
    answers: Vec<RangeAnswer>,
    meter: Meter,
    turn: Option<Turn>,
}

impl Job<'_> {
    /// Takes the turn of the first read and the memory for all. The turn comes first, because a read
    /// that waits in the queue needs no memory yet.
    async fn admit(&self, bytes: usize) -> Result<(Option<Turn>, Option<Reservation>), Failure> {
        let Some(payer) = self.payer else { return Ok((None, None)) };
        let bytes = bytes * payer.encoding.copies();
        let cost = self.estimates.first().map_or(fair::CALL_COST, Estimate::cost);
        let turn = take_turn(self.payer, cost).await;
        if let Some(memory) = payer.connection.try_reserve(bytes, Need::Ordinary) {
            return Ok((turn, Some(memory)));
        }
        drop(turn);
        let memory = payer.connection.wait_for_memory(bytes, self.readers.patience).await?;
        Ok((None, Some(memory)))
    }

    /// Returns the bytes that the reads need, or refuses them if that is more than `bytes_max`.
    async fn measure(&mut self, bytes_max: usize) -> Result<usize, Failure> {
        match self.read(Meter::measure(bytes_max), None).await? {
            Some(read) => {
                if let [only] = &mut self.estimates[..] {
                    only.bytes = read.meter.peak();
                }
                Ok(read.meter.peak())
            }
            None => Err(self.payer.expect("only a client has a limit").connection.too_large()),
        }
    }

    /// Runs each read in a turn of its own. Returns `None` if they exceed the allowance of `meter`.
    async fn read(
        &self,
        mut meter: Meter,
        mut first: Option<Turn>,
    ) -> Result<Option<Read>, Failure> {
        let (mut answers, mut last) = (Vec::new(), None);
        for (query, estimate) in self.queries.iter().zip(&self.estimates) {
            drop(last.take());
            let turn = match first.take() {
                Some(turn) => Some(turn),
                None => take_turn(self.payer, estimate.cost()).await,
            };
            let visited = meter.keys();
            // The job owns the turn, so that cancelling the call does not end the turn before the work.
            let mut reading = Reading::new(query.clone(), meter, turn);
            while !reading.is_done() {
                let store = self.store.clone();
                reading = self.readers.run(move || reading.step(&store)).await??;
            }
            let answer;
            (answer, meter, last) = reading.finish();
            calls::note(|call| call.visited((meter.keys() - visited) as u64));
            let Some(answer) = answer else { return Ok(None) };
            if !meter.measures() {
                answers.push(answer);
            }
        }
        Ok(Some(Read { answers, meter, turn: last }))
    }
}

#[cfg(test)]
mod tests;
