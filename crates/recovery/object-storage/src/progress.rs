//! Time limits that apply to progress, and not to whole operations.
//!
//! An operation runs under [`unless_stalled`], and the code that moves its data calls
//! [`Progress::report`]. The library lies between the two, so they find each other through the
//! task.

use std::{pin::pin, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::place::TIMEOUT;

tokio::task_local! {
    static CURRENT: Progress;
}

/// The time limit of an operation, and when it last made progress.
#[derive(Clone)]
pub(crate) struct Progress {
    pub(crate) limit: Duration,
    /// There is none during [`Progress::suspended`].
    last: Arc<Mutex<Option<Instant>>>,
}

impl Progress {
    fn new(limit: Duration) -> Progress {
        Progress { limit, last: Arc::new(Mutex::new(Some(Instant::now()))) }
    }

    /// Returns the progress of the calling operation, which other tasks and threads can then
    /// report.
    pub(crate) fn current() -> Progress {
        CURRENT.try_with(Progress::clone).unwrap_or_else(|_| Progress::new(TIMEOUT))
    }

    /// Restarts the operation's time limit.
    pub(crate) fn report(&self) {
        *self.last.lock() = Some(Instant::now());
    }

    /// Runs a step of the operation that enforces the time limit itself.
    pub(crate) async fn suspended<T>(&self, step: impl Future<Output = T>) -> T {
        *self.last.lock() = None;
        let result = step.await;
        self.report();
        result
    }
}

/// Runs an operation, and returns `None` if it makes no progress for `limit`.
pub(crate) async fn unless_stalled<T>(
    limit: Duration,
    operation: impl Future<Output = T>,
) -> Option<T> {
    let progress = Progress::new(limit);
    let mut operation = pin!(CURRENT.scope(progress.clone(), operation));
    let deadline = || progress.last.lock().unwrap_or_else(Instant::now) + limit;
    while Instant::now() < deadline() {
        if let Ok(result) = timeout_at(deadline(), &mut operation).await {
            return Some(result);
        }
    }
    None
}
