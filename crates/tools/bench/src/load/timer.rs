//! A timer with a precision of tens of microseconds.
//!
//! tokio's timer has a resolution of 1 ms, which is too coarse for an open loop of more than 1,000
//! requests per second. This timer uses a `timerfd` and a FIFO queue, so callers must wait in the
//! order of their deadlines.

use std::{
    cell::RefCell,
    collections::VecDeque,
    io,
    os::fd::OwnedFd,
    rc::Rc,
    time::{Duration, Instant},
};
use tokio::{
    io::unix::AsyncFd,
    sync::{Notify, oneshot},
    task::JoinHandle,
};

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};

/// A queue of waiters, and the task that wakes them. Dropping the timer aborts the task.
#[derive(Debug)]
pub(crate) struct Timer {
    shared: Rc<Shared>,
    task: JoinHandle<()>,
}

#[derive(Debug)]
struct Shared {
    queue: RefCell<VecDeque<(Instant, oneshot::Sender<()>)>>,
    filled: Notify,
}

impl Timer {
    /// Starts the timer's task. Must be called within a `LocalSet`.
    pub(crate) fn start() -> io::Result<Self> {
        let fd = timerfd_create(
            TimerfdClockId::Monotonic,
            TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC,
        )?;
        // SAFETY: the descriptor must stay open and unchanged while it is registered. The `AsyncFd`
        // owns it, and nothing else has access to it.
        let fd = unsafe { AsyncFd::register(fd) }?;
        let shared = Rc::new(Shared { queue: RefCell::default(), filled: Notify::new() });
        let served = Rc::clone(&shared);
        let task = tokio::task::spawn_local(async move {
            let error = serve(&served, &fd).await;
            panic!("failed to set or read the timerfd: {error}");
        });
        Ok(Self { shared, task })
    }

    /// Returns at `at`, or immediately if that time has passed.
    pub(crate) async fn wait_until(&self, at: Instant) {
        if at <= Instant::now() {
            return;
        }
        let (sender, receiver) = oneshot::channel();
        {
            let mut queue = self.shared.queue.borrow_mut();
            debug_assert!(queue.back().is_none_or(|(last, _)| *last <= at), "times in order");
            queue.push_back((at, sender));
        }
        self.shared.filled.notify_one();
        // The task holds the sender until it is due, and lives as long as the timer.
        let _ = receiver.await;
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Wakes the waiters when they are due. Returns only on an error.
async fn serve(shared: &Shared, fd: &AsyncFd<OwnedFd>) -> io::Error {
    loop {
        let next = shared.queue.borrow().front().map(|(at, _)| *at);
        let Some(at) = next else {
            shared.filled.notified().await;
            continue;
        };
        let now = Instant::now();
        if at <= now {
            let due = shared.queue.borrow_mut().pop_front();
            if let Some((_, waiter)) = due {
                // The waiter may have been dropped.
                let _ = waiter.send(());
            }
            continue;
        }
        if let Err(error) = sleep(fd, at - now).await {
            return error;
        }
    }
}

/// Sleeps on the kernel's high-resolution timer.
async fn sleep(fd: &AsyncFd<OwnedFd>, delay: Duration) -> io::Result<()> {
    let zero = Timespec { tv_sec: 0, tv_nsec: 0 };
    let value = Timespec {
        tv_sec: i64::try_from(delay.as_secs()).unwrap_or(i64::MAX),
        tv_nsec: i64::from(delay.subsec_nanos()).max(1),
    };
    timerfd_settime(
        fd,
        TimerfdTimerFlags::empty(),
        &Itimerspec { it_interval: zero, it_value: value },
    )?;
    loop {
        let mut guard = fd.readable().await?;
        let mut expirations = [0u8; 8];
        match rustix::io::read(fd, &mut expirations) {
            Ok(_) => return Ok(()),
            Err(rustix::io::Errno::AGAIN) => guard.clear_ready(),
            Err(error) => return Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, pin::pin, task::Poll};

    use super::*;

    #[tokio::test(flavor = "local")]
    async fn wakes_in_order_and_not_early() {
        let timer = Rc::new(Timer::start().expect("timerfd"));
        let base = Instant::now() + Duration::from_millis(20);
        let woken = Rc::new(RefCell::new(Vec::new()));
        let tasks: Vec<_> = (0..20u32)
            .map(|i| {
                let timer = Rc::clone(&timer);
                let woken = Rc::clone(&woken);
                tokio::task::spawn_local(async move {
                    let at = base + Duration::from_micros(300) * i;
                    // A task that starts after its time does not queue, and overtakes the others.
                    let mut wait = pin!(timer.wait_until(at));
                    if poll_fn(|cx| Poll::Ready(wait.as_mut().poll(cx))).await.is_pending() {
                        wait.await;
                        woken.borrow_mut().push(i);
                    }
                    assert!(Instant::now() >= at);
                })
            })
            .collect();
        for task in tasks {
            task.await.expect("no panic");
        }
        assert!(woken.borrow().is_sorted(), "{woken:?}");
    }
}
