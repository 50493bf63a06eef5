//! Threads that serve clients: each has a runtime of its own and owns the connections it was given.
//!
//! What a connection's task wakes is on the same thread; nothing is stolen, and a batch of answers is
//! written by one thread in one go.

use std::{
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread::JoinHandle,
};

use anyhow::{Context, Result};
use tokio::{runtime::Handle, sync::mpsc};

use crate::{fault_domain, migration::MigratingConnection, priority, queue, tasks};

/// The task of a connection.
pub(crate) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;
/// Makes a task; called on the thread that runs it.
type MakeTask = Box<dyn FnOnce() -> Task + Send>;

/// Tasks that have their turn before a thread looks at its sockets and at what other threads have for
/// it. The library's own numbers, 61 and 31, are long waits when each task has much to send.
const TURNS: u32 = 8;

/// The threads. They end with this; connections have ended before.
#[derive(Debug)]
pub struct Cores {
    cores: Vec<Core>,
    /// Threads for connections with a long answer.
    away: Vec<Core>,
}

#[derive(Debug)]
struct Core {
    new: Option<mpsc::UnboundedSender<MakeTask>>,
    runtime: Handle,
    /// Number of its tasks.
    load: Arc<AtomicUsize>,
    thread: Option<JoinHandle<()>>,
}

/// Counts a task while it is there.
struct Counted(Arc<AtomicUsize>);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Cores {
    /// Starts one thread per CPU, and as many background threads for large responses.
    pub fn start() -> Result<Cores> {
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        let start = |number| Core::start(format!("client-{number}"), priority::set_short_slice);
        let cores = (0..count).map(start).collect::<Result<Vec<_>>>()?;
        let start = |(number, core): (usize, &Core)| {
            let home = core.runtime.clone();
            Core::start(format!("long-{number}"), move || {
                priority::set_background();
                tasks::send_home(home);
            })
        };
        let away = cores.iter().enumerate().map(start).collect::<Result<_>>()?;
        Ok(Cores { cores, away })
    }

    /// Has the thread with the fewest tasks run another, which `make` makes there.
    pub fn spawn<F>(&self, make: impl FnOnce() -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let cores = self.cores.iter().enumerate();
        let least = cores.min_by_key(|(_, core)| core.load.load(Ordering::Relaxed));
        let (number, core) = least.expect("a machine has a core");
        core.load.fetch_add(1, Ordering::Relaxed);
        let counted = Counted(core.load.clone());
        let home = core.runtime.clone();
        let away = self.away[number % self.away.len()].runtime.clone();
        let task: MakeTask = Box::new(move || {
            let work = make();
            let work = async move {
                let _counted = counted;
                work.await;
            };
            Box::pin(MigratingConnection::new(Box::pin(work), home, away))
        });
        let new = core.new.as_ref().expect("taken only when dropped");
        // A thread that has ended has ended the process with it.
        let _ended = new.send(task);
    }
}

impl Core {
    fn start(name: String, begin: impl FnOnce() + Send + 'static) -> Result<Core> {
        let runtime = fault_domain::inherit(&mut tokio::runtime::Builder::new_current_thread())
            .enable_all()
            .event_interval(TURNS)
            .global_queue_interval(TURNS)
            .build()
            .context("failed to start a runtime for client connections")?;
        let handle = runtime.handle().clone();
        let (new, mut taken) = mpsc::unbounded_channel::<MakeTask>();
        let work = move || {
            begin();
            let queue = queue::open_here();
            let here = runtime.handle();
            runtime.block_on(async {
                here.spawn(async move { queue.run().await });
                while let Some(make) = taken.recv().await {
                    here.spawn(make());
                }
            });
            // Work that was handed to other threads is not waited for.
            runtime.shutdown_background();
        };
        let thread = fault_domain::spawn_thread(&name, work);
        let thread = Some(thread.context("failed to start a thread for client connections")?);
        Ok(Core { new: Some(new), runtime: handle, load: Arc::default(), thread })
    }
}

impl Drop for Cores {
    fn drop(&mut self) {
        let mut all = self.cores.iter_mut().chain(&mut self.away).collect::<Vec<_>>();
        all.iter_mut().for_each(|core| drop(core.new.take()));
        for thread in all.into_iter().filter_map(|core| core.thread.take()) {
            // A panic has been reported where it happened.
            let _panicked = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LongAnswer;

    #[test]
    fn tasks_are_shared_out_and_end_with_the_threads() {
        let cores = Cores::start().unwrap();
        let (told, heard) = std::sync::mpsc::channel();
        for _ in 0..2 * cores.cores.len() {
            let told = told.clone();
            cores.spawn(move || async move {
                told.send(std::thread::current().id()).unwrap();
                std::future::pending::<()>().await;
            });
        }
        drop(told);
        let mut counts = std::collections::HashMap::new();
        for _ in 0..2 * cores.cores.len() {
            *counts.entry(heard.recv().unwrap()).or_insert(0) += 1;
        }
        assert_eq!(counts.len(), cores.cores.len());
        assert!(counts.values().all(|count| *count == 2));
        drop(cores);
        assert!(heard.recv().is_err(), "every task was dropped");
    }

    #[tokio::test]
    async fn a_task_with_a_long_answer_is_elsewhere_until_that_is_sent() {
        let cores = Cores::start().unwrap();
        let (told, mut heard) = mpsc::unbounded_channel();
        assert!(LongAnswer::begin().is_none());
        cores.spawn(move || async move {
            let name = || std::thread::current().name().unwrap_or_default().to_owned();
            let mut held = Vec::new();
            for (begin, end) in [(0, 0), (2, 0), (0, 1), (0, 1), (1, 1), (1, 0), (0, 1)] {
                (0..begin).for_each(|_| held.push(LongAnswer::begin().unwrap()));
                drop(held.drain(..end));
                tokio::task::yield_now().await;
                told.send((name(), held.len())).unwrap();
            }
            // A wake-up that comes while the task moves to another thread is not lost.
            let (sender, receiver) = tokio::sync::oneshot::channel();
            tokio::spawn(async move {
                tokio::task::yield_now().await;
                sender.send(()).unwrap();
            });
            let _long = LongAnswer::begin();
            receiver.await.unwrap();
            told.send((name(), 1)).unwrap();
        });
        let mut seen = Vec::new();
        while let Some((name, held)) = heard.recv().await {
            assert!(name.starts_with(if held > 0 { "long-" } else { "client-" }), "{name} {held}");
            seen.push(held);
        }
        assert_eq!(seen, [0, 2, 1, 0, 0, 1, 0, 1]);
    }
}
