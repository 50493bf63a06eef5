//! Delivers results from other threads to the tasks of a connection thread.
//!
//! Results arrive in batches. The thread is woken once per batch and then wakes its own tasks.

use std::{cell::RefCell, fmt, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A closure that runs on the thread for which it is queued.
type Job = Box<dyn FnOnce() + Send>;

/// The jobs that other threads have queued for one connection thread.
#[derive(Default)]
pub struct ThreadQueue {
    jobs: Mutex<Vec<Job>>,
    has_jobs: Notify,
}

thread_local! {
    static OWN: RefCell<Option<Arc<ThreadQueue>>> = const { RefCell::new(None) };
}

/// Creates this thread's queue. The caller must run it.
pub(crate) fn open_here() -> Arc<ThreadQueue> {
    let queue = Arc::new(ThreadQueue::default());
    OWN.set(Some(queue.clone()));
    queue
}

impl ThreadQueue {
    /// Returns the current thread's queue, if it is a connection thread.
    pub fn current() -> Option<Arc<ThreadQueue>> {
        OWN.with_borrow(Clone::clone)
    }

    fn push(&self, job: Job) {
        let mut jobs = self.jobs.lock();
        jobs.push(job);
        if jobs.len() == 1 {
            self.has_jobs.notify_one();
        }
    }

    /// Runs queued jobs. Never returns.
    pub(crate) async fn run(&self) {
        loop {
            self.has_jobs.notified().await;
            let jobs = std::mem::take(&mut *self.jobs.lock());
            for job in jobs {
                job();
            }
        }
    }
}

impl fmt::Debug for ThreadQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ThreadQueue").field("jobs", &self.jobs.lock().len()).finish()
    }
}

/// Items for waiting tasks, grouped by the thread of each task.
#[derive(Debug)]
pub struct JobBatch<T>(Vec<(Option<Arc<ThreadQueue>>, Vec<T>)>);

impl<T> Default for JobBatch<T> {
    fn default() -> JobBatch<T> {
        JobBatch(Vec::new())
    }
}

impl<T: Send + 'static> JobBatch<T> {
    /// Adds an item for the thread that owns this queue, or for any thread if there is no queue.
    pub fn add(&mut self, thread: Option<Arc<ThreadQueue>>, item: T) {
        let address = |queue: &Option<Arc<ThreadQueue>>| queue.as_ref().map(Arc::as_ptr);
        match self.0.iter_mut().find(|(known, _)| address(known) == address(&thread)) {
            Some((_, items)) => items.push(item),
            None => self.0.push((thread, vec![item])),
        }
    }

    /// Calls `each` with every item, on the item's thread. If a thread has only one item, it is
    /// handled here instead: that costs the same wake-up, and its task runs one turn earlier.
    pub fn deliver(self, each: fn(T)) {
        let here = ThreadQueue::current();
        for (thread, items) in self.0 {
            let is_here = |queue: &Arc<ThreadQueue>| {
                here.as_ref().is_some_and(|here| Arc::ptr_eq(here, queue))
            };
            let elsewhere = thread.filter(|queue| items.len() > 1 && !is_here(queue));
            let work = move || items.into_iter().for_each(each);
            match elsewhere {
                None => work(),
                Some(queue) => queue.push(Box::new(work)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cores;

    #[test]
    fn items_are_handled_on_their_thread() {
        let count = 3;
        let cores = Cores::start(count).unwrap();
        let (sender, receiver) = std::sync::mpsc::channel();
        let (queue_sender, queues) = std::sync::mpsc::channel();
        for _ in 0..count {
            let queue_sender = queue_sender.clone();
            cores.spawn(move || async move {
                queue_sender.send((ThreadQueue::current(), std::thread::current().id())).unwrap();
                std::future::pending::<()>().await;
            });
        }
        let mut batch = JobBatch::default();
        batch.add(None, (sender.clone(), std::thread::current().id()));
        for _ in 0..count {
            let (queue, thread) = queues.recv().unwrap();
            batch.add(queue.clone(), (sender.clone(), thread));
            batch.add(queue, (sender.clone(), thread));
        }
        assert_eq!(batch.0.len(), 1 + count);
        batch.deliver(|(sender, thread)| {
            sender.send(thread == std::thread::current().id()).unwrap();
        });
        drop(sender);
        for _ in 0..1 + 2 * count {
            assert!(receiver.recv().unwrap());
        }
    }
}
