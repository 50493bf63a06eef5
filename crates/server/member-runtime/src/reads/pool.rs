//! The background threads on which long reads run.

use api::error::Error;
use executor::{Workers, priority};

use super::loader::Loader;
use crate::common::RpcError;

/// The threads for long reads. They stop when this is dropped.
pub struct RangeReaders {
    readers: Workers,
    /// The number of jobs that `readers` were given.
    #[cfg(test)]
    pub(super) jobs: std::sync::atomic::AtomicUsize,
    pub(crate) loader: Loader,
}

impl RangeReaders {
    /// Creates a pool of at most `threads` threads.
    pub(crate) fn new(threads: usize) -> RangeReaders {
        RangeReaders {
            readers: Workers::new("range", threads, priority::set_background),
            #[cfg(test)]
            jobs: 0.into(),
            loader: Loader::new(),
        }
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RpcError> {
        #[cfg(test)]
        self.jobs.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        self.readers.run(work).await.ok_or_else(|| Error::Stopped.into())
    }
}
