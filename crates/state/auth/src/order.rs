//! Sorts permissions by key exactly as etcd does, including the order of equal keys.
//!
//! The order of two permissions with the same key decides which one a later grant changes, so etcd
//! and this release must agree on it. etcd uses Go's `sort.Sort`, a pattern-defeating quicksort,
//! which is unstable but deterministic. This module makes the same comparisons and swaps as Go 1.19
//! and later.
//!
//! Go's package `sort` is Copyright 2009 The Go Authors, under the BSD licence that
//! `packaging/notices.txt` reproduces.

use api::authpb::Permission;

/// Ranges up to this length use insertion sort, which is stable.
const INSERTION_SORT_MAX: usize = 12;
/// From this length on, the pivot is the median of nine elements, and a nearly sorted range is
/// repaired before it is partitioned.
const LONG: usize = 50;
/// The number of swaps that choosing a pivot from nine elements takes if they are descending.
const DESCENDING_SWAPS: usize = 12;
/// The most misplaced elements that are moved before a range counts as unsorted.
const MOVED_MAX: usize = 5;

/// Sorts the permissions of a role after one was appended.
pub(crate) fn sort_by_key(permissions: &mut [Permission]) {
    sort(permissions, |a, b| a.key < b.key);
}

fn sort<T>(items: &mut [T], less: impl Fn(&T, &T) -> bool) {
    let length = items.len();
    let bad_pivots = bits(items.len());
    Sorter { items, less }.quicksort(0, length, bad_pivots);
}

/// Returns the bit length of a number.
fn bits(number: usize) -> u32 {
    usize::BITS - number.leading_zeros()
}

/// All ranges are half-open ranges of positions in `items`.
struct Sorter<'a, T, F> {
    items: &'a mut [T],
    less: F,
}

impl<T, F: Fn(&T, &T) -> bool> Sorter<'_, T, F> {
    fn less(&self, a: usize, b: usize) -> bool {
        (self.less)(&self.items[a], &self.items[b])
    }

    fn quicksort(&mut self, mut from: usize, mut to: usize, mut bad_pivots: u32) {
        let mut balanced = true;
        let mut untouched = true;
        loop {
            let length = to - from;
            if length <= INSERTION_SORT_MAX {
                return (from + 1..to).for_each(|at| self.sink(at, from));
            }
            if bad_pivots == 0 {
                return self.heapsort(from, to);
            }

            if !balanced {
                self.break_patterns(from, to);
                bad_pivots -= 1;
            }

            let (mut pivot, swaps) = self.pivot(from, to);
            if swaps == DESCENDING_SWAPS {
                self.items[from..to].reverse();
                pivot = to - 1 - (pivot - from);
            }
            let rising = swaps == 0 || swaps == DESCENDING_SWAPS;
            if balanced && untouched && rising && self.nearly_sorted(from, to) {
                return;
            }

            self.items.swap(from, pivot);
            // The pivot equals the element before the range, so the elements that equal it are
            // split off at once.
            if from > 0 && !self.less(from - 1, from) {
                (from, _) = self.partition(from, to, |this, at| !this.less(from, at));
                continue;
            }

            let (greater, in_place) = self.partition(from, to, |this, at| this.less(at, from));
            let middle = greater - 1;
            self.items.swap(from, middle);
            untouched = in_place;

            // Only the shorter side recurses, which bounds the depth of the stack.
            let left = middle - from;
            let right = to - middle;
            balanced = left.min(right) >= length / 8;
            if left < right {
                self.quicksort(from, middle, bad_pivots);
                from = middle + 1;
            } else {
                self.quicksort(middle + 1, to, bad_pivots);
                to = middle;
            }
        }
    }

    /// Moves an element left while it is less than its predecessor.
    fn sink(&mut self, mut at: usize, floor: usize) {
        while at > floor && self.less(at, at - 1) {
            self.items.swap(at, at - 1);
            at -= 1;
        }
    }

    /// Partitions the elements after the first by `is_left`. Returns the start of the right part,
    /// and whether they were already partitioned.
    fn partition(
        &mut self,
        from: usize,
        to: usize,
        is_left: impl Fn(&Self, usize) -> bool,
    ) -> (usize, bool) {
        let mut low = from + 1;
        let mut high = to;
        let mut in_place = true;
        loop {
            while low < high && is_left(self, low) {
                low += 1;
            }
            while low < high && !is_left(self, high - 1) {
                high -= 1;
            }
            if low == high {
                return (low, in_place);
            }
            in_place = false;
            high -= 1;
            self.items.swap(low, high);
            low += 1;
        }
    }

    /// Moves a few misplaced elements, and returns whether the range is then sorted. Short ranges
    /// are only checked.
    fn nearly_sorted(&mut self, from: usize, to: usize) -> bool {
        let mut at = from + 1;
        for _ in 0..MOVED_MAX {
            while at < to && !self.less(at, at - 1) {
                at += 1;
            }
            if at == to {
                return true;
            }
            if to - from < LONG {
                return false;
            }
            self.items.swap(at, at - 1);
            if at - from >= 2 {
                // Go also compares with elements before the start of the range.
                self.sink(at - 1, 0);
            }
            let mut next = at + 1;
            while next < to && self.less(next, next - 1) {
                self.items.swap(next, next - 1);
                next += 1;
            }
        }
        false
    }

    /// Returns the pivot's position, and the number of swaps that choosing it took.
    fn pivot(&self, from: usize, to: usize) -> (usize, usize) {
        let length = to - from;
        let mut swaps = 0;
        let mut three = [1, 2, 3].map(|quarter| from + length / 4 * quarter);
        if length >= LONG {
            three = three.map(|at| self.median([at - 1, at, at + 1], &mut swaps));
        }
        (self.median(three, &mut swaps), swaps)
    }

    fn median(&self, mut three: [usize; 3], swaps: &mut usize) -> usize {
        for at in [0, 1, 0] {
            if self.less(three[at + 1], three[at]) {
                three.swap(at, at + 1);
                *swaps += 1;
            }
        }
        three[1]
    }

    /// Swaps three elements in the middle with pseudo-random others. The length is the seed.
    fn break_patterns(&mut self, from: usize, to: usize) {
        let length = to - from;
        let mask = (1 << bits(length)) - 1;
        let mut random = length as u64;
        for place in 0..3 {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            let other = random as usize & mask;
            let other = if other < length { other } else { other - length };
            self.items.swap(from + length / 4 * 2 - 1 + place, from + other);
        }
    }

    /// Falls back to heapsort after too many bad pivots.
    fn heapsort(&mut self, from: usize, to: usize) {
        let length = to - from;
        for root in (0..=(length - 1) / 2).rev() {
            self.sift_down(from, root, length);
        }
        for last in (0..length).rev() {
            self.items.swap(from, from + last);
            self.sift_down(from, 0, last);
        }
    }

    fn sift_down(&mut self, from: usize, mut root: usize, length: usize) {
        loop {
            let mut child = 2 * root + 1;
            if child >= length {
                return;
            }
            if child + 1 < length && self.less(from + child, from + child + 1) {
                child += 1;
            }
            if !self.less(from + root, from + child) {
                return;
            }
            self.items.swap(from + root, from + child);
            root = child;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `sorts.txt` has the results of Go 1.26 for inputs with many equal keys. Each line has the
    /// limit of bad pivots, the keys, and the original positions of the sorted keys.
    #[test]
    fn equal_elements_move_as_in_go() {
        let numbers = |text: &str| -> Vec<usize> {
            text.split_whitespace().map(|number| number.parse().unwrap()).collect()
        };
        for line in include_str!("../testdata/sorts.txt").lines() {
            let [bad_pivots, keys, expected] =
                line.split(':').map(numbers).collect::<Vec<_>>().try_into().unwrap();
            let mut items: Vec<_> = keys.into_iter().zip(0..).collect();
            let length = items.len();
            let less = |a: &(usize, usize), b: &(usize, usize)| a.0 < b.0;
            Sorter { items: &mut items, less }.quicksort(0, length, bad_pivots[0] as u32);
            let places: Vec<usize> = items.into_iter().map(|(_, place)| place).collect();
            assert_eq!(places, expected, "{line}");
        }
    }
}
