//! The versions of a key before its newest one.
//!
//! They form a tree that grows at its newest end, and that compactions cut at its oldest end. Its
//! nodes are shared, so a clone takes constant time, and a change to a clone copies only one path.
//! Most keys have just one [`leaf`], which needs no allocation while it is short.
//!
//! Invariants:
//! - Versions ascend by revision, within and across the children of a branch.
//! - A branch has at least two children, which are lower than it and not empty.

mod leaf;
#[cfg(test)]
mod tests;

use std::{iter, mem, sync::Arc};

use api::ids::Revision;
use invariant::{Checked, ensure};

use super::{Version, table::reserve_gradually};

/// The longest leaf that fits into the space of the other variants.
const INLINE_BYTES: usize = 21;
/// The allocation of a leaf grows in steps of this size.
const GROWTH_BYTES: usize = 32;
const CHILDREN_MAX: usize = 32;

#[derive(Clone, Debug)]
pub(super) enum Older {
    /// A leaf of `versions` versions in the first `used` bytes.
    Inline { versions: u8, used: u8, bytes: [u8; INLINE_BYTES] },
    /// The same, for a longer leaf.
    Shared { versions: u8, used: u8, bytes: Arc<[u8]> },
    /// A leaf has the height 0.
    Branch { height: u8, versions: usize, children: Arc<Vec<Child>> },
}

#[derive(Clone, Debug)]
pub(super) struct Child {
    /// The revision of its oldest version. That of a first child is not used.
    oldest: Revision,
    node: Older,
}

impl Child {
    fn of(version: Version) -> Child {
        Child { oldest: version.revision(), node: Older::of(version) }
    }
}

impl Default for Older {
    fn default() -> Older {
        Older::Inline { versions: 0, used: 0, bytes: [0; INLINE_BYTES] }
    }
}

impl Older {
    pub(super) fn of(version: Version) -> Older {
        let mut older = Older::default();
        older.push(version);
        older
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Older::Inline { versions, .. } | Older::Shared { versions, .. } => (*versions).into(),
            Older::Branch { versions, .. } => *versions,
        }
    }

    /// Returns the newest version below `end`.
    pub(super) fn last_before(&self, end: Revision) -> Option<Version> {
        let (leaf, _) = self.last_leaf(|oldest| oldest < end);
        leaf::decode(leaf).find(|version| version.revision() < end)
    }

    /// Returns the versions from `start` on, in ascending order.
    pub(super) fn since(&self, start: Revision) -> impl Iterator<Item = Version> + use<'_> {
        let mut next = Some(start);
        let mut decoded = Vec::new();
        iter::from_fn(move || {
            while decoded.is_empty() {
                let start = next?;
                let leaf;
                (leaf, next) = self.last_leaf(|oldest| oldest <= start);
                decoded.reserve(leaf.len() / 2);
                decoded.extend(leaf::decode(leaf).take_while(|it| it.revision() >= start));
            }
            decoded.pop()
        })
    }

    /// Returns the last leaf whose oldest revision passes `test`, or else the first leaf. Also
    /// returns the oldest revision of the leaf that follows it.
    fn last_leaf(&self, test: impl Fn(Revision) -> bool) -> (&[u8], Option<Revision>) {
        let mut node = self;
        let mut next = None;
        while let Older::Branch { children, .. } = node {
            let at = children[1..].partition_point(|child| test(child.oldest));
            next = children.get(at + 1).map(|child| child.oldest).or(next);
            node = &children[at].node;
        }
        (node.leaf(), next)
    }

    fn leaf(&self) -> &[u8] {
        match self {
            Older::Inline { used, bytes, .. } => &bytes[..(*used).into()],
            Older::Shared { used, bytes, .. } => &bytes[..(*used).into()],
            Older::Branch { .. } => unreachable!("callers descend to a leaf first"),
        }
    }

    /// Adds a version that is newer than all others.
    pub(super) fn push(&mut self, version: Version) {
        let fits = self.push_below(version, u8::MAX);
        assert!(fits, "the root can grow to any height");
    }

    /// Adds a version, unless this node would have to reach the height of its parent for that.
    fn push_below(&mut self, version: Version, parent_height: u8) -> bool {
        if self.push_within(version) {
            return true;
        }

        let height = if let Older::Branch { height, .. } = self { *height + 1 } else { 1 };
        if height == parent_height {
            return false;
        }

        let versions = self.len() + 1;
        let full = Child { oldest: Revision::default(), node: mem::take(self) };
        let children = Arc::new(vec![full, Child::of(version)]);
        *self = Older::Branch { height, versions, children };
        true
    }

    /// Adds a version, unless this node is full at its present height.
    fn push_within(&mut self, version: Version) -> bool {
        let Older::Branch { height, versions, children } = self else {
            let mut buffer = [0; size_of::<leaf::Buffer>()];
            let Some(leaf) = leaf::extended(self.leaf(), version, &mut buffer) else {
                return false;
            };
            self.set_leaf(leaf, self.len() as u8 + 1);
            return true;
        };

        let children = Arc::make_mut(children);
        let last = children.last_mut().expect("a branch has children");
        if !last.node.push_below(version, *height) {
            if children.len() == CHILDREN_MAX {
                return false;
            }
            reserve_gradually(children, 1);
            children.push(Child::of(version));
        }
        *versions += 1;
        true
    }

    fn set_leaf(&mut self, leaf: &[u8], versions: u8) {
        if leaf.len() <= INLINE_BYTES {
            *self = Older::inline(leaf, versions);
            return;
        }

        let capacity = leaf.len().next_multiple_of(GROWTH_BYTES);
        let mut bytes = match mem::take(self) {
            Older::Shared { bytes, .. } if bytes.len() == capacity => bytes,
            _ => iter::repeat_n(0, capacity).collect(),
        };
        Arc::make_mut(&mut bytes)[..leaf.len()].copy_from_slice(leaf);
        *self = Older::Shared { versions, used: leaf.len() as u8, bytes };
    }

    fn inline(leaf: &[u8], versions: u8) -> Older {
        let mut bytes = [0; INLINE_BYTES];
        bytes[..leaf.len()].copy_from_slice(leaf);
        Older::Inline { versions, used: leaf.len() as u8, bytes }
    }

    /// Removes the versions below `end`.
    pub(super) fn remove_before(&mut self, end: Revision) {
        let Older::Branch { versions, children, .. } = self else { return self.cut_leaf(end) };

        let children = Arc::make_mut(children);
        let partial = children[1..].partition_point(|child| child.oldest <= end);
        children[partial].node.remove_before(end);
        let is_emptied = children[partial].node.len() == 0;
        children.drain(..partial + usize::from(is_emptied));

        *versions = children.iter().map(|child| child.node.len()).sum();
        if children.len() < 2 {
            *self = children.pop().map(|child| child.node).unwrap_or_default();
        }
    }

    /// Removes a leaf's versions below `end`. It allocates nothing, because a compaction would
    /// otherwise move every key's leaf while the allocator still holds the pages of the old ones.
    fn cut_leaf(&mut self, end: Revision) {
        let leaf = self.leaf();
        let mut decoder = leaf::decode(leaf);
        let mut kept = 0;
        let mut length = 0;
        while decoder.next().is_some_and(|version| version.revision() >= end) {
            kept += 1;
            length = leaf.len() - decoder.rest.len();
        }

        match self {
            Older::Shared { versions, used, .. } if length > INLINE_BYTES => {
                *versions = kept;
                *used = length as u8;
            }
            _ => *self = Older::inline(&self.leaf()[..length], kept),
        }
    }

    pub(super) fn check_invariants(&self) -> Checked {
        self.check_shape()?;
        let revisions = self.since(Revision::default()).map(|version| version.revision());
        ensure!(revisions.is_sorted_by(|a, b| a < b), "older versions ascend");
        Ok(())
    }

    /// Checks a node and those below it, and returns its height.
    fn check_shape(&self) -> Checked<u8> {
        let Older::Branch { height, versions, children } = self else {
            ensure!(leaf::decode(self.leaf()).count() == self.len(), "a leaf counts its versions");
            return Ok(0);
        };
        ensure!((2..=CHILDREN_MAX).contains(&children.len()), "a branch's size is bounded");

        for (at, Child { oldest, node }) in children.iter().enumerate() {
            ensure!(node.check_shape()? < *height, "a child is lower than its branch");
            let first = leaf::decode(node.last_leaf(|_| false).0).last();
            let is_known = first.is_some_and(|first| at == 0 || first.revision() == *oldest);
            ensure!(is_known, "a branch knows where its children begin", oldest, first);
        }

        let below: usize = children.iter().map(|child| child.node.len()).sum();
        ensure!(*versions == below, "a branch counts its versions", versions, below);
        Ok(*height)
    }
}
