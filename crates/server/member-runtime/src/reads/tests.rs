//! Compares long reads with ranges that are read as one, and checks which thread reads them.

use std::{
    future::Future,
    pin::pin,
    sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    task::{Context, Poll, Waker},
};

use api::ids::{LeaseId, Revision};
use backend::{Backend as _, Op, mem::MemBackend};
use bytes::Bytes;
use mvcc::{Compaction, Opened, SortOrder, SortTarget, Value};

use super::{pages::PAGE_BYTES, *};
use crate::{
    calls::{Clients, Connection, Ends, Isolation, Record},
    limits::Limits,
};

const THREADS: usize = 1;
const KEYS: usize = 12_000;
/// A budget in which a response keeps only its first pages.
const BUDGET: usize = 1 << 20;

fn key(number: usize) -> Bytes {
    format!("key-{number:06}").into()
}

/// Returns a store with `keys` keys, which are put in transactions of 100.
fn store(keys: usize) -> Arc<Store> {
    store_in(Arc::new(MemBackend::new()), keys)
}

fn store_in(backend: Arc<MemBackend>, keys: usize) -> Arc<Store> {
    let Opened { store, .. } = Store::open(backend.clone()).unwrap();
    let mut ops: Vec<Op> = Vec::new();
    for begin in (0..keys).step_by(100) {
        let mut txn = store.write(&mut ops);
        for number in begin..keys.min(begin + 100) {
            txn.put(key(number), vec![7; number % 50].into(), LeaseId(0));
        }
        txn.end();
    }
    backend.commit(&ops).unwrap();
    Arc::new(store)
}

fn all() -> RangeQuery {
    RangeQuery::new(KeyRange::From(Bytes::from_static(b"\0")))
}

fn put(store: &Store, key: impl Into<Bytes>, value: Vec<u8>) {
    let mut ops: Vec<Op> = Vec::new();
    let mut txn = store.write(&mut ops);
    txn.put(key.into(), value.into(), LeaseId(0));
    txn.end();
}

fn readers() -> Arc<RangeReaders> {
    Arc::new(RangeReaders::new(THREADS))
}

/// Connects to a member whose clients have `budget` bytes.
fn connect(budget: usize) -> Arc<Connection> {
    let config = config::Config::default();
    let limits = Limits { client_memory_ceiling: Some(budget), ..Limits::new(&config) };
    let clients = Arc::new(Clients::new(&config, &limits, 1, Isolation::new(&Default::default())));
    clients.connect(Ends::default(), None)
}

/// Runs the first pass of `queries` in a call of `connection`.
async fn begin(
    connection: &Arc<Connection>,
    store: &Arc<Store>,
    queries: &[RangeQuery],
) -> Result<Read<Vec<RangeResult>>, RpcError> {
    let record = Record::new(connection.clone(), crate::calls::CallKind::Unknown, false);
    calls::within(record, measure::read(&readers(), store, queries, None)).await.0
}

/// Puts the key-values of the lists into their results, and checks their measured sizes.
async fn complete(
    Read { result: mut results, lists }: Read<Vec<RangeResult>>,
) -> Result<Vec<RangeResult>, RpcError> {
    let Some(mut lists) = lists else { return Ok(results) };
    let mut sizes = lists.sizes.clone().into_iter();
    let mut page = Vec::new().into_iter();
    for result in &mut results {
        let measured = sizes.next().unwrap();
        let mut size = mvcc::ListSize::default();
        while size.keys < measured.keys {
            if page.len() == 0 {
                page = lists.next_page().await?.into_iter();
            }
            for value in page.by_ref().take(measured.keys - size.keys) {
                size.add(value.length());
                let Value::Plain(kv) = value else { panic!("this backend does not compress") };
                result.kvs.push(kv);
            }
        }
        assert_eq!(size, measured);
    }
    Ok(results)
}

#[tokio::test]
async fn two_passes_return_what_one_read_returns() {
    let connection = connect(BUDGET);
    let store = store(KEYS);
    let revision = store.revision();
    let mut second_passes = 0;
    let mut queries = Vec::new();
    for range in [all().range, KeyRange::Span(key(10), key(20)), KeyRange::Single(key(3))] {
        for limit in [0, 1, 250, 9000, KEYS as i64] {
            let query = RangeQuery { range: range.clone(), limit, ..all() };
            queries.push(vec![
                RangeQuery { order: SortOrder::Descend, keys_only: true, ..query.clone() },
                RangeQuery { min_mod_revision: 50, revision: revision - 3, ..query.clone() },
                RangeQuery { max_mod_revision: -1, ..query.clone() },
                RangeQuery { count_only: true, ..query.clone() },
                query,
            ]);
        }
    }
    for target in [SortTarget::Mod, SortTarget::Value] {
        for (order, keys_only) in [(SortOrder::None, true), (SortOrder::Descend, false)] {
            queries.push(vec![RangeQuery { target, order, keys_only, limit: 4000, ..all() }]);
        }
    }
    for queries in queries {
        let read = begin(&connection, &store, &queries).await.unwrap();
        second_passes += usize::from(!read.lists.as_ref().unwrap().is_in_memory());
        assert!(connection.held() < BUDGET);
        let expected: Vec<_> = queries.iter().map(|query| store.range(query).unwrap()).collect();
        assert!(complete(read).await.unwrap() == expected, "{queries:?}");
    }
    assert_eq!(second_passes, 7);
    let future = RangeQuery { revision: revision + 1, ..all() };
    assert!(begin(&connection, &store, &[future]).await.err().unwrap().is(Error::FutureRev));
}

#[tokio::test]
async fn the_gets_of_a_transaction_change_threads_in_batches() {
    let store = store(9000);
    let get = |number: usize| RangeQuery::new(KeyRange::Single(key(number * 7 % 10_000)));
    let gets: Vec<_> = (0..10_000).map(get).collect();
    let expected: Vec<_> = gets.iter().map(|query| store.range(query).unwrap()).collect();

    for (budget, is_in_memory) in [(64 * BUDGET, true), (2 * BUDGET, false)] {
        let readers = readers();
        let record = Record::new(connect(budget), crate::calls::CallKind::Unknown, false);
        let read = calls::within(record, readers.ranges(&store, &gets, None)).await.0.unwrap();
        assert_eq!(read.lists.as_ref().unwrap().is_in_memory(), is_in_memory);
        assert!(complete(read).await.unwrap() == expected);

        let jobs = readers.jobs.load(Ordering::Relaxed);
        assert!((50..=100).contains(&jobs), "{jobs} jobs");
    }
}

#[tokio::test]
async fn the_compared_ranges_of_a_transaction_change_threads_in_batches() {
    use api::etcdserverpb::{Compare, compare::TargetUnion};

    let store = store(999);
    let is_new = |number| Compare {
        key: key(number),
        range_end: key(number + 1),
        target_union: Some(TargetUnion::Version(1)),
        ..Compare::default()
    };
    for (ranges, holds) in [(999, true), (1000, false)] {
        let readers = readers();
        let txn = TxnRequest { compare: (0..ranges).map(is_new).collect(), ..Default::default() };
        assert_eq!(readers.all_hold(&store, store.revision(), &txn).await, Ok(holds));
        assert_eq!(readers.jobs.load(Ordering::Relaxed), 5);
    }
}

#[tokio::test]
async fn values_that_exceed_the_budget_are_sorted_by_value() {
    let connection = connect(4 * BUDGET);
    let store = store(0);
    for number in 0..45 {
        put(&store, key(number), [vec![7; 400_000], vec![(number * 7 % 15) as u8]].concat());
    }
    for (order, limit) in [(SortOrder::Ascend, 0), (SortOrder::Descend, 20)] {
        let mut expected = store.range(&all()).unwrap().kvs;
        expected.sort_by_key(|kv| match (order, i32::from(*kv.0.last().unwrap())) {
            (SortOrder::Descend, last) => -last,
            (_, last) => last,
        });
        expected.truncate(if limit > 0 { limit as usize } else { 45 });
        let query = RangeQuery { target: SortTarget::Value, order, limit, ..all() };
        let read = begin(&connection, &store, &[query]).await.unwrap();
        assert!(complete(read).await.unwrap()[0].kvs == expected, "{order:?}");
    }
}

#[tokio::test]
async fn only_a_sort_whose_keys_exceed_the_budget_is_refused() {
    let sorted = RangeQuery { target: SortTarget::Mod, order: SortOrder::Ascend, ..all() };
    let connection = connect(2 * BUDGET);
    let store = store(KEYS);
    assert!(begin(&connection, &store, &vec![sorted.clone(); 2]).await.is_ok());
    let refusal = begin(&connection, &store, &vec![sorted; 3]).await.err().unwrap();
    assert!(refusal.message().contains("--client-memory-bytes"), "{refusal:?}");
}

#[tokio::test]
async fn sorted_lists_whose_keys_together_exceed_the_budget_are_all_served() {
    let connection = connect(BUDGET);
    let store = store(3500);
    let sorted = [RangeQuery { target: SortTarget::Mod, order: SortOrder::Descend, ..all() }];
    let expected = [store.range(&sorted[0]).unwrap()];
    let list = async || {
        let read = begin(&connection, &store, &sorted).await.unwrap();
        assert!(connection.held() < 2 * BUDGET, "a sort has not asked the budget");
        assert!(complete(read).await.unwrap() == expected);
    };
    let lists = futures_util::future::join_all((0..16).map(|_| list()));
    tokio::time::timeout(std::time::Duration::from_secs(120), lists).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn while_memory_is_scarce_chunks_are_small_and_are_not_read_ahead() {
    let connection = connect(16 * BUDGET);
    let store = store(0);
    for number in 0..10 {
        put(&store, key(number), vec![7; PAGE_BYTES]);
    }
    let half = connection.hold(8 * BUDGET);
    let record = Record::new(connection.clone(), crate::calls::CallKind::Unknown, true);
    let open = async { readers().chunks(&store, all(), BUDGET).unwrap() };
    let mut chunks = calls::within(record, open).await.0;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(connection.held(), half.bytes());
    assert_eq!(chunks.next().await.unwrap().0.kvs.len(), 1);
}

#[tokio::test]
async fn a_chunk_of_large_values_ends_early_and_reports_that_there_are_more() {
    let store = store(0);
    for number in 0..8 {
        put(&store, key(number), vec![7; chunks::CHUNK_BYTES / 4]);
    }
    for (first, limit, expected) in
        [(0, 8, (4, false, false)), (0, 4, (4, true, true)), (4, 4, (4, false, true))]
    {
        let query = RangeQuery { range: KeyRange::From(key(first)), limit, ..all() };
        let (chunk, is_last) =
            readers().chunks(&store, query, 1 << 20).unwrap().next().await.unwrap();
        assert_eq!((chunk.kvs.len(), chunk.more, is_last), expected);
    }
}

/// Overwrites every key, and begins a compaction of everything before that.
fn compact(store: &Store, backend: &MemBackend) {
    let mut ops: Vec<Op> = Vec::new();
    let mut txn = store.write(&mut ops);
    for number in 0..KEYS {
        txn.put(key(number), "new".into(), LeaseId(0));
    }
    txn.end();
    store.compact(store.revision(), &mut ops).unwrap();
    backend.commit(&ops).unwrap();
}

/// Runs the compaction as far as it can.
fn steps(store: &Store, backend: &MemBackend) -> Compaction {
    let step = |_, _| {
        let mut ops = Vec::new();
        let state = store.compaction_step(2 * KEYS, &mut ops).unwrap();
        backend.commit(&ops).unwrap();
        state
    };
    (0..20).fold(Compaction::More, step)
}

#[tokio::test]
async fn a_compaction_waits_for_a_response_that_is_being_read() {
    let backend = Arc::new(MemBackend::new());
    let store = store_in(backend.clone(), KEYS);
    let expected = store.range(&all()).unwrap();
    let read = begin(&connect(BUDGET), &store, &[all()]).await.unwrap();
    compact(&store, &backend);
    assert_eq!(steps(&store, &backend), Compaction::More);
    assert!(complete(read).await.unwrap() == [expected]);
    while steps(&store, &backend) == Compaction::More {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_response_fails_only_if_the_member_needs_the_space() {
    let backend = Arc::new(MemBackend::new());
    let store = store_in(backend.clone(), KEYS);
    let connection = connect(BUDGET);
    let stall = || tokio::time::sleep(std::time::Duration::from_secs(3600));
    let read = begin(&connection, &store, &[all()]).await.unwrap();
    compact(&store, &backend);
    stall().await;
    assert_eq!(steps(&store, &backend), Compaction::More);
    assert!(complete(read).await.is_ok());
    let read = begin(&connection, &store, &[all()]).await.unwrap();
    compact(&store, &backend);
    store.override_pins(store.revision());
    assert_eq!(steps(&store, &backend), Compaction::Done);
    assert!(complete(read).await.err().unwrap().is(Error::Compacted));
}

fn poll<F: Future>(future: std::pin::Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Keeps all reader threads busy until the senders are dropped.
async fn occupied(lists: &RangeReaders) -> Vec<mpsc::Sender<()>> {
    let (started, began) = mpsc::channel();
    let mut held = Vec::new();
    for _ in 0..THREADS {
        let (sender, receiver) = mpsc::channel::<()>();
        let started = started.clone();
        let mut run = Box::pin(lists.run(move || {
            started.send(()).unwrap();
            let _released = receiver.recv();
        }));
        assert!(poll(run.as_mut()).is_pending());
        began.recv().unwrap();
        held.push(sender);
    }
    held
}

#[tokio::test]
async fn the_calling_thread_serves_only_short_reads() {
    let lists = readers();
    let store = store(3000);
    let held = occupied(&lists).await;
    let short = RangeQuery { range: KeyRange::Span(key(0), key(200)), ..all() };
    let mut short = pin!(lists.range(&store, short));
    let Poll::Ready(Ok(Read { result, lists: None })) = poll(short.as_mut()) else {
        panic!("it waits")
    };
    assert_eq!(result.kvs.len(), 200);
    let newest =
        RangeQuery { order: SortOrder::Descend, target: SortTarget::Mod, limit: 1, ..all() };
    assert!(poll(pin!(lists.range(&store, newest))).is_pending());
    let filtered = RangeQuery { min_mod_revision: 1000, limit: 1, ..all() };
    let large = self::store(KEYS);
    assert!(poll(pin!(lists.range(&large, filtered))).is_pending());
    let mut long = pin!(lists.range(&store, all()));
    assert!(poll(long.as_mut()).is_pending());
    drop(held);
    assert_eq!(long.await.unwrap().lists.unwrap().sizes[0].keys, 3000);
    let name = lists.run(|| std::thread::current().name().map(str::to_owned)).await.unwrap();
    assert!(name.unwrap().starts_with("range-"));
}

#[test]
fn a_sorted_read_with_a_limit_holds_few_keys_and_returns_the_first_of_the_whole_order() {
    let store = store(KEYS);
    for target in [SortTarget::Mod, SortTarget::Version, SortTarget::Value] {
        for order in [SortOrder::Ascend, SortOrder::Descend] {
            let whole = store.range(&RangeQuery { order, target, ..all() }).unwrap();
            let mut meter = Meter::up_to(300_000);
            let first =
                store.range_within(&RangeQuery { order, target, limit: 150, ..all() }, &mut meter);
            let first = first.unwrap().expect("it holds too much");
            assert!(first.kvs == whole.kvs[..150] && first.more && first.count == whole.count);
        }
    }
}

/// A backend that never has every 97th value in memory, not even after a load.
struct Cold(Arc<MemBackend>, AtomicUsize);

impl backend::Backend for Cold {
    fn read(&self) -> Result<Box<dyn backend::ReadTx + '_>, backend::Error> {
        self.0.read()
    }

    fn first_uncached(
        &self,
        mut revisions: &mut dyn Iterator<Item = Revision>,
    ) -> Option<Revision> {
        Iterator::find(&mut revisions, |revision| revision.sub % 97 == 3)
    }

    fn load(&self, _: &[Revision], _: backend::Access) -> usize {
        let is_loader = std::thread::current().name().is_some_and(|name| name.starts_with("load-"));
        self.1.fetch_add(usize::from(!is_loader), Ordering::Relaxed);
        1
    }

    fn commit(&self, ops: &[Op]) -> Result<(), backend::Error> {
        self.0.commit(ops)
    }

    fn replace(
        &self,
        ops: &mut dyn Iterator<Item = Result<Op, backend::Error>>,
    ) -> Result<(), backend::Error> {
        self.0.replace(ops)
    }

    fn size(&self) -> Result<backend::Size, backend::Error> {
        self.0.size()
    }
}

#[tokio::test]
async fn only_loaders_wait_for_the_disk_and_reads_end_although_nothing_stays_in_memory() {
    let backend = Arc::new(Cold(Arc::new(MemBackend::new()), AtomicUsize::new(0)));
    let warm = store_in(backend.0.clone(), KEYS);
    let readers = readers();
    let cold = Arc::new(Store::open(backend.clone()).unwrap().store);
    for range in [KeyRange::Single(key(3)), KeyRange::Span(key(0), key(20)), all().range] {
        let queries = [RangeQuery::new(range.clone()), RangeQuery::new(range)];
        let expected = warm.range(&queries[0]).unwrap();
        let record = Record::new(connect(BUDGET), crate::calls::CallKind::Unknown, false);
        let read = calls::within(record, readers.ranges(&cold, &queries, None)).await.0;
        assert!(complete(read.unwrap()).await.unwrap() == [expected.clone(), expected]);
        let [mut ours, mut theirs] =
            [&cold, &warm].map(|store| readers.chunks(store, queries[0].clone(), 50_000).unwrap());
        while let Ok(chunk) = theirs.next().await {
            assert!(ours.next().await.unwrap() == chunk);
        }
    }
    assert_eq!(backend.1.load(Ordering::Relaxed), 0, "another thread has waited");
    let sorted = RangeQuery { target: SortTarget::Value, order: SortOrder::Descend, ..all() };
    assert!(cold.range(&sorted).unwrap() == warm.range(&sorted).unwrap());
}
