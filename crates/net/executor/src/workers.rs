//! Threads that do slow work away from the threads that serve connections.
//!
//! A thread starts when a job finds no idle one, and exits after it has had no job for a while.

use std::{collections::VecDeque, fmt, sync::Arc, time::Duration};

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::oneshot;

use crate::{fault_domain::spawn_thread, priority};

type Job = Box<dyn FnOnce() + Send>;

/// A thread exits after it has been idle for this long.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// A bounded pool of threads. When it is dropped, they finish the queued jobs and exit.
pub struct Workers {
    name: &'static str,
    threads_max: usize,
    begin: fn(),
    keep_alive: Duration,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    has_work: Condvar,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    threads: usize,
    /// The threads that are running a job.
    busy: usize,
    is_closed: bool,
}

impl Workers {
    /// Creates a pool of at most `threads_max` threads, each of which calls `begin` first.
    pub fn new(name: &'static str, threads_max: usize, begin: fn()) -> Workers {
        Workers { name, threads_max, begin, keep_alive: KEEP_ALIVE, shared: Arc::default() }
    }

    /// Runs `work` after the jobs that were queued before it. Returns `None` if it panicked.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, done) = oneshot::channel();
        // The caller may have given up.
        self.submit(Box::new(move || drop(sender.send(work()))));
        done.await.ok()
    }

    fn submit(&self, job: Job) {
        let mut state = self.shared.state.lock();
        let is_idle_thread_left = state.busy + state.jobs.len() < state.threads;
        if !is_idle_thread_left && state.threads < self.threads_max {
            let shared = self.shared.clone();
            let begin = self.begin;
            let keep_alive = self.keep_alive;
            let started = spawn_thread(&format!("{}-{}", self.name, state.threads), move || {
                begin();
                shared.work(keep_alive);
            });
            state.threads += usize::from(started.is_ok());
        }
        if state.threads == 0 {
            // The system refuses further threads. Delaying the caller's thread is better than
            // failing.
            drop(state);
            return job();
        }
        state.jobs.push_back(job);
        drop(state);
        self.shared.has_work.notify_one();
    }
}

impl Shared {
    fn work(&self, keep_alive: Duration) {
        let mut state = self.state.lock();
        let is_idle = |state: &mut State| state.jobs.is_empty() && !state.is_closed;
        loop {
            self.has_work.wait_while_for(&mut state, is_idle, keep_alive);
            // The decision to exit is made under the lock, so a new job cannot count on this
            // thread.
            let Some(job) = state.jobs.pop_front() else { break };
            state.busy += 1;
            MutexGuard::unlocked(&mut state, || {
                job();
                priority::yield_now();
            });
            state.busy -= 1;
        }
        state.threads -= 1;
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.shared.state.lock().is_closed = true;
        self.shared.has_work.notify_all();
    }
}

impl fmt::Debug for Workers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, thread};

    use super::*;

    fn workers(threads_max: usize, keep_alive: Duration) -> Workers {
        let mut workers = Workers::new("test", threads_max, || {});
        workers.keep_alive = keep_alive;
        workers
    }

    #[test]
    fn a_thread_starts_for_each_concurrent_job_up_to_the_limit() {
        let workers = workers(3, Duration::from_secs(3600));
        let (finished, all_finished) = mpsc::channel();
        let mut holds = Vec::new();
        let mut threads = vec![workers.shared.state.lock().threads];
        for _ in 0..5 {
            let (hold, held) = mpsc::channel::<()>();
            let finished = finished.clone();
            workers.submit(Box::new(move || finished.send(held.recv()).unwrap()));
            holds.push(hold);
            threads.push(workers.shared.state.lock().threads);
        }
        assert_eq!(threads, [0, 1, 2, 3, 3, 3]);
        drop((holds, finished, workers));
        assert_eq!(all_finished.iter().count(), 5);
    }

    #[tokio::test]
    async fn idle_threads_exit_and_no_job_is_lost_meanwhile() {
        let workers = workers(2, Duration::ZERO);
        for number in 0..200 {
            assert_eq!(workers.run(move || number).await, Some(number));
        }
        while workers.shared.state.lock().threads > 0 {
            thread::sleep(Duration::from_millis(1));
        }
        assert_eq!(workers.run(|| 7).await, Some(7));
    }
}
