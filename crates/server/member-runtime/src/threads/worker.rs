//! A worker whose jobs run either on its own thread or inline on the node thread.
//!
//! The WAL and the state machine are such workers. The node thread runs them inline when waking
//! another thread would cost more than the job itself (see `member_core::consensus`).
//!
//! One thread at a time owns the worker's state, and the state moves only after all earlier jobs
//! have finished. Jobs therefore run in the order in which the node thread issues them.

use std::sync::Arc;
#[cfg(not(test))]
use std::sync::mpsc;

#[cfg(test)]
use interleave::mpsc;

use crate::common::Inbox;

/// The node thread's side of a worker with the state `S` and jobs of type `J`.
pub(crate) struct Worker<S, J> {
    /// The state, or `None` while the worker's thread owns it.
    inline: Option<S>,
    to_thread: mpsc::Sender<S>,
    from_thread: mpsc::Receiver<S>,
    /// The jobs for the worker's thread. `None` asks it to return the state.
    inbox: Arc<Inbox<Option<J>>>,
}

/// The side of a worker that runs on its own thread.
pub(crate) struct WorkerThread<S, J> {
    from_node: mpsc::Receiver<S>,
    to_node: mpsc::Sender<S>,
    inbox: Arc<Inbox<Option<J>>>,
}

const THREAD_ALIVE: &str = "a worker thread exits only after the node thread has stopped it";

impl<S, J> Worker<S, J> {
    /// Creates both sides of a worker. It starts inline.
    pub(crate) fn new(state: S) -> (Worker<S, J>, WorkerThread<S, J>) {
        let inbox = Arc::new(Inbox::new(usize::MAX));
        let (to_thread, from_node) = mpsc::channel();
        let (to_node, from_thread) = mpsc::channel();
        let thread = WorkerThread { from_node, to_node, inbox: inbox.clone() };
        (Worker { inline: Some(state), to_thread, from_thread, inbox }, thread)
    }

    /// Returns the state if the worker runs inline.
    pub(crate) fn inline(&mut self) -> Option<&mut S> {
        self.inline.as_mut()
    }

    /// Queues a job for the worker's thread. Panics if the worker runs inline.
    pub(crate) fn send(&self, job: J) {
        assert!(self.inline.is_none(), "a job was sent to a worker that runs inline");
        self.inbox.push_always(Some(job));
    }

    /// Works like [`Worker::send`], but does not wake the thread. The job runs before the next one.
    pub(crate) fn send_lazily(&self, job: J) {
        assert!(self.inline.is_none(), "a job was sent to a worker that runs inline");
        self.inbox.push_lazily(Some(job));
    }

    /// Moves the state to the worker's thread, unless it is there already.
    pub(crate) fn move_to_thread(&mut self) {
        if let Some(state) = self.inline.take() {
            assert!(self.to_thread.send(state).is_ok(), "{THREAD_ALIVE}");
        }
    }

    /// Waits until the worker's thread has finished its jobs, and moves the state to this thread.
    pub(crate) fn move_inline(&mut self) {
        if self.inline.is_none() {
            self.inbox.push_always(None);
            self.inline = Some(self.from_thread.recv().expect(THREAD_ALIVE));
        }
    }

    /// Waits for all jobs, lets the worker's thread exit, and returns the state.
    pub(crate) fn stop(mut self) -> S {
        self.move_inline();
        self.inline.expect("the state was just moved inline")
    }
}

impl<S, J> WorkerThread<S, J> {
    /// Passes batches of jobs to `run_batch` until the worker is stopped. A batch may end with
    /// `None`.
    pub(crate) fn run(self, mut run_batch: impl FnMut(&mut S, &mut Vec<Option<J>>)) {
        let mut batch = Vec::new();
        while let Ok(mut state) = self.from_node.recv() {
            let mut must_return = false;
            while !must_return {
                self.inbox.drain(None, &mut batch);
                must_return = matches!(batch.last(), Some(None));
                run_batch(&mut state, &mut batch);
                batch.clear();
            }
            if self.to_node.send(state).is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_run_once_and_in_order_in_any_interleaving() {
        interleave::check(move_back_and_forth);
    }

    fn move_back_and_forth() {
        let (mut worker, thread) = Worker::<Vec<u32>, u32>::new(Vec::new());
        let thread = interleave::thread::spawn(move || {
            thread.run(|done, batch| done.extend(batch.drain(..).flatten()));
        });
        worker.inline().expect("it starts inline").push(0);
        for round in 0..2 {
            worker.move_to_thread();
            assert!(worker.inline().is_none());
            worker.send_lazily(4 * round + 1);
            worker.send(4 * round + 2);
            worker.send_lazily(4 * round + 3);
            worker.move_inline();
            worker.inline().expect("it is inline again").push(4 * round + 4);
        }
        assert_eq!(worker.stop(), (0..=8).collect::<Vec<_>>());
        thread.join().unwrap();
    }
}
