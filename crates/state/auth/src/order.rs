//! Sorts permissions by key as etcd does, to the place of each among its equals.
//!
//! Which of two permissions with one key stands first decides what a later grant changes, so members
//! of etcd and of this release must agree on it. etcd sorts with Go's `sort.Sort`, a
//! pattern-defeating quicksort: it moves equal elements about, always in the same way. Every
//! comparison and swap here is one of that algorithm, as Go has had it since 1.19.
//!
//! Go's package `sort` is Copyright 2009 The Go Authors, under the BSD licence that
//! `packaging/notices.txt` reproduces.

use api::authpb::Permission;

/// Up to so many elements are sorted by insertion, which keeps the order of equal ones.
const INSERTED_MAX: usize = 12;
/// From this length on, pivots are medians of nine elements, and elements out of place are moved
/// before anything is divided.
const LONG: usize = 50;
/// Exchanges while a pivot of nine elements is found among falling ones.
const FALLING: usize = 12;
/// Elements out of place that are moved before a range is given up as not sorted.
const MOVED_MAX: usize = 5;

/// Sorts the permissions of a role after one was appended.
pub(crate) fn sort_by_key(permissions: &mut [Permission]) {
    sort(permissions, |a, b| a.key < b.key);
}

fn sort<T>(items: &mut [T], less: impl Fn(&T, &T) -> bool) {
    let (length, bad_pivots) = (items.len(), bits(items.len()));
    Sorter { items, less }.quick(0, length, bad_pivots);
}

/// How many bits a number takes.
fn bits(number: usize) -> u32 {
    usize::BITS - number.leading_zeros()
}

/// All ranges are of places in `items`: from the first one up to, not including, the second.
struct Sorter<'a, T, F> {
    items: &'a mut [T],
    less: F,
}

impl<T, F: Fn(&T, &T) -> bool> Sorter<'_, T, F> {
    fn less(&self, a: usize, b: usize) -> bool {
        (self.less)(&self.items[a], &self.items[b])
    }

    fn quick(&mut self, mut from: usize, mut to: usize, mut bad_pivots: u32) {
        let (mut balanced, mut untouched) = (true, true);
        loop {
            let length = to - from;
            if length <= INSERTED_MAX {
                return (from + 1..to).for_each(|at| self.sink(at, from));
            }
            if bad_pivots == 0 {
                return self.heap(from, to);
            }
            if !balanced {
                self.scatter(from, to);
                bad_pivots -= 1;
            }
            let (mut pivot, exchanges) = self.pivot(from, to);
            if exchanges == FALLING {
                self.items[from..to].reverse();
                pivot = to - 1 - (pivot - from);
            }
            let rising = exchanges == 0 || exchanges == FALLING;
            if balanced && untouched && rising && self.nearly_sorted(from, to) {
                return;
            }
            self.items.swap(from, pivot);
            // Nothing here is less than what stands before the range: take the equals out at once.
            if from > 0 && !self.less(from - 1, from) {
                (from, _) = self.divide(from, to, |this, at| !this.less(from, at));
                continue;
            }
            let (greater, in_place) = self.divide(from, to, |this, at| this.less(at, from));
            let middle = greater - 1;
            self.items.swap(from, middle);
            untouched = in_place;
            let (left, right) = (middle - from, to - middle);
            balanced = left.min(right) >= length / 8;
            if left < right {
                self.quick(from, middle, bad_pivots);
                from = middle + 1;
            } else {
                self.quick(middle + 1, to, bad_pivots);
                to = middle;
            }
        }
    }

    /// Moves an element towards the start while it is less than the one before it.
    fn sink(&mut self, mut at: usize, floor: usize) {
        while at > floor && self.less(at, at - 1) {
            self.items.swap(at, at - 1);
            at -= 1;
        }
    }

    /// Brings the elements after the first one that belong to the left before all others. Returns
    /// where the others begin, and whether everything was in place.
    fn divide(
        &mut self,
        from: usize,
        to: usize,
        is_left: impl Fn(&Self, usize) -> bool,
    ) -> (usize, bool) {
        let (mut low, mut high, mut in_place) = (from + 1, to, true);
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

    /// Moves the few elements that are out of place; whether the range is sorted then. Short ranges
    /// are only looked at.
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
                // Go looks beyond the start of the range, too.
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

    /// Where the pivot is, and how many exchanges it took to find it.
    fn pivot(&self, from: usize, to: usize) -> (usize, usize) {
        let length = to - from;
        let mut exchanges = 0;
        let mut three = [1, 2, 3].map(|quarter| from + length / 4 * quarter);
        if length >= LONG {
            three = three.map(|at| self.median([at - 1, at, at + 1], &mut exchanges));
        }
        (self.median(three, &mut exchanges), exchanges)
    }

    fn median(&self, mut three: [usize; 3], exchanges: &mut usize) -> usize {
        for at in [0, 1, 0] {
            if self.less(three[at + 1], three[at]) {
                three.swap(at, at + 1);
                *exchanges += 1;
            }
        }
        three[1]
    }

    /// Exchanges three elements in the middle with others, the same for each length.
    fn scatter(&mut self, from: usize, to: usize) {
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

    /// Sorts by a heap, where too many pivots were bad.
    fn heap(&mut self, from: usize, to: usize) {
        let length = to - from;
        for root in (0..=(length - 1) / 2).rev() {
            self.sift(from, root, length);
        }
        for last in (0..length).rev() {
            self.items.swap(from, from + last);
            self.sift(from, 0, last);
        }
    }

    fn sift(&mut self, from: usize, mut root: usize, length: usize) {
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

    /// `sorts.txt` has what Go 1.26 makes of keys with many equals. A line is the number of bad pivots
    /// after which a heap is used, the keys, and the places that the sorted ones had.
    #[test]
    fn equal_elements_move_as_in_go() {
        let numbers = |text: &str| -> Vec<usize> {
            text.split_whitespace().map(|number| number.parse().unwrap()).collect()
        };
        for line in include_str!("../testdata/sorts.txt").lines() {
            let [bad_pivots, keys, expected] =
                line.split(':').map(numbers).collect::<Vec<_>>().try_into().unwrap();
            let mut items: Vec<_> = keys.into_iter().zip(0..).collect();
            let (length, less) = (items.len(), |a: &(usize, usize), b: &(usize, usize)| a.0 < b.0);
            Sorter { items: &mut items, less }.quick(0, length, bad_pivots[0] as u32);
            let places: Vec<usize> = items.into_iter().map(|(_, place)| place).collect();
            assert_eq!(places, expected, "{line}");
        }
    }
}
