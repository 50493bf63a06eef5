//! Moves a connection to a background thread while it sends a large response.
//!
//! A thread that sends large responses uses up its share of the CPU, and delays the short requests
//! of its other connections. So a connection leaves its *home* thread when a large response begins,
//! and returns once it is sent. The same future is polled throughout, on one runtime or the other.
//!
//! Invariant: the future is polled once after each move, so no wake-up is lost.

use std::{
    cell::RefCell,
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
};

use tokio::runtime::Handle;

use crate::{
    fault_domain, priority,
    shortcuts::Shortcut,
    threads::{Away, Task},
};

thread_local! {
    /// The number of large responses of the connection that this thread is polling.
    static POLLED: RefCell<Option<Arc<AtomicUsize>>> = const { RefCell::new(None) };
}

/// A guard that keeps a connection on its background thread while a large response is sent.
#[derive(Debug)]
pub struct LargeResponse(Arc<AtomicUsize>);

impl LargeResponse {
    /// Marks the start of a large response on the current connection. Returns `None` outside of a
    /// connection's task.
    pub fn begin() -> Option<LargeResponse> {
        let large_responses = POLLED.with_borrow(Clone::clone)?;
        large_responses.fetch_add(1, Ordering::Relaxed);
        Some(LargeResponse(large_responses))
    }
}

impl Drop for LargeResponse {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Wraps a connection's future, and respawns it on the other runtime when it has to move.
pub(crate) struct MigratingConnection {
    work: Task,
    /// The number of large responses in progress.
    large_responses: Arc<AtomicUsize>,
    home: Handle,
    away: Arc<Away>,
    is_away: bool,
}

impl MigratingConnection {
    pub(crate) fn new(work: Task, home: Handle, away: Arc<Away>) -> MigratingConnection {
        MigratingConnection { work, large_responses: Arc::default(), home, away, is_away: false }
    }
}

impl Future for MigratingConnection {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if fault_domain::must_halt() {
            return Poll::Ready(());
        }
        if self.is_away {
            priority::yield_now();
        }
        let before = POLLED.replace(Some(self.large_responses.clone()));
        let polled = fault_domain::guard(|| self.work.as_mut().poll(cx));
        POLLED.set(before);
        if polled.is_ready() {
            return Poll::Ready(());
        }
        let has_long = self.large_responses.load(Ordering::Relaxed) > 0;
        let has_long = Shortcut::Migration.forced().unwrap_or(has_long);
        if has_long == self.is_away {
            return Poll::Pending;
        }
        let target = if has_long { self.away.runtime(&self.home) } else { Some(self.home.clone()) };
        // Without a background thread, the response is sent from here.
        let Some(target) = target else { return Poll::Pending };
        Shortcut::Migration.count();
        let next = MigratingConnection {
            work: std::mem::replace(&mut self.work, Box::pin(async {})),
            large_responses: self.large_responses.clone(),
            home: self.home.clone(),
            away: self.away.clone(),
            is_away: has_long,
        };
        // A runtime that has shut down drops the task.
        drop(target.spawn(next));
        Poll::Ready(())
    }
}
