//! A map from key ranges to values, which finds the ranges that contain a key.
//!
//! It is an AVL tree ordered by (start, end). Each node stores the largest end in its subtree, so a
//! lookup skips subtrees whose ranges all end at or before the key. A lookup that finds k of n
//! ranges visits O(log n + k log n) nodes.
//!
//! Invariants: the heights of siblings differ by at most one, `max_end` is the largest end in the
//! subtree, and no two nodes have the same range.

use std::cmp::Ordering;

use api::range::KeyRange;
use bytes::Bytes;
use invariant::{Checked, ensure};

/// The exclusive end of a range. `Never` sorts last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Bytes),
    Never,
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            End::Before(end) => key < &end[..],
            End::Never => true,
        }
    }
}

/// A range as `[start, end)`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Interval {
    start: Bytes,
    end: End,
}

impl Interval {
    fn new(range: &KeyRange) -> Interval {
        let (start, end) = match range {
            KeyRange::Single(key) => {
                let mut end = key.to_vec();
                end.push(0);
                (key, End::Before(end.into()))
            }
            KeyRange::Span(start, end) => (start, End::Before(end.clone())),
            KeyRange::From(start) => (start, End::Never),
        };
        Interval { start: start.clone(), end }
    }
}

type Link<V> = Option<Box<Node<V>>>;

#[derive(Debug)]
struct Node<V> {
    interval: Interval,
    value: V,
    max_end: End,
    height: u8,
    left: Link<V>,
    right: Link<V>,
}

#[derive(Debug)]
pub(crate) struct IntervalMap<V> {
    root: Link<V>,
}

impl<V> IntervalMap<V> {
    pub(crate) fn new() -> IntervalMap<V> {
        IntervalMap { root: None }
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// Returns the value of exactly this range, and inserts it with `make` if it is missing.
    pub(crate) fn entry(&mut self, range: &KeyRange, make: impl FnOnce() -> V) -> &mut V {
        let interval = Interval::new(range);
        if find(&mut self.root, &interval).is_none() {
            self.root = Some(insert(self.root.take(), interval.clone(), make()));
        }
        find(&mut self.root, &interval).expect("the range was there or has just been put")
    }

    pub(crate) fn get(&self, range: &KeyRange) -> Option<&V> {
        let interval = Interval::new(range);
        let mut node = self.root.as_ref()?;
        while node.interval != interval {
            let next = if interval < node.interval { &node.left } else { &node.right };
            node = next.as_ref()?;
        }
        Some(&node.value)
    }

    pub(crate) fn get_mut(&mut self, range: &KeyRange) -> Option<&mut V> {
        find(&mut self.root, &Interval::new(range))
    }

    pub(crate) fn remove(&mut self, range: &KeyRange) -> Option<V> {
        let mut removed = None;
        self.root = remove(self.root.take(), &Interval::new(range), &mut removed);
        removed
    }

    /// Whether any range contains `key`. It follows one path, however many do.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        let reaches = |node: &Node<V>| node.max_end.is_after(key);
        let mut link = &self.root;
        while let Some(node) = link.as_deref().filter(|node| reaches(node)) {
            if node.interval.start > key {
                link = &node.left;
            } else if node.interval.end.is_after(key) || node.left.as_deref().is_some_and(reaches) {
                return true;
            } else {
                link = &node.right;
            }
        }
        false
    }

    /// Visits the value of every range that contains `key`.
    pub(crate) fn stab(&self, key: &[u8], visit: &mut impl FnMut(&V)) {
        stab(&self.root, key, visit);
    }

    /// Checks the tree, and returns its values.
    pub(crate) fn check_invariants(&self) -> Checked<Vec<&V>> {
        let mut nodes = Vec::new();
        check(&self.root, &mut nodes)?;
        ensure!(nodes.is_sorted_by(|a, b| a.interval < b.interval), "ranges ascend");
        Ok(nodes.into_iter().map(|node| &node.value).collect())
    }
}

/// Checks each node of a subtree against its children, and lists the nodes from left to right.
fn check<'a, V>(link: &'a Link<V>, nodes: &mut Vec<&'a Node<V>>) -> Checked {
    let Some(node) = link else { return Ok(()) };
    check(&node.left, nodes)?;
    nodes.push(node);
    check(&node.right, nodes)?;

    let left = height(&node.left);
    let right = height(&node.right);
    ensure!(left.abs_diff(right) <= 1, "the tree is balanced", left, right);
    ensure!(node.height == 1 + left.max(right), "a node knows its height", node.interval);

    let ends = node.left.iter().chain(&node.right).map(|child| &child.max_end);
    let max_end = ends.fold(&node.interval.end, Ord::max);
    ensure!(node.max_end == *max_end, "a node knows the largest end below it", node.interval);
    Ok(())
}

fn find<'a, V>(link: &'a mut Link<V>, interval: &Interval) -> Option<&'a mut V> {
    let node = link.as_mut()?;
    match interval.cmp(&node.interval) {
        Ordering::Less => find(&mut node.left, interval),
        Ordering::Greater => find(&mut node.right, interval),
        Ordering::Equal => Some(&mut node.value),
    }
}

fn stab<V>(link: &Link<V>, key: &[u8], visit: &mut impl FnMut(&V)) {
    let Some(node) = link else { return };
    if !node.max_end.is_after(key) {
        return;
    }
    stab(&node.left, key, visit);
    if node.interval.start <= key {
        if node.interval.end.is_after(key) {
            visit(&node.value);
        }
        stab(&node.right, key, visit);
    }
}

/// Inserts a range that is not in the tree.
fn insert<V>(link: Link<V>, interval: Interval, value: V) -> Box<Node<V>> {
    let Some(mut node) = link else {
        let max_end = interval.end.clone();
        return Box::new(Node { interval, value, max_end, height: 1, left: None, right: None });
    };
    match interval.cmp(&node.interval) {
        Ordering::Less => node.left = Some(insert(node.left.take(), interval, value)),
        Ordering::Greater => node.right = Some(insert(node.right.take(), interval, value)),
        Ordering::Equal => panic!("interval map: a range is put twice"),
    }
    balance(node)
}

fn remove<V>(link: Link<V>, interval: &Interval, removed: &mut Option<V>) -> Link<V> {
    let mut node = link?;
    match interval.cmp(&node.interval) {
        Ordering::Less => node.left = remove(node.left.take(), interval, removed),
        Ordering::Greater => node.right = remove(node.right.take(), interval, removed),
        Ordering::Equal => {
            let Node { value, left, right, .. } = *node;
            *removed = Some(value);
            return join(left, right);
        }
    }
    Some(balance(node))
}

/// Joins the two children of a removed node.
fn join<V>(left: Link<V>, right: Link<V>) -> Link<V> {
    let Some(right) = right else { return left };
    let (rest, mut first) = take_first(right);
    first.left = left;
    first.right = rest;
    Some(balance(first))
}

/// Splits the leftmost node off.
fn take_first<V>(mut node: Box<Node<V>>) -> (Link<V>, Box<Node<V>>) {
    match node.left.take() {
        None => (node.right.take(), node),
        Some(left) => {
            let (rest, first) = take_first(left);
            node.left = rest;
            (Some(balance(node)), first)
        }
    }
}

fn height<V>(link: &Link<V>) -> u8 {
    link.as_ref().map_or(0, |node| node.height)
}

/// Recomputes `height` and `max_end` after a child has changed.
fn refresh<V>(node: &mut Node<V>) {
    node.height = 1 + height(&node.left).max(height(&node.right));
    let children = node.left.iter().chain(&node.right).map(|child| &child.max_end);
    let max_end = children.fold(&node.interval.end, |a, b| a.max(b));
    node.max_end = max_end.clone();
}

/// Restores the invariants of a node whose children are valid and differ by at most two in height.
fn balance<V>(mut node: Box<Node<V>>) -> Box<Node<V>> {
    let left = height(&node.left);
    let right = height(&node.right);
    debug_assert!(left.abs_diff(right) <= 2, "one rotation can balance a node");

    if left > right + 1 {
        let child = node.left.take().expect("a taller side is not empty");
        let inner_is_taller = height(&child.right) > height(&child.left);
        node.left = Some(if inner_is_taller { rotate_left(child) } else { child });
        return rotate_right(node);
    }
    if right > left + 1 {
        let child = node.right.take().expect("a taller side is not empty");
        let inner_is_taller = height(&child.left) > height(&child.right);
        node.right = Some(if inner_is_taller { rotate_right(child) } else { child });
        return rotate_left(node);
    }
    refresh(&mut node);
    node
}

fn rotate_left<V>(mut node: Box<Node<V>>) -> Box<Node<V>> {
    let mut top = node.right.take().expect("rotated towards a side that is not empty");
    node.right = top.left.take();
    refresh(&mut node);
    top.left = Some(node);
    refresh(&mut top);
    top
}

fn rotate_right<V>(mut node: Box<Node<V>>) -> Box<Node<V>> {
    let mut top = node.left.take().expect("rotated towards a side that is not empty");
    node.left = top.right.take();
    refresh(&mut node);
    top.right = Some(node);
    refresh(&mut top);
    top
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn root(map: &mut IntervalMap<()>) -> &mut Node<()> {
        map.root.as_mut().unwrap()
    }

    #[test]
    fn a_damaged_tree_fails_the_check() {
        let intact = || {
            let mut map = IntervalMap::new();
            for key in 0..7_u8 {
                map.entry(&KeyRange::Single(vec![key].into()), || ());
            }
            map
        };

        invariant::assert_detects(
            intact,
            |it| it.check_invariants().map(drop),
            &[
                ("ranges ascend", |it| root(it).interval.start.clear()),
                ("the tree is balanced", |it| root(it).left = None),
                ("a node knows its height", |it| root(it).height += 1),
                ("a node knows the largest end below it", |it| root(it).max_end = End::Never),
            ],
        );
    }

    fn key() -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(prop_oneof![Just(0u8), Just(1), Just(b'a'), Just(0xff)], 0..4)
            .prop_map(Bytes::from)
    }

    fn range() -> impl Strategy<Value = KeyRange> {
        prop_oneof![
            key().prop_map(KeyRange::Single),
            key().prop_map(KeyRange::From),
            (key(), key()).prop_map(|(start, end)| KeyRange::Span(start, end)),
            key().prop_map(|start| KeyRange::new(start.clone(), api::range::prefix_end(&start))),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]

        #[test]
        fn lookups_match_a_linear_scan(
            steps in proptest::collection::vec((range(), any::<bool>()), 1..120),
            keys in proptest::collection::vec(key(), 1..20),
        ) {
            let mut map = IntervalMap::new();
            let mut model: Vec<(KeyRange, usize)> = Vec::new();
            for (number, (range, add)) in steps.into_iter().enumerate() {
                let at = model.iter().position(|(known, _)| *known == range
                    || Interval::new(known) == Interval::new(&range));
                match (add, at) {
                    (true, None) => {
                        prop_assert_eq!(*map.entry(&range, || number), number);
                        model.push((range, number));
                    }
                    (true, Some(at)) => {
                        prop_assert_eq!(*map.entry(&range, || number), model[at].1);
                    }
                    (false, at) => {
                        let known = at.map(|at| model.swap_remove(at).1);
                        prop_assert_eq!(map.remove(&range), known);
                    }
                }
                map.check_invariants().unwrap();
                prop_assert_eq!(map.is_empty(), model.is_empty());
            }
            for key in keys {
                let mut found = Vec::new();
                map.stab(&key, &mut |number| found.push(*number));
                found.sort_unstable();
                let mut expected: Vec<usize> = model.iter()
                    .filter(|(range, _)| range.contains(&key)).map(|(_, number)| *number).collect();
                expected.sort_unstable();
                prop_assert_eq!(map.covers(&key), !expected.is_empty());
                prop_assert_eq!(found, expected);
            }
        }
    }

    #[test]
    fn stays_shallow_when_ranges_come_in_order() {
        let mut map = IntervalMap::new();
        let key = |n: u32| Bytes::from(format!("{n:06}"));
        for n in 0..5000 {
            map.entry(&KeyRange::Span(key(n), key(n + 3)), || n);
        }
        assert!(height(&map.root) <= 14);
        let mut found = Vec::new();
        map.stab(b"002500", &mut |n| found.push(*n));
        assert_eq!(found, [2498, 2499, 2500]);
        for n in 0..4999 {
            assert_eq!(map.remove(&KeyRange::Span(key(n), key(n + 3))), Some(n));
        }
        map.check_invariants().unwrap();
        assert_eq!(height(&map.root), 1);
    }
}
