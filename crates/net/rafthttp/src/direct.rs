//! Polls the task of a connection without waking another thread.
//!
//! At moderate load, waking a thread costs more than writing or reading a message. [`direct`]
//! avoids two such wake-ups:
//!
//! - A task that is woken within [`poll_here`] is polled on the waking thread, so the sender of a
//!   message writes it to the socket itself. The poll never blocks. If the socket is full, the task
//!   continues on its runtime when there is capacity again.
//! - A task that wakes itself is polled again immediately. hyper does that for each chunk of a
//!   body, and tokio would wake a second worker thread in response.
//!
//! **Invariants:** one thread at a time polls the future, and every wake-up is followed by a poll.

use std::{
    cell::Cell,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
};

use executor::Shortcut;
#[cfg(test)]
use interleave::Mutex;
#[cfg(not(test))]
use parking_lot::Mutex;
use tokio::runtime::Handle;

/// The number of consecutive polls after which a busy task yields to its runtime.
const POLLS_MAX: usize = 4;

thread_local! {
    /// Whether this thread polls the tasks that it wakes.
    static POLLS_HERE: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` so that the threads that send messages may poll it. It must never block. Dropping
/// the returned future drops `work`.
pub fn direct(work: impl Future<Output = ()> + Send + 'static) -> impl Future<Output = ()> + Send {
    run(Box::pin(work))
}

/// Wakes a task. If it runs within [`direct`], it is polled before this function returns, unless
/// another thread is polling it already.
pub(crate) fn poll_here(waker: Waker) {
    POLLS_HERE.set(true);
    waker.wake();
    POLLS_HERE.set(false);
}

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

struct Task {
    /// The future, until it has finished or was cancelled.
    work: Mutex<Option<Work>>,
    state: Mutex<State>,
    runtime: Handle,
}

struct State {
    /// Whether a thread is polling the future.
    is_polled: bool,
    /// Whether that thread must poll once more.
    is_woken: bool,
    /// Wakes the task on its runtime.
    waker: Waker,
}

/// Drops the future with the runtime's task. The future holds wakers, which refer back to it.
struct Owner(Arc<Task>);

impl Drop for Owner {
    fn drop(&mut self) {
        let work = self.0.work.lock().take();
        drop(work);
    }
}

async fn run(work: Work) {
    let state = State { is_polled: false, is_woken: false, waker: Waker::noop().clone() };
    let work = Mutex::new(Some(work));
    let state = Mutex::new(state);
    let owner = Owner(Arc::new(Task { work, state, runtime: Handle::current() }));
    poll_fn(|cx| {
        let mut state = owner.0.state.lock();
        state.waker.clone_from(cx.waker());
        if !state.begin_poll() {
            return Poll::Pending;
        }
        drop(state);
        owner.0.poll()
    })
    .await;
}

impl State {
    /// Returns whether the caller may poll. Otherwise the thread that is polling will poll again.
    fn begin_poll(&mut self) -> bool {
        self.is_woken = self.is_polled;
        !std::mem::replace(&mut self.is_polled, true)
    }
}

impl Task {
    /// Polls the future, after [`State::begin_poll`] has allowed it.
    fn poll(self: &Arc<Self>) -> Poll<()> {
        let waker = Waker::from(self.clone());
        let mut cx = Context::from_waker(&waker);
        for _ in 0..POLLS_MAX {
            let mut work = self.work.lock();
            // The future may create timers.
            let context = self.runtime.enter();
            let polled = work.as_mut().map_or(Poll::Ready(()), |work| work.as_mut().poll(&mut cx));
            if polled.is_ready() {
                *work = None;
            }
            drop(context);
            drop(work);
            let mut state = self.state.lock();
            if polled.is_ready() || !std::mem::take(&mut state.is_woken) {
                state.is_polled = false;
                return polled;
            }
        }
        self.state.lock().is_polled = false;
        self.schedule();
        Poll::Pending
    }

    fn schedule(&self) {
        let waker = self.state.lock().waker.clone();
        waker.wake();
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        // The flag is cleared so that the tasks which this one wakes are not polled recursively.
        let polls_here = POLLS_HERE.replace(false);
        let mut state = self.state.lock();
        if state.is_polled {
            state.is_woken = true;
            return;
        }
        state.is_polled = polls_here;
        drop(state);
        if polls_here {
            Shortcut::DirectSend.count();
            if self.poll().is_pending() {
                return;
            }
        }
        self.schedule();
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, thread, time::Duration};

    use super::*;

    /// Returns a future that reports the thread and the waker of each poll, and finishes at the
    /// given one.
    fn reporting(
        last: usize,
    ) -> (impl Future<Output = ()>, mpsc::Receiver<(thread::ThreadId, Waker)>) {
        let (report, reports) = mpsc::channel();
        let mut polls = 0;
        let work = poll_fn(move |cx| {
            // This panics outside of a runtime.
            drop(tokio::time::sleep(Duration::ZERO));
            report.send((thread::current().id(), cx.waker().clone())).unwrap();
            polls += 1;
            if polls == last { Poll::Ready(()) } else { Poll::Pending }
        });
        (work, reports)
    }

    #[tokio::test]
    async fn only_poll_here_polls_on_the_waking_thread() {
        let (work, reports) = reporting(3);
        let task = tokio::spawn(direct(work));
        tokio::task::yield_now().await;
        let (home, waker) = reports.try_recv().unwrap();
        thread::spawn(move || waker.wake()).join().unwrap();
        assert!(reports.try_recv().is_err());
        let (polled_on, waker) = loop {
            tokio::task::yield_now().await;
            if let Ok(report) = reports.try_recv() {
                break report;
            }
        };
        assert_eq!(polled_on, home);
        let sender = thread::spawn(move || poll_here(waker));
        let away = sender.thread().id();
        sender.join().unwrap();
        assert_eq!(reports.try_recv().unwrap().0, away);
        task.await.expect("the task ends when its future has finished elsewhere");
    }

    #[tokio::test]
    async fn a_cancelled_task_drops_its_future_although_wakers_remain() {
        let (work, reports) = reporting(usize::MAX);
        let task = tokio::spawn(direct(work));
        tokio::task::yield_now().await;
        let (_, waker) = reports.try_recv().unwrap();
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled());
        poll_here(waker);
        assert_eq!(reports.try_recv().unwrap_err(), mpsc::TryRecvError::Disconnected);
    }

    #[tokio::test]
    async fn a_task_that_keeps_waking_itself_yields_and_continues() {
        let (report, reports) = mpsc::channel();
        let mut left = 3 * POLLS_MAX;
        let mut task = std::pin::pin!(direct(poll_fn(move |cx| {
            report.send(()).unwrap();
            cx.waker().wake_by_ref();
            left -= 1;
            if left == 0 { Poll::Ready(()) } else { Poll::Pending }
        })));
        let mut turns = 0;
        poll_fn(|cx| {
            let polled = task.as_mut().poll(cx);
            turns += 1;
            assert_eq!(reports.try_iter().count(), POLLS_MAX);
            polled
        })
        .await;
        assert_eq!(turns, 3);
    }

    /// The messages that wait for a writer, the writer's waker, and the bytes on its socket.
    type Stream = Mutex<(Vec<[u8; 2]>, Option<Waker>, Vec<u8>)>;

    /// Writes messages one byte at a time, until the socket has `bytes`.
    fn writer(stream: Arc<Stream>, bytes: usize) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            stream.lock().1 = Some(cx.waker().clone());
            let messages = std::mem::take(&mut stream.lock().0);
            messages.into_iter().flatten().for_each(|byte| stream.lock().2.push(byte));
            if stream.lock().2.len() >= bytes { Poll::Ready(()) } else { Poll::Pending }
        })
    }

    #[tokio::test]
    async fn messages_are_written_whole_once_and_in_order_in_any_interleaving() {
        interleave::check(|| {
            let stream = Arc::new(Stream::default());
            for (sender, wake) in (0..).zip([poll_here, poll_here, Waker::wake]) {
                let stream = stream.clone();
                interleave::thread::spawn(move || {
                    for number in [10, 11] {
                        stream.lock().0.push([sender, number]);
                        let waker = stream.lock().1.take();
                        waker.into_iter().for_each(wake);
                    }
                });
            }
            interleave::block_on(direct(writer(stream.clone(), 12)));
            let socket = stream.lock().2.clone();
            let mut messages = Vec::from_iter(socket.chunks(2));
            messages.sort_by_key(|message| message[0]);
            assert_eq!(messages, [[0, 10], [0, 11], [1, 10], [1, 11], [2, 10], [2, 11]]);
        });
    }
}
