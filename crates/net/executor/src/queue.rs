//! Jobs that other threads have for the tasks of a thread.
//!
//! They come a batch at a time: the thread is woken once for all of it, and wakes its tasks itself.

use std::{cell::RefCell, fmt, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Runs on the thread that it is queued for.
type Job = Box<dyn FnOnce() + Send>;

/// The jobs that other threads have for one that serves connections.
#[derive(Default)]
pub struct ThreadQueue {
    jobs: Mutex<Vec<Job>>,
    has_jobs: Notify,
}

thread_local! {
    static OWN: RefCell<Option<Arc<ThreadQueue>>> = const { RefCell::new(None) };
}

/// Gives this thread a queue; the caller has to run it.
pub(crate) fn open_here() -> Arc<ThreadQueue> {
    let queue = Arc::new(ThreadQueue::default());
    OWN.set(Some(queue.clone()));
    queue
}

impl ThreadQueue {
    /// The queue of the present thread, if it serves connections.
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

    /// Runs what is queued, for ever.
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

/// Items for waiting tasks, sorted by the thread that each task is on.
#[derive(Debug)]
pub struct JobBatch<T>(Vec<(Option<Arc<ThreadQueue>>, Vec<T>)>);

impl<T> Default for JobBatch<T> {
    fn default() -> JobBatch<T> {
        JobBatch(Vec::new())
    }
}

impl<T: Send + 'static> JobBatch<T> {
    /// Adds an item for the thread with this queue; without one, for any thread.
    pub fn add(&mut self, thread: Option<Arc<ThreadQueue>>, item: T) {
        let address = |queue: &Option<Arc<ThreadQueue>>| queue.as_ref().map(Arc::as_ptr);
        match self.0.iter_mut().find(|(known, _)| address(known) == address(&thread)) {
            Some((_, items)) => items.push(item),
            None => self.0.push((thread, vec![item])),
        }
    }

    /// Calls `each` with every item, on the item's thread. A single one is handled here: that wakes
    /// the thread as a job would, and its task does not wait for two turns.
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
        let cores = Cores::start().unwrap();
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        let (told, heard) = std::sync::mpsc::channel();
        let (queues_told, queues) = std::sync::mpsc::channel();
        for _ in 0..count {
            let queues_told = queues_told.clone();
            cores.spawn(move || async move {
                queues_told.send((ThreadQueue::current(), std::thread::current().id())).unwrap();
                std::future::pending::<()>().await;
            });
        }
        let mut batch = JobBatch::default();
        batch.add(None, (told.clone(), std::thread::current().id()));
        for _ in 0..count {
            let (queue, thread) = queues.recv().unwrap();
            batch.add(queue.clone(), (told.clone(), thread));
            batch.add(queue, (told.clone(), thread));
        }
        assert_eq!(batch.0.len(), 1 + count);
        batch.deliver(|(told, thread)| {
            told.send(thread == std::thread::current().id()).unwrap();
        });
        drop(told);
        for _ in 0..1 + 2 * count {
            assert!(heard.recv().unwrap());
        }
    }
}
