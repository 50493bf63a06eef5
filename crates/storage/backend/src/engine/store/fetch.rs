//! Prefetches a bucket of revisions when the page cache is cold.
//!
//! The bucket's pages are interleaved with those of other buckets. With large values, the kernel's
//! readahead would load nearly the whole file for the 1% that is needed. So readahead is turned
//! off, and threads look up keys ahead of the scan. This keeps many reads in flight, which suits
//! SSDs and cloud disks.

use std::{
    sync::atomic::{AtomicI64, Ordering},
    thread,
};

use api::ids::Revision;
use heed::{Database, Env, WithoutTls, types::Bytes};

use super::LmdbRead;
use crate::{
    Bucket,
    schema::key::{self, RevisionKey},
};

/// Fewer revisions than this are read without prefetching.
const REVISIONS_MIN: i64 = 20_000;
const THREADS: usize = 16;
/// The distance between the revisions that are looked up. A page holds a few dozen.
const STRIDE: i64 = 16;

impl LmdbRead {
    /// Runs `work`, which scans a bucket from main revision `from`, while threads prefetch its
    /// pages.
    pub(super) fn with_pages_fetched<T>(
        &self,
        bucket: Bucket,
        from: i64,
        work: impl FnOnce() -> T,
    ) -> T {
        let database = self.bucket(bucket);
        // Errors are ignored here, because the scan will report them.
        let ends = [database.first(&self.txn), database.last(&self.txn)];
        let [first, last] = ends.map(|row| {
            let (revision, _) = key::decode(row.ok().flatten()?.0)?;
            Some(revision.main.max(from))
        });
        let (Some(first), Some(last)) = (first, last) else { return work() };
        if last - first < REVISIONS_MIN {
            return work();
        }
        self.file.set_readahead(false);
        let (env, next) = (&self.file.env, AtomicI64::new(first));
        let done = thread::scope(|scope| {
            for _ in 0..THREADS {
                let work = || {
                    let _best_effort = fetch(env, database, &next, last);
                };
                // If the thread cannot start, the scan is only slower.
                let _started =
                    thread::Builder::new().name("fetch".to_owned()).spawn_scoped(scope, work);
            }
            let done = work();
            // Stops the prefetching threads.
            next.store(i64::MAX, Ordering::Relaxed);
            done
        });
        self.file.set_readahead(true);
        done
    }
}

/// Looks up revisions up to `last`. The threads share the position `next`.
fn fetch(
    env: &Env<WithoutTls>,
    database: Database<Bytes, Bytes>,
    next: &AtomicI64,
    last: i64,
) -> Result<(), heed::Error> {
    let txn = env.read_txn()?;
    loop {
        let advance = |main: i64| (main < last).then(|| main.saturating_add(STRIDE));
        let Ok(main) = next.fetch_update(Ordering::Relaxed, Ordering::Relaxed, advance) else {
            return Ok(());
        };
        let key = RevisionKey::new(Revision { main, sub: 0 }, false);
        database.get_greater_than_or_equal_to(&txn, &key)?;
    }
}
