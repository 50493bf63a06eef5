//! Parallel work on threads that the caller provides. This crate starts no threads itself.

use parking_lot::Mutex;

/// The threads that build an index when a store is opened. The result does not depend on them.
#[derive(Clone, Copy, Debug)]
pub struct Threads(fn(&(dyn Fn() + Sync)));

impl Default for Threads {
    /// Uses only the calling thread.
    fn default() -> Threads {
        Threads(|work| work())
    }
}

impl Threads {
    /// `run` must call its argument on one or more threads, and wait for all calls to return.
    pub fn new(run: fn(&(dyn Fn() + Sync))) -> Threads {
        Threads(run)
    }

    /// Applies `work` to each part in parallel, and returns the results in order. Parts are taken
    /// from the iterator only when a thread is free.
    pub(crate) fn map<P, R: Send>(
        self,
        parts: impl Iterator<Item = P> + Send,
        work: impl Fn(P) -> R + Sync,
    ) -> Vec<R> {
        if parts.size_hint().1.is_some_and(|most| most <= 1) {
            return parts.map(work).collect();
        }
        let parts = Mutex::new(parts.enumerate().fuse());
        let results = Mutex::new(Vec::new());
        let next = || parts.lock().next();
        self.0(&|| {
            while let Some((at, part)) = next() {
                let result = work(part);
                results.lock().push((at, result));
            }
        });
        let mut results = results.into_inner();
        results.sort_unstable_by_key(|(at, _)| *at);
        results.into_iter().map(|(_, result)| result).collect()
    }

    #[cfg(test)]
    pub(crate) fn three() -> Threads {
        Threads(|work| std::thread::scope(|scope| (0..3).for_each(|_| drop(scope.spawn(work)))))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn parts_run_in_parallel_and_keep_their_order() {
        let all_three = Barrier::new(3);
        let doubled = Threads::three().map(0..300, |part| {
            all_three.wait();
            2 * part
        });
        assert!(doubled.into_iter().eq((0..300).map(|part| 2 * part)));
    }
}
