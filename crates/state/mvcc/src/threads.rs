//! Work in parts, on threads that the caller provides: this crate starts none.

use parking_lot::Mutex;

/// The threads that build an index when a store is opened. The result does not depend on them.
#[derive(Clone, Copy, Debug)]
pub struct Threads(fn(&(dyn Fn() + Sync)));

impl Default for Threads {
    /// The caller's thread alone.
    fn default() -> Threads {
        Threads(|work| work())
    }
}

impl Threads {
    /// Takes a function that calls its argument on one thread or more, and waits for all calls.
    pub fn new(run: fn(&(dyn Fn() + Sync))) -> Threads {
        Threads(run)
    }

    /// Works on each part, and returns the results in the order of the parts. These are drawn one at
    /// a time, as threads become free.
    pub(crate) fn map<P, R: Send>(
        self,
        parts: impl Iterator<Item = P> + Send,
        work: impl Fn(P) -> R + Sync,
    ) -> Vec<R> {
        if parts.size_hint().1.is_some_and(|most| most <= 1) {
            return parts.map(work).collect();
        }
        let (parts, results) = (Mutex::new(parts.enumerate().fuse()), Mutex::new(Vec::new()));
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

    /// Three threads.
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
    fn parts_are_worked_on_at_once_and_keep_their_order() {
        let all_three = Barrier::new(3);
        let doubled = Threads::three().map(0..300, |part| {
            all_three.wait();
            2 * part
        });
        assert!(doubled.into_iter().eq((0..300).map(|part| 2 * part)));
    }
}
