//! Time limits that apply to progress, and not to whole operations.
//!
//! An operation runs under [`unless_stalled`], and the code that moves its data calls
//! [`Progress::report`]. The library lies between the two, so they find each other through the
//! task.

use std::{pin::pin, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

tokio::task_local! {
    static CURRENT: Progress;
}

/// The time at which an operation last made progress.
#[derive(Clone)]
pub(crate) struct Progress(Arc<Mutex<Instant>>);

impl Progress {
    fn new() -> Progress {
        Progress(Arc::new(Mutex::new(Instant::now())))
    }

    /// Returns the progress of the calling operation, which other tasks and threads can then
    /// report.
    pub(crate) fn current() -> Progress {
        CURRENT.try_with(Progress::clone).unwrap_or_else(|_| Progress::new())
    }

    /// Restarts the operation's time limit.
    pub(crate) fn report(&self) {
        *self.0.lock() = Instant::now();
    }
}

/// Runs an operation, and returns `None` if it makes no progress for `limit`.
pub(crate) async fn unless_stalled<T>(
    limit: Duration,
    operation: impl Future<Output = T>,
) -> Option<T> {
    let progress = Progress::new();
    let mut operation = pin!(CURRENT.scope(progress.clone(), operation));
    let deadline = || *progress.0.lock() + limit;
    while Instant::now() < deadline() {
        if let Ok(result) = timeout_at(deadline(), &mut operation).await {
            return Some(result);
        }
    }
    None
}
