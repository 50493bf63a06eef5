//! Adds up the sizes of keys and values by prefix.

use api::kv::KeyValue;

use crate::children::SEPARATOR;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub name: Vec<u8>,
    pub keys: i64,
    pub bytes: u64,
}

impl Usage {
    pub fn add(&mut self, kv: &KeyValue) {
        self.keys += 1;
        self.bytes += (kv.key.len() + kv.value.len()) as u64;
    }
}

/// The usage of a prefix, and of each prefix down to some levels below it.
pub struct Tally {
    pub total: Usage,
    pub parts: Vec<Usage>,
    depth: usize,
    /// The prefixes of the last key, outermost first, as indexes into `parts`.
    open: Vec<usize>,
}

impl Tally {
    pub fn new(prefix: &[u8], depth: usize) -> Tally {
        let total = Usage { name: prefix.to_vec(), ..Usage::default() };
        Tally { total, parts: Vec::new(), depth, open: Vec::new() }
    }

    /// Counts the next keys below the prefix, which must be in ascending order.
    pub fn add(&mut self, page: &[KeyValue]) {
        let Tally { total, parts, depth, open } = self;
        for kv in page {
            total.add(kv);
            open.retain(|at| kv.key.starts_with(&parts[*at].name));
            let known = open.last().map_or(total.name.len(), |at| parts[*at].name.len());
            let ends = kv.key.iter().enumerate().skip(known).filter(|(_, b)| **b == SEPARATOR);
            for (end, _) in ends.take(*depth - open.len()) {
                let name = kv.key[..=end].to_vec();
                open.push(parts.len());
                parts.push(Usage { name, ..Usage::default() });
            }
            for at in &*open {
                parts[*at].add(kv);
            }
        }
    }
}
