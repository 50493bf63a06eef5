//! Tests the product's handoffs between threads under seeded schedules of `shuttle`.
//!
//! A module imports [`Mutex`] and [`Condvar`] from here under `cfg(test)`. Within [`check`],
//! threads may switch before and after each critical section and at its start. In all other tests,
//! these types behave like those of `parking_lot`.

#![forbid(unsafe_code)]

use std::{
    cell::Cell,
    collections::VecDeque,
    ops::{Deref, DerefMut},
    time::{Duration, Instant},
};

use shuttle::scheduler::{PctScheduler, RandomScheduler};
pub use shuttle::{future::block_on, sync::mpsc, thread};

const SEED: u64 = 1;
/// The number of schedules that each of the two schedulers tries.
const SCHEDULES: usize = 1000;
/// One scheduler looks for bugs that need up to this many steps in a certain order.
const BUG_DEPTH: usize = 4;

thread_local! {
    /// Whether [`check`] is running. `shuttle` runs all its threads on the thread of the test.
    static IS_CHECKING: Cell<bool> = const { Cell::new(false) };
}

/// Runs `test` under many schedules. It panics if one of them panics or deadlocks. There are no
/// timeouts, so a lost wake-up is a deadlock.
pub fn check(test: fn()) {
    let mut config = shuttle::Config::new();
    config.stack_size = 1 << 20;
    IS_CHECKING.set(true);
    shuttle::Runner::new(RandomScheduler::new_from_seed(SEED, SCHEDULES), config.clone()).run(test);
    shuttle::Runner::new(PctScheduler::new_from_seed(SEED, BUG_DEPTH, SCHEDULES), config).run(test);
    IS_CHECKING.set(false);
}

/// Lets the scheduler of [`check`] switch to another thread.
fn switch() {
    if IS_CHECKING.get() && !std::thread::panicking() {
        thread::sleep(Duration::ZERO);
    }
}

/// Replaces `parking_lot::Mutex`.
#[derive(Default)]
pub struct Mutex<T>(parking_lot::Mutex<T>);

/// Replaces `parking_lot::MutexGuard`.
pub struct MutexGuard<'a, T>(Option<parking_lot::MutexGuard<'a, T>>);

const HELD: &str = "a guard holds its lock unless it is waiting";

impl<T> Mutex<T> {
    pub fn new(value: T) -> Mutex<T> {
        Mutex(parking_lot::Mutex::new(value))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        MutexGuard(Some(lock(&self.0)))
    }

    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        try_lock(&self.0).map(|guard| MutexGuard(Some(guard)))
    }
}

fn try_lock<T>(mutex: &parking_lot::Mutex<T>) -> Option<parking_lot::MutexGuard<'_, T>> {
    switch();
    mutex.try_lock().inspect(|_| switch())
}

fn lock<T>(mutex: &parking_lot::Mutex<T>) -> parking_lot::MutexGuard<'_, T> {
    while IS_CHECKING.get() {
        match try_lock(mutex) {
            Some(guard) => return guard,
            None => thread::yield_now(),
        }
    }
    mutex.lock()
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect(HELD)
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.as_mut().expect(HELD)
    }
}

impl<T> Drop for MutexGuard<'_, T> {
    fn drop(&mut self) {
        self.0 = None;
        switch();
    }
}

/// Replaces `parking_lot::Condvar`.
#[derive(Default)]
pub struct Condvar {
    real: parking_lot::Condvar,
    /// The threads that wait within [`check`].
    waiters: parking_lot::Mutex<VecDeque<mpsc::Sender<()>>>,
}

impl Condvar {
    pub fn notify_one(&self) {
        self.real.notify_one();
        let waiter = self.waiters.lock().pop_front();
        if let Some(waiter) = waiter {
            waiter.send(()).expect("the thread is waiting");
        }
    }

    /// Releases the lock until this thread is woken.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        if !IS_CHECKING.get() {
            return self.real.wait(guard.0.as_mut().expect(HELD));
        }
        let (waiter, woken) = mpsc::channel();
        self.waiters.lock().push_back(waiter);
        let mutex = parking_lot::MutexGuard::mutex(&guard.0.take().expect(HELD));
        woken.recv().expect("a waiter is removed only to be woken");
        guard.0 = Some(lock(mutex));
    }

    /// Works like [`Condvar::wait`] with a deadline. It panics within [`check`], which has no
    /// clock.
    pub fn wait_until<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        deadline: Instant,
    ) -> parking_lot::WaitTimeoutResult {
        assert!(!IS_CHECKING.get(), "a checked thread must wait without a deadline");
        self.real.wait_until(guard.0.as_mut().expect(HELD), deadline)
    }
}
