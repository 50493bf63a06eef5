//! Ranges in steps against ranges read as one, and who reads them.

use std::{future::Future, pin::pin, sync::mpsc, task::Context, task::Poll, task::Waker};

use api::ids::LeaseId;
use backend::{Op, mem::MemBackend};
use bytes::Bytes;
use mvcc::{Opened, SortOrder, SortTarget};

use super::{
    steps::{PAGE_KEYS, STEP_PAGES},
    *,
};
use crate::{
    calls::{Clients, Ends, Record},
    limits::Limits,
    metrics::series::Isolation,
};

const THREADS: usize = 1;
const STEP: i64 = STEP_PAGES * PAGE_KEYS;
const KEYS: usize = 2 * STEP as usize + 500;

fn key(number: usize) -> Bytes {
    format!("key-{number:06}").into()
}

/// A store with so many keys, each put in a transaction with 99 others.
fn store(keys: usize) -> Arc<Store> {
    let Opened { store, .. } = Store::open(Arc::new(MemBackend::new())).unwrap();
    let mut ops: Vec<Op> = Vec::new();
    for begin in (0..keys).step_by(100) {
        let mut txn = store.write(&mut ops);
        for number in begin..keys.min(begin + 100) {
            txn.put(key(number), vec![7; number % 50].into(), LeaseId(0));
        }
        txn.end();
    }
    Arc::new(store)
}

fn all() -> RangeQuery {
    RangeQuery::new(KeyRange::From(Bytes::from_static(b"\0")))
}

#[tokio::test]
async fn the_steps_are_what_one_read_answers() {
    let (lists, store) = (RangeReaders::new(THREADS, Duration::from_secs(60)), store(KEYS));
    let revision = store.revision();
    let some = KeyRange::Span(key(10), key(KEYS - 10));
    let few = KeyRange::Span(key(10), key(20));
    let step = STEP;
    for range in [all().range, some, few] {
        for limit in [0, 1, PAGE_KEYS, PAGE_KEYS + 1, step, step + 1, 3 * step] {
            for (revision, keys_only) in [(0, false), (revision - 3, false), (0, true)] {
                let range = range.clone();
                let query = RangeQuery { limit, revision, keys_only, range, ..all() };
                let answer = lists.chunk(None, &store, &query).await.unwrap();
                assert!(answer == store.range(&query).unwrap(), "{query:?}");
            }
        }
    }
    let future = RangeQuery { revision: revision + 1, ..all() };
    let failure = lists.range(&store, future).await.err().unwrap();
    assert_eq!(failure.message(), Error::FutureRev.message());
}

#[tokio::test]
async fn ranges_not_sorted_by_key_are_read_in_one_step() {
    let (lists, store) = (RangeReaders::new(THREADS, Duration::from_secs(60)), store(3000));
    let reads = [
        RangeQuery { order: SortOrder::Descend, ..all() },
        RangeQuery { order: SortOrder::Ascend, target: SortTarget::Value, ..all() },
        RangeQuery { order: SortOrder::Descend, target: SortTarget::Mod, limit: 1500, ..all() },
        RangeQuery { min_mod_revision: 10, limit: 700, ..all() },
    ];
    for query in reads {
        let answer = lists.chunk(None, &store, &query).await.unwrap();
        assert!(answer == store.range(&query).unwrap(), "{query:?}");
    }
}

fn poll<F: Future>(future: std::pin::Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Keeps all threads that read busy until the senders are dropped.
async fn occupied(lists: &RangeReaders) -> Vec<mpsc::Sender<()>> {
    let (told, began) = mpsc::channel();
    let mut held = Vec::new();
    for _ in 0..THREADS {
        let (sender, receiver) = mpsc::channel::<()>();
        let told = told.clone();
        let mut run = Box::pin(lists.run(move || {
            told.send(()).unwrap();
            let _released = receiver.recv();
        }));
        assert!(poll(run.as_mut()).is_pending());
        began.recv().unwrap();
        held.push(sender);
    }
    held
}

#[tokio::test]
async fn the_thread_that_asks_reads_what_is_short_and_no_more() {
    let (lists, store) = (RangeReaders::new(THREADS, Duration::from_secs(60)), store(3000));
    let held = occupied(&lists).await;
    let short = RangeQuery { range: KeyRange::Span(key(0), key(200)), ..all() };
    let mut short = pin!(lists.range(&store, short));
    let Poll::Ready(Ok(answer)) = poll(short.as_mut()) else { panic!("it waits") };
    assert_eq!(answer.kvs.len(), 200);
    let newest =
        RangeQuery { order: SortOrder::Descend, target: SortTarget::Mod, limit: 1, ..all() };
    assert!(poll(pin!(lists.range(&store, newest))).is_pending());
    let filtered = RangeQuery { min_mod_revision: 1000, limit: 1, ..all() };
    let large = self::store(KEYS);
    assert!(poll(pin!(lists.range(&large, filtered))).is_pending());
    let mut long = pin!(lists.range(&store, all()));
    assert!(poll(long.as_mut()).is_pending());
    drop(held);
    let answer = long.await.unwrap();
    assert_eq!(answer.kvs.len(), 3000);
    let name = lists.run(|| std::thread::current().name().map(str::to_owned)).await.unwrap();
    assert!(name.unwrap().starts_with("range-"));
}

#[tokio::test]
async fn a_read_that_a_compaction_overtakes_is_taken_again() {
    let (lists, store) = (RangeReaders::new(THREADS, Duration::from_secs(60)), store(3000));
    let held = occupied(&lists).await;
    let began = store.revision();
    let mut now = pin!(lists.range(&store, all()));
    let mut then = pin!(lists.range(&store, RangeQuery { revision: began, ..all() }));
    assert!(poll(now.as_mut()).is_pending());
    assert!(poll(then.as_mut()).is_pending());
    let mut ops: Vec<Op> = Vec::new();
    let mut txn = store.write(&mut ops);
    txn.put(key(0), "new".into(), LeaseId(0));
    txn.end();
    store.compact(began + 1, &mut ops).unwrap();
    drop(held);
    let answer = now.await.unwrap();
    assert_eq!((answer.revision, answer.kvs.len()), (began + 1, 3000));
    assert!(answer == store.range(&all()).unwrap());
    assert_eq!(then.await.err().unwrap().message(), Error::Compacted.message());
}

/// Reads `queries` in a call of a member whose clients have `budget` bytes.
async fn read_within(
    budget: usize,
    store: &Arc<Store>,
    queries: &[RangeQuery],
) -> Result<Vec<RangeAnswer>, Failure> {
    let config = config::Config::default();
    let limits = Limits { client_memory_bytes: budget, ..Limits::new(&config) };
    let clients = Arc::new(Clients::new(&config, &limits, 1, Isolation::new(&Default::default())));
    let connection = clients.connect(Ends::default(), None);
    let record = Record::new(connection.clone(), "test".into(), false);
    let lists = RangeReaders::new(THREADS, Duration::from_secs(60));
    let (read, record) = calls::within(record, lists.ranges(store, queries)).await;
    assert_eq!(connection.held() > 0, read.is_ok());
    drop(record);
    assert_eq!(connection.held(), 0);
    read
}

#[tokio::test]
async fn a_response_is_refused_by_its_real_size_and_not_by_its_estimate() {
    let store = store(3000);
    let put = |key: &'static str, bytes| {
        let mut ops: Vec<Op> = Vec::new();
        let mut txn = store.write(&mut ops);
        txn.put(key.into(), vec![1; bytes].into(), LeaseId(0));
        txn.end();
    };
    let too_large = |read: Result<_, Failure>| {
        assert!(read.err().unwrap().message().contains("--client-memory-bytes=4000000"));
    };
    // The first keys suggest too little, and then far too much.
    for key in ["z", "a"] {
        put(key, 200_000);
        let answers = read_within(4_000_000, &store, &[all()]).await.unwrap();
        assert!(answers == [store.range(&all()).unwrap()]);
    }
    too_large(read_within(4_000_000, &store, &vec![all(); 3]).await);
    put("y", 1_500_000);
    too_large(read_within(4_000_000, &store, &[all()]).await);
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
