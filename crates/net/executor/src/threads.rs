//! The threads that serve clients. Each has its own runtime and owns the connections assigned to
//! it.
//!
//! There is no work stealing: a connection's tasks wake each other on one thread, which also writes
//! a batch of responses at once. A new thread starts when a connection arrives and no thread is
//! free.

use std::{
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use tokio::{
    runtime::{Handle, Runtime},
    sync::mpsc,
};

use crate::{fault_domain, migration::MigratingConnection, priority, queue, tasks};

pub(crate) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;
/// Creates a task. It is called on the thread that will run the task.
type MakeTask = Box<dyn FnOnce() -> Task + Send>;

/// The number of task polls between checks for I/O events and for tasks from other threads. Tokio's
/// defaults, 61 and 31, cause long delays when each task has much to send.
const POLL_INTERVAL: u32 = 8;
/// The pause before another attempt to start a background thread that the system has refused.
const START_RETRY: Duration = Duration::from_secs(1);

/// The connection threads. They exit when this is dropped, which must be after their connections
/// have closed.
#[derive(Debug)]
pub struct Cores {
    threads_max: usize,
    /// The threads that have been started. There is at least one.
    homes: Mutex<Vec<Home>>,
}

/// A thread that serves connections.
#[derive(Debug)]
struct Home {
    core: Core,
    /// The number of its connections.
    load: Arc<AtomicUsize>,
    away: Arc<Away>,
}

/// The background thread for the large responses of one [`Home`]. It starts with the first of them.
#[derive(Debug)]
pub(crate) struct Away {
    number: usize,
    core: Mutex<Option<Core>>,
    /// When the thread last failed to start.
    failed_at: Mutex<Option<Instant>>,
}

/// A thread with a runtime of its own.
#[derive(Debug)]
struct Core {
    new: mpsc::UnboundedSender<MakeTask>,
    runtime: Handle,
    thread: JoinHandle<()>,
}

/// Shuts a runtime down without waiting for its blocking work. Unlike dropping the runtime itself,
/// that is allowed within a task.
struct Detached(Option<Runtime>);

impl Drop for Detached {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Decrements a thread's connection count when dropped.
struct Counted(Arc<AtomicUsize>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Cores {
    /// Starts the first of at most `threads_max` connection threads.
    pub fn start(threads_max: usize) -> Result<Cores> {
        Ok(Cores { threads_max, homes: Mutex::new(vec![Home::start(0)?]) })
    }

    /// Runs a task on the thread that has the fewest, or on a new one. That thread calls `make`.
    pub fn spawn<F>(&self, make: impl FnOnce() -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let load = |home: &Home| home.load.load(Ordering::Relaxed);
        let mut homes = self.homes.lock();
        if homes.len() < self.threads_max && homes.iter().all(|home| load(home) > 0) {
            // If the system refuses another thread, an existing one takes the connection.
            let started = Home::start(homes.len());
            homes.extend(started.ok());
        }
        let least =
            homes.iter().min_by_key(|home| load(home)).expect("the first thread has started");
        least.load.fetch_add(1, Ordering::Relaxed);
        let counted = Counted(least.load.clone());
        let home = least.core.runtime.clone();
        let away = least.away.clone();
        let task: MakeTask = Box::new(move || {
            // Without this box, the block below would hold the future twice.
            let work = Box::pin(make());
            let work = async move {
                let _counted = counted;
                work.await;
            };
            Box::pin(MigratingConnection::new(Box::pin(work), home, away))
        });
        // Sending fails only if the thread has panicked, which stops the member.
        let _ended = least.core.new.send(task);
    }
}

impl Home {
    fn start(number: usize) -> Result<Home> {
        let core = Core::start(format!("client-{number}"), priority::set_short_slice)?;
        let away = Arc::new(Away { number, core: Mutex::new(None), failed_at: Mutex::new(None) });
        Ok(Home { core, load: Arc::default(), away })
    }
}

impl Away {
    /// Returns the runtime of the thread, or `None` if it cannot be started.
    pub(crate) fn runtime(&self, home: &Handle) -> Option<Handle> {
        let mut core = self.core.lock();
        if core.is_none() && self.failed_at.lock().is_none_or(|at| at.elapsed() >= START_RETRY) {
            let home = home.clone();
            let begin = move || {
                priority::set_background();
                tasks::set_home(home);
            };
            *core = Core::start(format!("long-{}", self.number), begin).ok();
            *self.failed_at.lock() = core.is_none().then(Instant::now);
        }
        core.as_ref().map(|core| core.runtime.clone())
    }
}

impl Core {
    fn start(name: String, begin: impl FnOnce() + Send + 'static) -> Result<Core> {
        let runtime = fault_domain::inherit(&mut tokio::runtime::Builder::new_current_thread())
            .enable_all()
            .event_interval(POLL_INTERVAL)
            .global_queue_interval(POLL_INTERVAL)
            .build()
            .context("failed to start a runtime for client connections")?;
        let handle = runtime.handle().clone();
        let (new, mut new_tasks) = mpsc::unbounded_channel::<MakeTask>();
        let detached = Detached(Some(runtime));
        let work = move || {
            let detached = detached;
            let runtime = detached.0.as_ref().expect("it is taken only when dropped");
            begin();
            let queue = queue::open_here();
            let here = runtime.handle();
            runtime.block_on(async {
                here.spawn(async move { queue.run().await });
                while let Some(make) = new_tasks.recv().await {
                    here.spawn(make());
                }
            });
        };
        let thread = fault_domain::spawn_thread(&name, work);
        let thread = thread.context("failed to start a thread for client connections")?;
        Ok(Core { new, runtime: handle, thread })
    }

    fn stop(self) {
        drop(self.new);
        // A panic has been reported where it happened.
        let _panicked = self.thread.join();
    }
}

impl Drop for Cores {
    fn drop(&mut self) {
        for Home { core, away, .. } in self.homes.get_mut().drain(..) {
            // The home thread stops first, because it could otherwise start the other one again.
            core.stop();
            let away = away.core.lock().take();
            if let Some(core) = away {
                core.stop();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LargeResponse;

    #[test]
    fn threads_start_with_connections_up_to_the_limit_and_share_them_out() {
        let cores = Cores::start(3).unwrap();
        let (report, reports) = std::sync::mpsc::channel();
        for threads in [1, 2, 3, 3, 3, 3] {
            let report = report.clone();
            cores.spawn(move || async move {
                report.send(std::thread::current().id()).unwrap();
                std::future::pending::<()>().await;
            });
            assert_eq!(cores.homes.lock().len(), threads);
        }
        drop(report);
        let mut counts = std::collections::HashMap::new();
        for _ in 0..6 {
            *counts.entry(reports.recv().unwrap()).or_insert(0) += 1;
        }
        assert_eq!(counts.len(), 3);
        assert!(cores.homes.lock().iter().all(|home| home.away.core.lock().is_none()));
        assert!(counts.values().all(|count| *count == 2));
        drop(cores);
        assert!(reports.recv().is_err(), "every task was dropped");
    }

    #[tokio::test]
    async fn a_task_runs_on_the_background_thread_while_it_has_a_large_response() {
        let cores = Cores::start(2).unwrap();
        let (report, mut reports) = mpsc::unbounded_channel();
        assert!(LargeResponse::begin().is_none());
        cores.spawn(move || async move {
            let name = || std::thread::current().name().unwrap_or_default().to_owned();
            let mut held = Vec::new();
            for (begin, end) in [(0, 0), (2, 0), (0, 1), (0, 1), (1, 1), (1, 0), (0, 1)] {
                (0..begin).for_each(|_| held.push(LargeResponse::begin().unwrap()));
                drop(held.drain(..end));
                tokio::task::yield_now().await;
                report.send((name(), held.len())).unwrap();
            }
            // A wake-up that comes while the task moves to another thread is not lost.
            let (sender, receiver) = tokio::sync::oneshot::channel();
            tokio::spawn(async move {
                tokio::task::yield_now().await;
                sender.send(()).unwrap();
            });
            let _long = LargeResponse::begin();
            receiver.await.unwrap();
            report.send((name(), 1)).unwrap();
        });
        let mut seen = Vec::new();
        while let Some((name, held)) = reports.recv().await {
            assert!(name.starts_with(if held > 0 { "long-" } else { "client-" }), "{name} {held}");
            seen.push(held);
        }
        assert_eq!(seen, [0, 2, 1, 0, 0, 1, 0, 1]);
    }
}
