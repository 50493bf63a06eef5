//! Makes a busy connection wait until its thread has checked the sockets of the others.
//!
//! The runtime checks sockets only after several tasks have run, or when none is ready. A busy
//! connection is always ready, so a request on another connection would wait for several long turns
//! at each of its steps. Yielding is not enough, because the connection's own requests also wake
//! its task.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Wake, Waker},
};

/// A pause of one task, which is woken when the pause ends.
pub(super) struct Pause {
    task: Waker,
    has_ended: AtomicBool,
}

impl Pause {
    /// Begins a pause that ends when the runtime has next checked its sockets.
    pub(super) fn begin(task: &Waker) -> Arc<Pause> {
        let pause = Arc::new(Pause { task: task.clone(), has_ended: AtomicBool::new(false) });
        let waker = Waker::from(pause.clone());
        // The first poll hands the waker to the runtime, and is always pending.
        let _pending = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
        pause
    }

    /// Returns whether `task` must still wait. A connection that has moved to another task need
    /// not.
    pub(super) fn holds(&self, task: &Waker) -> bool {
        !self.has_ended.load(Ordering::Acquire) && self.task.will_wake(task)
    }
}

impl Wake for Pause {
    fn wake(self: Arc<Self>) {
        self.has_ended.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, task::Poll};

    use super::*;

    #[tokio::test]
    async fn a_pause_holds_only_its_task_and_wakes_it_at_the_end() {
        let paused = tokio::spawn(async {
            let task = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
            let pause = Pause::begin(&task);
            assert!(pause.holds(&task));
            assert!(!pause.holds(Waker::noop()));
            poll_fn(|cx| if pause.holds(cx.waker()) { Poll::Pending } else { Poll::Ready(()) })
                .await;
        });
        paused.await.unwrap();
    }
}
