//! The threads that wait for the disk on behalf of reads.
//!
//! A read that needs values which are not in memory gives up its thread and its turn, has them
//! loaded here, and tries again. Reads from memory therefore do not queue behind it.

use std::sync::Arc;

use api::ids::Revision;
use executor::Workers;
use mvcc::Store;
use tokio::sync::Semaphore;
use watch::hub::{Budget, Load};

/// The most values in a short load.
const SHORT_VALUES: usize = 8;
/// The loads that run at a time in each queue of the [`Loader`]. A sync of the WAL waits behind
/// them.
const LOADS: [usize; 3] = [16, 4, 4];

pub(crate) struct Loader {
    threads: Workers,
    short: Arc<Semaphore>,
    long: Arc<Semaphore>,
    /// The previous values of events, which must not wait behind lists.
    previous: Arc<Semaphore>,
}

impl Loader {
    pub(super) fn new() -> Loader {
        let [short, long, previous] = LOADS.map(|loads| Arc::new(Semaphore::new(loads)));
        Loader { threads: Workers::new("load", LOADS.iter().sum(), || ()), short, long, previous }
    }

    pub(crate) async fn values(&self, store: &Arc<Store>, revisions: Vec<Revision>) {
        let queue = if revisions.len() <= SHORT_VALUES { &self.short } else { &self.long };
        // Boxing keeps the futures of reads from memory small.
        Box::pin(self.run(queue, store, Load::Values(revisions))).await;
    }

    pub(crate) async fn for_watchers(&self, store: &Arc<Store>, load: Load) {
        let queue = if matches!(load, Load::Values(_)) { &self.previous } else { &self.long };
        self.run(queue, store, load).await;
    }

    /// Reads something into the page cache. The read that follows reports any error.
    async fn run(&self, queue: &Arc<Semaphore>, store: &Arc<Store>, load: Load) {
        let permit = queue.clone().acquire_owned().await;
        let store = store.clone();
        let work = move || {
            let _permit = permit;
            let Budget { max_revisions, max_bytes, .. } = Budget::ETCD;
            match load {
                Load::Values(revisions) => store.load(&revisions),
                Load::Events(from) => {
                    drop(store.watched_events(from, max_revisions, max_bytes, &|_| false, false));
                }
            }
        };
        self.threads.run(work).await;
    }
}
