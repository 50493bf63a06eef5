//! Counts the allocated bytes. mimalloc only knows how much it has obtained from the kernel, and on
//! Linux it does not subtract what it has returned.
//!
//! Each thread keeps a local count, and adds it to the global sum when it grows large and when the
//! thread exits. The sum is therefore off by at most [`UNSUMMED_MAX`] per thread.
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
const UNSUMMED_MAX: isize = 32 * 1024;
/// The local count of a thread that has not started counting or has exited. No change can bring it
/// within the limit, so every call takes the slow path.
const NOT_COUNTING: isize = isize::MIN / 2;

static SUM: AtomicIsize = AtomicIsize::new(0);

thread_local! {
    static UNSUMMED: Cell<isize> = const { Cell::new(NOT_COUNTING) };
    static HAS_ENDED: Cell<bool> = const { Cell::new(false) };
    static END: End = const { End };
}

/// Adds a thread's local count to the sum when the thread exits.
struct End;

impl Drop for End {
    fn drop(&mut self) {
        HAS_ENDED.set(true);
        SUM.fetch_add(UNSUMMED.replace(NOT_COUNTING), Ordering::Relaxed);
    }
}

/// Returns the total requested size of all live blocks.
pub(crate) fn bytes() -> u64 {
    u64::try_from(SUM.load(Ordering::Relaxed)).unwrap_or(0)
}

/// Records an allocation, or a deallocation if `change` is negative.
#[inline]
pub(super) fn count(change: isize) {
    let unsummed = UNSUMMED.get() + change;
    if (-UNSUMMED_MAX..=UNSUMMED_MAX).contains(&unsummed) {
        UNSUMMED.set(unsummed);
    } else {
        add(change);
    }
}

#[cold]
fn add(change: isize) {
    if HAS_ENDED.get() {
        // Other thread-local destructors can still free memory.
        SUM.fetch_add(change, Ordering::Relaxed);
        return;
    }
    let unsummed = UNSUMMED.replace(0);
    if unsummed == NOT_COUNTING {
        SUM.fetch_add(change, Ordering::Relaxed);
        END.with(|_| ());
    } else {
        SUM.fetch_add(unsummed + change, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{hint::black_box, sync::Mutex, thread};

    const MIB: u64 = 1 << 20;
    /// Serializes the tests that allocate a lot.
    static MUCH: Mutex<()> = Mutex::new(());
    /// An upper bound of what concurrent tests allocate.
    const OTHERS: u64 = 8 * MIB;

    #[test]
    fn what_is_taken_is_counted_until_it_is_let_go_of() {
        let _much = MUCH.lock().unwrap();
        let before = bytes();
        let block = black_box(vec![1_u8; 64 << 20]);
        let during = bytes();
        let block = black_box([block, vec![2; 32 << 20]].concat());
        let grown = bytes();
        drop(block);
        let after = bytes();
        assert!(during.abs_diff(before + 64 * MIB) < OTHERS, "{before} {during}");
        assert!(grown.abs_diff(before + 96 * MIB) < OTHERS, "{before} {grown}");
        assert!(after.abs_diff(before) < OTHERS, "{before} {after}");
    }

    #[test]
    fn what_threads_leave_behind_is_counted() {
        const THREADS: u64 = 1000;
        let _much = MUCH.lock().unwrap();
        let before = bytes();
        // Each block is too small to reach the sum before its thread exits.
        let left = |_| thread::spawn(|| black_box(vec![1_u8; 30 << 10])).join().unwrap();
        let left: Vec<Vec<u8>> = (0..THREADS).map(left).collect();
        let all = THREADS * (30 << 10);
        let during = bytes();
        drop(left);
        let after = bytes();
        assert!(during.abs_diff(before + all) < OTHERS, "{before} {during}");
        assert!(after.abs_diff(before) < OTHERS, "{before} {after}");
    }
}
