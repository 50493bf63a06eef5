//! Benchmarks the store on LMDB: filling, opening, reading, counting and compacting.
//!
//! `cargo run --release -p mvcc --example restore -- [keys] [value bytes] [directory]`
//!
//! Keys have 32 bytes and are written in random order, or in sorted order if `IN_ORDER` is set.
//! `STARTS_ONLY` skips the long measurements that do not concern opening.

#![allow(clippy::disallowed_methods, reason = "a benchmark uses the clock, threads and files")]

use std::{
    error::Error,
    path::PathBuf,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use api::{
    ids::{LeaseId, RaftIndex, Term},
    range::{KeyRange, prefix_end},
};
use backend::{
    Backend, Window,
    engine::{LmdbBackend, LmdbOptions},
    mem::MemBackend,
};
use bytes::Bytes;
use mvcc::{
    CheckpointDir, CheckpointRules, CheckpointStep, Checkpointer, Compaction, Opened, RangeQuery,
    RecentLimits, Store,
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const FLUSH_OPS: usize = 20_000;

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let keys: u64 = args.next().map_or(Ok(1_000_000), |text| text.parse())?;
    let value_bytes: usize = args.next().map_or(Ok(1024), |text| text.parse())?;
    let dir =
        args.next().map_or_else(|| std::env::temp_dir().join("oxetcd-restore"), PathBuf::from);
    if dir.exists() {
        std::fs::remove_dir_all(&dir)?;
    }
    println!("{keys} keys of {value_bytes} bytes in {}", dir.display());

    let starts_only = std::env::var_os("STARTS_ONLY").is_some();
    if !starts_only {
        index_alone(keys)?;
    }

    fill(&dir, keys, value_bytes)?;
    let backend = report("open the engine", || LmdbBackend::open(&dir, LmdbOptions::default()))?;
    let backend: Arc<dyn Backend> = Arc::new(backend);
    let Opened { store, .. } = report("open the store", || Store::open(backend.clone()))?;
    println!("  resident: {} MiB", resident_mib());

    reads(&store, keys)?;
    checkpoint(&store, &backend, &dir, keys)?;
    if starts_only {
        return Ok(());
    }

    compaction(&store, &*backend, keys, value_bytes)?;
    println!("  size: {:?}", backend.size()?);
    Ok(())
}

/// Returns a key that resembles those of Kubernetes.
fn key(number: u64) -> Bytes {
    static IN_ORDER: LazyLock<bool> = LazyLock::new(|| std::env::var_os("IN_ORDER").is_some());
    let mixed = if *IN_ORDER { number } else { number.wrapping_mul(0x9e37_79b9_7f4a_7c15) };
    format!("/registry/pods/{:02x}/{:014x}", mixed >> 56, mixed << 8 >> 8).into()
}

/// Measures only the index, by discarding the backend operations.
fn index_alone(keys: u64) -> Result<(), Box<dyn Error>> {
    let backend = Arc::new(MemBackend::new());
    let store = Store::open_with(backend.clone(), RecentLimits { bytes: 0, revisions: 0 })?.store;
    let put = |number| {
        let mut ops = Vec::with_capacity(2);
        let mut txn = store.write(&mut ops);
        txn.put(key(number), Bytes::new(), LeaseId(0));
        txn.end();
        store.committed(store.revision());
        Ok::<(), Box<dyn Error>>(())
    };
    let keys_of = |range| RangeQuery { keys_only: true, ..RangeQuery::new(range) };
    let get = |query: RangeQuery| store.range(&query).map(drop);

    report("index: create every key", || (0..keys).try_for_each(put))?;
    println!("  bytes a key: {}", (resident_mib() << 20) / keys);

    report("index: get every key", || {
        (0..keys).try_for_each(|n| get(keys_of(KeyRange::Single(key(n * 7919 % keys)))))
    })?;
    let page = |n: u64| RangeQuery { limit: 500, ..keys_of(KeyRange::From(key(n * 7919 % keys))) };
    report("index: 4,000 pages of 500", || (0..4000).try_for_each(|n| get(page(n))))?;
    let past = RangeQuery { count_only: true, revision: store.revision() / 2, ..page(0) };
    report("index: 10 counts in the past", || (0..10).try_for_each(|_| get(past.clone())))?;

    report("index: overwrite every key", || (0..keys).try_for_each(put))?;
    println!("  bytes a key: {}", (resident_mib() << 20) / keys);
    report("index: 100,000 puts of one key", || (0..100_000).try_for_each(|_| put(7)))?;

    let mut ops = Vec::new();
    store.compact(store.revision(), &mut ops)?;
    backend.commit(&ops)?;
    report("index: compact", || {
        while store.compaction_step(10_000, &mut Vec::new())? == Compaction::More {}
        Ok(())
    })
}

fn fill(dir: &std::path::Path, keys: u64, value_bytes: usize) -> Result<(), Box<dyn Error>> {
    let backend: Arc<dyn Backend> = Arc::new(LmdbBackend::open(dir, LmdbOptions::default())?);
    let Opened { store, .. } = Store::open(backend.clone())?;
    let window = Window::new();
    let value = Bytes::from(vec![b'v'; value_bytes]);
    let begun = Instant::now();
    let mut applying = Duration::ZERO;
    for number in 0..keys {
        let applied = Instant::now();
        put(&store, &window, number + 1, key(number), value.clone());
        applying += applied.elapsed();
        if window.pending_ops() >= FLUSH_OPS {
            flush(&store, &window, &*backend)?;
        }
    }
    flush(&store, &window, &*backend)?;
    let all = begun.elapsed();
    println!("fill: {all:?}, of that {applying:?} on the apply thread");
    println!("  size: {:?}, resident: {} MiB", backend.size()?, resident_mib());
    Ok(())
}

fn put(store: &Store, window: &Window, index: u64, key: Bytes, value: Bytes) {
    let mut ops = Vec::with_capacity(2);
    let mut txn = store.write(&mut ops);
    txn.put(key, value, LeaseId(0));
    txn.end();
    window.append(ops, (RaftIndex(index), Term(1)), store.revision());
}

fn flush(store: &Store, window: &Window, backend: &dyn Backend) -> Result<(), Box<dyn Error>> {
    if let Some(flushed) = window.flush(backend)? {
        store.committed(flushed.revision);
    }
    Ok(())
}

fn reads(store: &Store, keys: u64) -> Result<(), Box<dyn Error>> {
    let prefix = Bytes::from_static(b"/registry/pods/");
    let pods = RangeQuery::new(KeyRange::Span(prefix.clone(), prefix_end(&prefix)));
    report("100,000 single keys", || {
        (0..100_000).try_for_each(|number| {
            let one = RangeQuery::new(KeyRange::Single(key(number * 7 % keys)));
            store.range(&one).map(|result| assert_eq!(result.count, 1))
        })
    })?;
    report("range of 10,000", || store.range(&RangeQuery { limit: 10_000, ..pods.clone() }))?;
    report("keys of 10,000", || {
        store.range(&RangeQuery { limit: 10_000, keys_only: true, ..pods.clone() })
    })?;
    let counting = RangeQuery { count_only: true, ..pods.clone() };
    report("1,000 counts of all", || {
        (0..1000).try_for_each(|_| store.range(&counting).map(|_| ()))
    })?;
    let past = RangeQuery { revision: store.revision() / 2, ..counting };
    report("one count of all, half of the revisions ago", || store.range(&past))?;
    report("replay of 10,000 revisions", || store.events(2, 10_000, usize::MAX))?;
    Ok(())
}

/// Writes a checkpoint and opens the store from it, both at once and when the next one is almost
/// due.
fn checkpoint(
    store: &Store,
    backend: &Arc<dyn Backend>,
    dir: &std::path::Path,
    keys: u64,
) -> Result<(), Box<dyn Error>> {
    let two_threads = mvcc::Threads::new(|work| {
        std::thread::scope(|scope| {
            scope.spawn(work);
            work();
        });
    });
    let dir = CheckpointDir::new(Arc::new(vfs::os::OsFs), dir.to_owned()).opened_on(two_threads);

    let mut checkpointer = Checkpointer::new(store, dir.clone(), CheckpointRules::default());
    let last = report("write a checkpoint", || {
        loop {
            match checkpointer.step(store, u64::MAX) {
                Ok(CheckpointStep::Wrote { .. }) => {}
                last => return last,
            }
        }
    })?;
    println!("  {last:?}");

    // Every store stays open, so that no start reuses freed memory.
    let mut all = Vec::new();
    let mut open = |what| {
        let open = || Store::open_from(backend.clone(), RecentLimits::default(), Some(&dir));
        let opened = report(what, open)?.store;
        println!("  {:?}, resident: {} MiB", opened.origin, resident_mib());
        assert!(opened.has_index_of(store));
        all.push(opened);
        Ok::<(), Box<dyn Error>>(())
    };
    open("open from the checkpoint")?;

    let window = Window::new();
    for number in 0..keys / 12 {
        // Every fourth put overwrites a key.
        let key = key(if number % 4 == 0 { number } else { keys + number });
        put(store, &window, keys, key, Bytes::new());
        if window.pending_ops() >= FLUSH_OPS {
            flush(store, &window, &**backend)?;
        }
    }
    flush(store, &window, &**backend)?;
    open("open with a twelfth more")?;

    compact(store, &window, &**backend, keys)?;
    open("open after that compaction")
}

/// Overwrites every key once and compacts.
fn compaction(
    store: &Store,
    backend: &dyn Backend,
    keys: u64,
    value_bytes: usize,
) -> Result<(), Box<dyn Error>> {
    let window = Window::new();
    let value = Bytes::from(vec![b'w'; value_bytes]);
    report("overwrite every key", || {
        (0..keys).try_for_each(|number| {
            put(store, &window, keys + number + 1, key(number), value.clone());
            if window.pending_ops() >= FLUSH_OPS { flush(store, &window, backend) } else { Ok(()) }
        })
    })?;
    compact(store, &window, backend, 2 * keys + 1)?;
    report("hash", || store.hash_kv(0))?;
    Ok(())
}

fn compact(
    store: &Store,
    window: &Window,
    backend: &dyn Backend,
    index: u64,
) -> Result<(), Box<dyn Error>> {
    let mut ops = Vec::new();
    store.compact(store.revision(), &mut ops)?;
    window.append(ops, (RaftIndex(index), Term(1)), store.revision());

    let mut longest = Duration::ZERO;
    report("compact", || -> Result<(), Box<dyn Error>> {
        loop {
            flush(store, window, backend)?;
            let mut ops = Vec::new();
            let begun = Instant::now();
            let state = store.compaction_step(10_000, &mut ops)?;
            longest = longest.max(begun.elapsed());
            window.append_background(ops);
            if state == Compaction::Done {
                return flush(store, window, backend);
            }
        }
    })?;

    println!("  longest step: {longest:?}");
    Ok(())
}

fn report<T, E>(what: &str, run: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    let begun = Instant::now();
    let used = cpu_time();
    let result = run();
    println!("{what}: {:.1?}, processor of this thread {:.1?}", begun.elapsed(), cpu_time() - used);
    result
}

fn cpu_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(stat.split(' ').next().and_then(|ns| ns.parse().ok()).unwrap_or(0))
}

/// Returns the anonymous resident memory of the process.
fn resident_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("RssAnon:")).unwrap_or_default();
    line.split_whitespace().nth(1).and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0) / 1024
}
