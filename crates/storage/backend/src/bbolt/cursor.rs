//! Iterates over a bucket in key order.
//!
//! A cursor holds one page per level of the tree. It requires strictly ascending keys, so a tree
//! that references a page twice causes an error instead of an endless loop.

use crate::bbolt::{Error, Reader, bucket::Root, error::corrupt, node::Node};

/// The deepest tree that is accepted. Real trees have fewer than ten levels.
pub(crate) const DEPTH_MAX: usize = 32;
/// The number of children of a branch that are read ahead together.
const AHEAD: usize = 64;

pub struct Cursor<'d> {
    reader: Reader<'d>,
    root: Root,
    /// The path from the root to a leaf, with the index of the current child of each branch and of
    /// the leaf's next element. It is empty before the first step and after the last entry.
    stack: Vec<(Node, usize)>,
    /// Whether the cursor has not moved yet.
    fresh: bool,
    /// The last key of the previous leaf, or empty in the first leaf.
    last: Vec<u8>,
    spare: Node,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'c> {
    /// The key, or the name of a bucket.
    pub key: &'c [u8],
    /// The value, or the encoded bucket if `is_bucket` is set.
    pub value: &'c [u8],
    pub is_bucket: bool,
    /// The page that holds the entry, or 0 in an inline bucket.
    pub page: u64,
}

impl<'d> Cursor<'d> {
    pub(crate) fn new(reader: Reader<'d>, root: Root) -> Cursor<'d> {
        let stack = Vec::new();
        let last = Vec::new();
        let spare = Node::default();
        Cursor { reader, root, stack, fresh: true, last, spare }
    }

    /// Moves before the first entry whose key is not below `key`.
    pub fn seek(&mut self, key: &[u8]) -> Result<(), Error> {
        self.stack.clear();
        self.last.clear();
        self.fresh = false;
        self.push_root()?;
        loop {
            let (node, at) = self.stack.last_mut().expect("the root was pushed");
            if node.is_leaf {
                *at = node.partition(|own| own < key);
                return Ok(());
            }
            *at = node.partition(|own| own <= key).saturating_sub(1);
            let child = node.child(*at);
            self.push(child)?;
        }
    }

    #[expect(clippy::should_implement_trait, reason = "the entry borrows from the cursor")]
    pub fn next(&mut self) -> Result<Option<Entry<'_>>, Error> {
        if !self.settle()? {
            return Ok(None);
        }
        let (node, at) = self.stack.last_mut().expect("settled on a leaf");
        let index = *at;
        let key = node.key(index);
        let before = if index == 0 { &self.last[..] } else { node.key(index - 1) };
        // Keys are never empty, so `last` is empty only before the first entry.
        if before >= key {
            return Err(corrupt(node.id, "keys do not ascend"));
        }
        *at += 1;
        let value = node.value(index);
        let is_bucket = node.is_bucket(index);
        Ok(Some(Entry { key, value, is_bucket, page: node.id }))
    }

    /// Advances until the top of the stack is a leaf with an unread entry. Returns false at the
    /// end.
    fn settle(&mut self) -> Result<bool, Error> {
        if self.fresh {
            self.fresh = false;
            self.push_root()?;
        }

        loop {
            let Some((node, at)) = self.stack.last_mut() else { return Ok(false) };
            if *at < node.count {
                if node.is_leaf {
                    return Ok(true);
                }
                if at.is_multiple_of(AHEAD) {
                    let mut pages = (*at..node.count).take(AHEAD).map(|index| node.child(index));
                    self.reader.source.read_ahead(&mut pages, self.reader.meta.page_size.into());
                }
                let child = node.child(*at);
                self.push(child)?;
                continue;
            }

            // The node is exhausted, so its parent moves on.
            if node.is_leaf && node.count > 0 {
                self.last.clear();
                self.last.extend_from_slice(node.key(node.count - 1));
            }
            self.spare = self.stack.pop().expect("there is a top").0;
            if let Some((_, parent_at)) = self.stack.last_mut() {
                *parent_at += 1;
            }
        }
    }

    fn push_root(&mut self) -> Result<(), Error> {
        let spare = std::mem::take(&mut self.spare);
        let node = match &self.root {
            Root::Page(id) => Node::read(&mut self.reader, *id, spare)?,
            Root::Inline(image) => Node::inline(image, spare)?,
        };
        if !node.is_leaf && node.count == 0 {
            return Err(corrupt(node.id, "branch page has no children"));
        }
        self.stack.push((node, 0));
        Ok(())
    }

    fn push(&mut self, id: u64) -> Result<(), Error> {
        if self.stack.len() == DEPTH_MAX {
            return Err(corrupt(id, "the tree is too deep"));
        }
        let node = Node::read(&mut self.reader, id, std::mem::take(&mut self.spare))?;
        if node.count == 0 {
            return Err(corrupt(id, "page below a branch is empty"));
        }
        self.stack.push((node, 0));
        Ok(())
    }
}
