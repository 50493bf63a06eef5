//! Counts the allocated bytes. mimalloc only knows how much it has obtained from the kernel, and on
//! Linux it does not subtract what it has returned.
//!
//! Each thread keeps a local count, and adds it to the global sum when it grows large and when the
//! thread exits. The sum is therefore off by at most [`LOCAL_MAX`] per thread.
//!
//! Counting adds about a nanosecond to an allocation that is freed at once: 9.3 ns instead of 8.2,
//! the best of nine rounds each.
//!
//! Counting itself allocates only on a thread's first call, after its local count has been
//! initialized, so it cannot recurse without end.

use std::{
    cell::Cell,
    sync::atomic::{AtomicIsize, Ordering},
};

/// The limit of a thread's local count, in both directions.
const LOCAL_MAX: isize = 32 * 1024;
/// The local count of a thread that has not started counting or has exited. No change can bring it
/// within the limit, so every call takes the slow path.
const NOT_COUNTING: isize = isize::MIN / 2;

static SUM: AtomicIsize = AtomicIsize::new(0);

thread_local! {
    static LOCAL: Cell<isize> = const { Cell::new(NOT_COUNTING) };
    static HAS_EXITED: Cell<bool> = const { Cell::new(false) };
    static FLUSH_ON_EXIT: FlushOnExit = const { FlushOnExit };
}

/// Adds a thread's local count to the sum when the thread exits.
struct FlushOnExit;

impl Drop for FlushOnExit {
    fn drop(&mut self) {
        HAS_EXITED.set(true);
        SUM.fetch_add(LOCAL.replace(NOT_COUNTING), Ordering::Relaxed);
    }
}

/// Returns the total requested size of all live blocks.
pub(crate) fn bytes() -> u64 {
    u64::try_from(SUM.load(Ordering::Relaxed)).unwrap_or(0)
}

/// Records an allocation, or a deallocation if `change` is negative.
#[inline]
pub(super) fn count(change: isize) {
    let local = LOCAL.get() + change;
    if (-LOCAL_MAX..=LOCAL_MAX).contains(&local) {
        LOCAL.set(local);
    } else {
        add(change);
    }
}

#[cold]
fn add(change: isize) {
    if HAS_EXITED.get() {
        // Other thread-local destructors can still free memory.
        SUM.fetch_add(change, Ordering::Relaxed);
        return;
    }
    let local = LOCAL.replace(0);
    if local == NOT_COUNTING {
        SUM.fetch_add(change, Ordering::Relaxed);
        FLUSH_ON_EXIT.with(|_| ());
    } else {
        SUM.fetch_add(local + change, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{hint::black_box, sync::Mutex, thread};

    const MIB: u64 = 1 << 20;
    /// Serializes the tests that allocate a lot.
    static LARGE_ALLOCATIONS: Mutex<()> = Mutex::new(());
    /// An upper bound of what concurrent tests allocate.
    const TOLERANCE: u64 = 8 * MIB;

    #[test]
    fn allocations_are_counted_until_they_are_freed() {
        let _exclusive = LARGE_ALLOCATIONS.lock().unwrap();
        let before = bytes();
        let block = black_box(vec![1_u8; 64 << 20]);
        let during = bytes();
        let block = black_box([block, vec![2; 32 << 20]].concat());
        let grown = bytes();
        drop(block);
        let after = bytes();
        assert!(during.abs_diff(before + 64 * MIB) < TOLERANCE, "{before} {during}");
        assert!(grown.abs_diff(before + 96 * MIB) < TOLERANCE, "{before} {grown}");
        assert!(after.abs_diff(before) < TOLERANCE, "{before} {after}");
    }

    #[test]
    fn allocations_of_exited_threads_are_counted() {
        const THREADS: u64 = 1000;
        let _exclusive = LARGE_ALLOCATIONS.lock().unwrap();
        let before = bytes();
        // Each block is too small to reach the sum before its thread exits.
        let left = |_| thread::spawn(|| black_box(vec![1_u8; 30 << 10])).join().unwrap();
        let left: Vec<Vec<u8>> = (0..THREADS).map(left).collect();
        let all = THREADS * (30 << 10);
        let during = bytes();
        drop(left);
        let after = bytes();
        assert!(during.abs_diff(before + all) < TOLERANCE, "{before} {during}");
        assert!(after.abs_diff(before) < TOLERANCE, "{before} {after}");
    }
}
