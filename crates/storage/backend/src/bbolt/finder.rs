//! Looks up many keys of one file. It keeps the branch pages that it has read, which are about one
//! hundredth of the file, so that a lookup reads at most its leaf.

use std::{collections::BTreeMap, mem};

use crate::bbolt::{Bucket, DEPTH_MAX, Error, Node, Reader, Root, error::corrupt};

/// All branch pages are forgotten when they exceed this size.
const BRANCH_BYTES_MAX: u64 = 64 << 20;

#[derive(Default)]
pub struct Finder {
    branches: BTreeMap<u64, Node>,
    branch_bytes: u64,
    /// The leaf of the last lookup.
    leaf: Node,
}

impl Finder {
    /// Works like [`Bucket::get`]. All buckets must be of the same file.
    pub fn get(&mut self, bucket: &Bucket<'_>, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let Root::Page(mut id) = bucket.root else { return bucket.get(key) };
        for _ in 0..DEPTH_MAX {
            let node = self.node(bucket, id)?;
            if node.count == 0 {
                return Ok(None);
            }
            let at = node.partition(|own| own <= key).saturating_sub(1);
            if node.is_leaf {
                let is_found = node.key(at) == key && !node.is_bucket(at);
                return Ok(is_found.then(|| node.value(at).to_vec()));
            }
            id = node.child(at);
        }
        Err(corrupt(id, "the tree is too deep"))
    }

    fn node(&mut self, bucket: &Bucket<'_>, id: u64) -> Result<&Node, Error> {
        let is_known = self.branches.contains_key(&id) || self.leaf.is_leaf && self.leaf.id == id;
        if !is_known {
            let mut reader = Reader::new(bucket.source, bucket.meta);
            let node = Node::read(&mut reader, id, mem::take(&mut self.leaf))?;
            match node.is_leaf {
                true => self.leaf = node,
                false => self.keep(node, bucket.meta.page_size.into()),
            }
        }
        Ok(self.branches.get(&id).unwrap_or(&self.leaf))
    }

    fn keep(&mut self, branch: Node, page_size: u64) {
        if self.branch_bytes > BRANCH_BYTES_MAX {
            *self = Finder::default();
        }
        self.branch_bytes += (u64::from(branch.overflow) + 1) * page_size;
        self.branches.insert(branch.id, branch);
    }
}
