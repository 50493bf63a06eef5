//! The ranges of a user's permissions as etcd searches them, for the questions whose answer hangs on
//! how it searches.
//!
//! A range that ends before it starts has no keys, and etcd neither allows nor refuses it as such: it
//! looks for permissions around it in a red-black tree of intervals, and what it meets there depends
//! on the shape of the tree, hence on the order in which the permissions were inserted. The answer
//! decides whether a transaction is applied, so members of etcd and of this release must give the
//! same one. The same goes for permissions on such ranges, and on the empty key, which old releases
//! of etcd let pass.
//!
//! Source: Cormen and others, "Introduction to Algorithms", chapters 13 and 14.3, with the comparisons
//! of etcd's `pkg/adt`.

use std::cmp::Ordering;

use api::range::KeyRange;
use bytes::Bytes;

/// An end of an interval. The empty one is greater than every other: no key is beyond it.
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

/// From the first bound up to the second, which may be less.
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

    /// Where this one lies as seen from another; `Equal` if they overlap.
    fn lies(&self, other: &Interval) -> Ordering {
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
    reach: Bound,
    parent: Option<usize>,
    children: [Option<usize>; 2],
    is_red: bool,
}

/// A tree that is made once and only searched then.
#[derive(Clone, Debug, Default)]
pub(crate) struct Intervals {
    nodes: Vec<Node>,
    root: Option<usize>,
}

impl Intervals {
    /// The tree that these ranges make when they are inserted one after the other.
    pub(crate) fn new(ranges: impl Iterator<Item = KeyRange>) -> Intervals {
        let mut tree = Intervals::default();
        for range in ranges {
            tree.insert(Interval::new(&range));
        }
        if let Some(root) = tree.root {
            tree.measure(root);
        }
        tree
    }

    /// Whether etcd allows a range by these permissions.
    pub(crate) fn allow(&self, range: &KeyRange) -> bool {
        let asked = Interval::new(range);
        match range {
            KeyRange::Single(_) => self.meets(&asked),
            KeyRange::Span(..) | KeyRange::From(_) => self.covers(&asked),
        }
    }

    /// Whether a search for one interval that overlaps ends at one.
    fn meets(&self, asked: &Interval) -> bool {
        let mut at = self.root;
        while let Some(node) = at.map(|at| &self.nodes[at]) {
            if asked.lies(&node.interval) == Ordering::Equal {
                return true;
            }
            let [left, right] = node.children;
            at = left.filter(|left| self.nodes[*left].reach > asked.0).or(right);
        }
        false
    }

    /// Whether the intervals that a search finds join each other from start to end.
    fn covers(&self, asked: &Interval) -> bool {
        let mut found: Option<Interval> = None;
        let is_joined = self.search(self.root, asked, &mut |interval| {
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
        is_joined && found.is_some_and(|found| found.0 <= asked.0 && found.1 >= asked.1)
    }

    /// Shows the overlapping intervals below a node, in order, until `see` has enough.
    fn search(
        &self,
        at: Option<usize>,
        asked: &Interval,
        see: &mut impl FnMut(&Interval) -> bool,
    ) -> bool {
        let Some(node) = at.map(|at| &self.nodes[at]) else { return true };
        let [left, right] = node.children;
        match asked.lies(&node.interval) {
            Ordering::Less => self.search(left, asked, see),
            Ordering::Equal => {
                self.search(left, asked, see)
                    && see(&node.interval)
                    && self.search(right, asked, see)
            }
            Ordering::Greater => {
                let below = Interval(node.interval.0.clone(), node.reach.clone());
                below.lies(asked) != Ordering::Equal
                    || self.search(left, asked, see) && self.search(right, asked, see)
            }
        }
    }

    fn insert(&mut self, interval: Interval) {
        let new = self.nodes.len();
        let (mut parent, mut next) = (None, self.root);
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
        let reach = interval.1.clone();
        self.nodes.push(Node { interval, reach, parent, children: [None; 2], is_red: true });
        self.balance(new);
    }

    /// On which side of a node an interval belongs: equal ones to the right.
    fn side_of(&self, at: usize, interval: &Interval) -> usize {
        if *interval < self.nodes[at].interval { LEFT } else { RIGHT }
    }

    /// Restores the colours after a red node was put below another.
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
                (top, at) = (at, parent);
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

    /// Puts a node below its child of the other side, on this side of it.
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

    /// Finds out how far each subtree reaches. The depth is logarithmic.
    fn measure(&mut self, at: usize) -> Bound {
        for child in self.nodes[at].children.into_iter().flatten() {
            let reach = self.measure(child);
            let own = &mut self.nodes[at].reach;
            if reach > *own {
                *own = reach;
            }
        }
        self.nodes[at].reach.clone()
    }
}
