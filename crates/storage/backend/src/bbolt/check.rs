//! bbolt's consistency check. Every page must be free or reachable exactly once, keys must be
//! sorted, and a child's keys must lie in the range that its parent gives it.

use crate::bbolt::{
    Db, Error, Meta, NO_FREELIST, Reader, Source,
    bucket::Root,
    cursor::DEPTH_MAX,
    error::corrupt,
    node::Node,
    page::{FREELIST, HEADER_BYTES, Header, u64_at},
};

/// The deepest nesting of buckets that is accepted. etcd does not nest them.
const BUCKET_DEPTH_MAX: usize = 8;

impl<S: Source> Db<S> {
    /// Reads every page and reports each defect, with bbolt's message if it has one. Only an I/O
    /// error stops the check early.
    pub fn check(&self, report: &mut dyn FnMut(String)) -> Result<(), Error> {
        check(Reader::new(&self.source, &self.meta), report)
    }
}

fn check<'d>(reader: Reader<'d>, report: &'d mut dyn FnMut(String)) -> Result<(), Error> {
    let Meta { high_water: pages, root, .. } = *reader.meta;
    let reached = Pages::new(pages);
    let mut walk = Walk { reader, spare: Node::default(), reached, freed: None, report };
    walk.reached.insert(0);
    walk.reached.insert(1);
    walk.freelist()?;
    walk.tree(root, 0)?;

    let Walk { reached, freed, report, .. } = walk;
    // If the file has no freelist, every unreachable page is free.
    let Some(freed) = freed else { return Ok(()) };
    for id in (0..pages).filter(|id| !reached.contains(*id) && !freed.contains(*id)) {
        report(format!("page {id}: unreachable unfreed"));
    }
    Ok(())
}

/// A bitset of page IDs below `len`.
struct Pages {
    bits: Vec<u64>,
    len: u64,
}

impl Pages {
    fn new(len: u64) -> Pages {
        Pages { bits: vec![0; len.div_ceil(64) as usize], len }
    }

    fn contains(&self, id: u64) -> bool {
        id < self.len && self.bits[(id / 64) as usize] & (1 << (id % 64)) != 0
    }

    /// Returns false if the ID is already present or out of bounds.
    fn insert(&mut self, id: u64) -> bool {
        if id >= self.len || self.contains(id) {
            return false;
        }
        self.bits[(id / 64) as usize] |= 1 << (id % 64);
        true
    }
}

struct Walk<'d> {
    reader: Reader<'d>,
    /// The last leaf, whose buffer the next page reuses.
    spare: Node,
    reached: Pages,
    /// `None` when the file has no freelist.
    freed: Option<Pages>,
    report: &'d mut dyn FnMut(String),
}

impl Walk<'_> {
    /// Reads the freelist in chunks, because it can list every page of the file.
    fn freelist(&mut self) -> Result<(), Error> {
        let meta = self.reader.meta;
        if meta.freelist == NO_FREELIST {
            return Ok(());
        }

        self.freed = Some(Pages::new(meta.high_water));

        let id = meta.freelist;
        let page_size = u64::from(meta.page_size);
        let mut bytes = [0; HEADER_BYTES + 8];
        self.reader.read_at(id * page_size, &mut bytes)?;
        let header = Header::decode(&bytes);
        let pages = u64::from(header.overflow) + 1;
        if header.id != id || header.flags != FREELIST || pages > meta.high_water - id {
            (self.report)(format!("page {id}: invalid freelist page"));
            return Ok(());
        }
        for page in id..id + pages {
            self.reached.insert(page);
        }

        // A count that overflows the header is stored before the IDs.
        let is_long = header.count == u16::MAX;
        let count = if is_long { u64_at(&bytes, HEADER_BYTES) } else { u64::from(header.count) };
        let first = HEADER_BYTES as u64 + if is_long { 8 } else { 0 };
        if count > (pages * page_size - first) / 8 {
            (self.report)(format!("page {id}: freelist is longer than its pages"));
            return Ok(());
        }

        self.freed = Some(self.free_pages(id * page_size + first, count)?);
        Ok(())
    }

    /// Reads the `count` IDs of the freelist, which begin at `offset` in the file.
    fn free_pages(&mut self, offset: u64, count: u64) -> Result<Pages, Error> {
        let meta = self.reader.meta;
        let mut freed = Pages::new(meta.high_water);
        let mut piece = [0; 4096];
        for start in (0..count).step_by(piece.len() / 8) {
            let some = (count - start).min(piece.len() as u64 / 8) as usize * 8;
            self.reader.read_at(offset + start * 8, &mut piece[..some])?;

            for free in piece[..some].as_chunks::<8>().0.iter().map(|bytes| u64_at(bytes, 0)) {
                if free < 2 || free >= meta.high_water {
                    (self.report)(format!("page {free}: free page is out of bounds"));
                } else if !freed.insert(free) {
                    (self.report)(format!("page {free}: already freed"));
                }
            }
        }
        Ok(freed)
    }

    /// Checks a bucket's tree and its nested buckets.
    fn tree(&mut self, root: u64, bucket_depth: usize) -> Result<(), Error> {
        self.page(root, None, None, 0, bucket_depth)
    }

    /// Checks a page and its descendants, whose keys must be in `min..max`.
    fn page(
        &mut self,
        id: u64,
        min: Option<&[u8]>,
        max: Option<&[u8]>,
        depth: usize,
        bucket_depth: usize,
    ) -> Result<(), Error> {
        let node = match Node::read(&mut self.reader, id, std::mem::take(&mut self.spare)) {
            Ok(node) => node,
            Err(Error::Io(error)) => return Err(error.into()),
            Err(error) => {
                (self.report)(error.to_string());
                return Ok(());
            }
        };
        if !self.reach(&node) {
            return Ok(());
        }

        self.keys(&node, min, max);
        if node.count == 0 && (depth > 0 || !node.is_leaf) {
            (self.report)(corrupt(id, "an empty page is not the root of its tree").to_string());
        }
        if node.is_leaf {
            self.buckets(&node, bucket_depth)?;
            self.spare = node;
            return Ok(());
        }

        if depth + 1 == DEPTH_MAX {
            (self.report)(corrupt(id, "the tree is too deep").to_string());
            return Ok(());
        }
        for index in 0..node.count {
            let next = (index + 1 < node.count).then(|| node.key(index + 1));
            let key = Some(node.key(index));
            self.page(node.child(index), key, next.or(max), depth + 1, bucket_depth)?;
        }
        Ok(())
    }

    /// Marks the pages of a node as reached. Returns false if one of them already was.
    fn reach(&mut self, node: &Node) -> bool {
        for own in node.id..=node.id + u64::from(node.overflow) {
            if !self.reached.insert(own) {
                (self.report)(format!("page {own}: multiple references"));
                return false;
            }
            if self.freed.as_ref().is_some_and(|freed| freed.contains(own)) {
                (self.report)(format!("page {own}: reachable freed"));
            }
        }
        true
    }

    /// Checks that a page's keys are sorted and in `min..max`.
    fn keys(&mut self, node: &Node, min: Option<&[u8]>, max: Option<&[u8]>) {
        let id = node.id;
        let kind = if node.is_leaf { "leaf" } else { "branch" };
        let mut before = min;
        for index in 0..node.count {
            let key = node.key(index);
            // The first key may equal the key in the parent.
            let wrong = match before {
                Some(before) if index == 0 => before > key,
                Some(before) => before >= key,
                None => false,
            };
            if wrong || key.is_empty() {
                (self.report)(format!("key[{index}] on {kind} page({id}) is out of order"));
            }
            if max.is_some_and(|max| key >= max) {
                (self.report)(format!("key[{index}] on {kind} page({id}) belongs to a later page"));
            }
            before = Some(key);
        }
    }

    fn buckets(&mut self, node: &Node, bucket_depth: usize) -> Result<(), Error> {
        for index in (0..node.count).filter(|index| node.is_bucket(*index)) {
            if bucket_depth == BUCKET_DEPTH_MAX {
                (self.report)(corrupt(node.id, "buckets are nested too deep").to_string());
                return Ok(());
            }
            let inline = match Root::decode(node.id, node.value(index)) {
                Ok((Root::Page(root), _)) => {
                    self.tree(root, bucket_depth + 1)?;
                    continue;
                }
                Ok((Root::Inline(image), _)) => Node::inline(&image, Node::default()),
                Err(error) => Err(error),
            };
            match inline {
                Ok(inline) => {
                    self.keys(&inline, None, None);
                    self.buckets(&inline, bucket_depth + 1)?;
                }
                Err(error) => (self.report)(error.to_string()),
            }
        }
        Ok(())
    }
}
