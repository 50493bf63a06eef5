//! A replica of etcd's interval tree, for the permission checks whose result depends on its shape.
//!
//! A range that ends before it starts has no keys, but etcd does not treat it specially. It
//! searches a red-black tree of intervals, and the result depends on the tree's shape and thus on
//! the order of insertion. The result decides whether a transaction is applied, so etcd and this
//! release must agree. The same holds for permissions on such ranges or on the empty key, which old
//! releases of etcd accepted.
//!
//! Source: Cormen and others, "Introduction to Algorithms", chapters 13 and 14.3, with the
//! comparisons of etcd's `pkg/adt`.

use std::cmp::Ordering;

use api::range::KeyRange;
use bytes::Bytes;

/// A bound of an interval. The empty key sorts after all others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Bound {
    is_last: bool,
    key: Bytes,
}

impl Bound {
    fn new(key: Bytes) -> Bound {
        Bound { is_last: key.is_empty(), key }
    }
}

/// An interval from the first bound to the second, which may be smaller.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Interval(Bound, Bound);

impl Interval {
    fn new(range: &KeyRange) -> Interval {
        let start = range.start().clone();
        let end = match range {
            KeyRange::Single(key) => [&key[..], &[0]].concat().into(),
            KeyRange::Span(_, end) => end.clone(),
            KeyRange::From(_) => Bytes::new(),
        };
        Interval(Bound::new(start), Bound::new(end))
    }

    /// Compares this interval with another. Overlapping intervals are `Equal`.
    fn compare(&self, other: &Interval) -> Ordering {
        if self.0 < other.0 && self.1 <= other.0 {
            Ordering::Less
        } else if self.0 >= other.1 {
            Ordering::Greater
        } else {
            Ordering::Equal
        }
    }
}

const LEFT: usize = 0;
const RIGHT: usize = 1;

#[derive(Clone, Debug)]
struct Node {
    interval: Interval,
    /// The greatest end in the subtree.
    max_end: Bound,
    parent: Option<usize>,
    children: [Option<usize>; 2],
    is_red: bool,
}

/// An interval tree that is immutable once built.
#[derive(Clone, Debug, Default)]
pub(crate) struct Intervals {
    nodes: Vec<Node>,
    root: Option<usize>,
}

impl Intervals {
    /// Builds the tree by inserting the ranges in order.
    pub(crate) fn new(ranges: impl Iterator<Item = KeyRange>) -> Intervals {
        let mut tree = Intervals::default();
        for range in ranges {
            tree.insert(Interval::new(&range));
        }
        if let Some(root) = tree.root {
            tree.update_max_end(root);
        }
        tree
    }

    /// Whether etcd would allow a range with these permissions.
    pub(crate) fn allow(&self, range: &KeyRange) -> bool {
        let query = Interval::new(range);
        match range {
            KeyRange::Single(_) => self.intersects(&query),
            KeyRange::Span(..) | KeyRange::From(_) => self.covers(&query),
        }
    }

    /// Whether etcd's search for one overlapping interval finds one.
    fn intersects(&self, query: &Interval) -> bool {
        let mut at = self.root;
        while let Some(node) = at.map(|at| &self.nodes[at]) {
            if query.compare(&node.interval) == Ordering::Equal {
                return true;
            }
            let [left, right] = node.children;
            at = left.filter(|left| self.nodes[*left].max_end > query.0).or(right);
        }
        false
    }

    /// Whether the overlapping intervals that etcd's search finds cover `query` without gaps.
    fn covers(&self, query: &Interval) -> bool {
        let mut found: Option<Interval> = None;
        let is_joined = self.search(self.root, query, &mut |interval| {
            let Some(Interval(_, end)) = &mut found else {
                found = Some(interval.clone());
                return true;
            };
            if *end < interval.0 {
                return false;
            }
            if *end < interval.1 {
                *end = interval.1.clone();
            }
            true
        });
        is_joined && found.is_some_and(|found| found.0 <= query.0 && found.1 >= query.1)
    }

    /// Visits the overlapping intervals of a subtree in order, until `visit` returns false.
    fn search(
        &self,
        at: Option<usize>,
        query: &Interval,
        visit: &mut impl FnMut(&Interval) -> bool,
    ) -> bool {
        let Some(node) = at.map(|at| &self.nodes[at]) else { return true };
        let [left, right] = node.children;
        match query.compare(&node.interval) {
            Ordering::Less => self.search(left, query, visit),
            Ordering::Equal => {
                self.search(left, query, visit)
                    && visit(&node.interval)
                    && self.search(right, query, visit)
            }
            Ordering::Greater => {
                let below = Interval(node.interval.0.clone(), node.max_end.clone());
                below.compare(query) != Ordering::Equal
                    || self.search(left, query, visit) && self.search(right, query, visit)
            }
        }
    }

    fn insert(&mut self, interval: Interval) {
        let new = self.nodes.len();
        let mut parent = None;
        let mut next = self.root;
        while let Some(at) = next {
            parent = next;
            next = self.nodes[at].children[self.side_of(at, &interval)];
        }
        match parent {
            None => self.root = Some(new),
            Some(parent) => {
                let side = self.side_of(parent, &interval);
                self.nodes[parent].children[side] = Some(new);
            }
        }
        let max_end = interval.1.clone();
        self.nodes.push(Node { interval, max_end, parent, children: [None; 2], is_red: true });
        self.balance(new);
    }

    /// Returns the side of a node on which an interval belongs. Equal intervals go right.
    fn side_of(&self, at: usize, interval: &Interval) -> usize {
        if *interval < self.nodes[at].interval { LEFT } else { RIGHT }
    }

    /// Restores the red-black invariants after an insertion.
    fn balance(&mut self, mut at: usize) {
        while let Some(parent) = self.nodes[at].parent.filter(|parent| self.nodes[*parent].is_red) {
            let above = self.nodes[parent].parent.expect("a red node is not the root");
            let side = self.side_below(above, parent);
            let uncle = self.nodes[above].children[1 - side];
            if let Some(uncle) = uncle.filter(|uncle| self.nodes[*uncle].is_red) {
                self.nodes[uncle].is_red = false;
                self.nodes[parent].is_red = false;
                self.nodes[above].is_red = true;
                at = above;
                continue;
            }
            let mut top = parent;
            if self.side_below(parent, at) != side {
                self.rotate(parent, side);
                top = at;
                at = parent;
            }
            self.nodes[top].is_red = false;
            self.nodes[above].is_red = true;
            self.rotate(above, 1 - side);
        }
        let root = self.root.expect("there is a node");
        self.nodes[root].is_red = false;
    }

    fn side_below(&self, parent: usize, child: usize) -> usize {
        if self.nodes[parent].children[LEFT] == Some(child) { LEFT } else { RIGHT }
    }

    /// Rotates a node down towards `side`.
    fn rotate(&mut self, at: usize, side: usize) {
        let child = self.nodes[at].children[1 - side].expect("the side that is too deep has nodes");
        let moved = self.nodes[child].children[side].replace(at);
        self.nodes[at].children[1 - side] = moved;
        if let Some(moved) = moved {
            self.nodes[moved].parent = Some(at);
        }
        let parent = self.nodes[at].parent.replace(child);
        self.nodes[child].parent = parent;
        match parent {
            None => self.root = Some(child),
            Some(parent) => {
                let side = self.side_below(parent, at);
                self.nodes[parent].children[side] = Some(child);
            }
        }
    }

    /// Computes `max_end` for a subtree. The recursion depth is logarithmic.
    fn update_max_end(&mut self, at: usize) -> Bound {
        for child in self.nodes[at].children.into_iter().flatten() {
            let max_end = self.update_max_end(child);
            let own = &mut self.nodes[at].max_end;
            if max_end > *own {
                *own = max_end;
            }
        }
        self.nodes[at].max_end.clone()
    }
}
