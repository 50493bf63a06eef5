//! Spawns tasks and blocking work on behalf of a connection.
//!
//! A connection with a large response is polled by a background thread. A task spawned there would
//! stay there and queue behind other large responses, and a blocking thread started there would
//! inherit its long time slice. Both therefore start on the connection's home thread.

use std::{cell::RefCell, future::Future};

use tokio::{
    runtime::Handle,
    task::{JoinError, JoinHandle},
};

use crate::fault_domain::{guard, guard_task};

thread_local! {
    /// On a background thread, the runtime of the corresponding home thread.
    static HOME: RefCell<Option<Handle>> = const { RefCell::new(None) };
}

/// Makes [`spawn`] and [`blocking`] use `runtime` when they are called on this thread.
pub(crate) fn set_home(runtime: Handle) {
    HOME.set(Some(runtime));
}

/// Runs a task on the home thread of the current connection, or on the current runtime outside of a
/// connection.
pub fn spawn<F>(work: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    HOME.with_borrow(Clone::clone).unwrap_or_else(Handle::current).spawn(guard_task(work))
}

/// Runs `work` on a thread that may block. Fails when the member stops.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let work = move || guard(work);
    let home = HOME.with_borrow(Clone::clone);
    match home {
        None => Handle::current().spawn_blocking(work).await,
        Some(home) => home.spawn(async { Handle::current().spawn_blocking(work).await }).await?,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::{Cores, LargeResponse, priority};

    /// Returns the name and nice value of this thread.
    fn thread() -> (String, i32) {
        (std::thread::current().name().unwrap_or_default().to_owned(), priority::niceness())
    }

    #[test]
    fn work_begun_during_a_large_response_runs_at_home_and_nothing_is_niced() {
        let (_, usual) = thread();
        let cores = Cores::start(2).unwrap();
        let (sender, receiver) = mpsc::channel();
        cores.spawn(move || async move {
            for is_long in [false, true] {
                let _long = is_long.then(LargeResponse::begin);
                tokio::task::yield_now().await;
                let task = spawn(async { thread() }).await.unwrap();
                let blocking = blocking(thread).await.unwrap();
                sender.send((is_long, thread(), task, blocking)).unwrap();
            }
        });
        for _ in 0..2 {
            let (is_long, (connection, niceness), task, blocking) = receiver.recv().unwrap();
            assert_eq!(connection.starts_with("long-"), is_long, "{connection}");
            assert!(task.0.starts_with("client-"), "{task:?}");
            assert_eq!([niceness, task.1, blocking.1], [usual; 3]);
        }
    }
}
