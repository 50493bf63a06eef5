//! A small backend with every kind of page and row, and the places of its headers.

use std::{fs, ops::Range, path::Path};

use super::{delete, options, put, revision};
use crate::{
    Backend, Bucket, Op,
    engine::{DATA_NAME, LmdbBackend, layout::*, page_size},
};

pub(super) const PAGE: usize = 4096;

pub(super) fn version(main: i64, bytes: usize) -> [Op; 2] {
    [(Bucket::Key, bytes), (Bucket::Revision, 150)]
        .map(|(bucket, bytes)| put(bucket, &revision(main), &vec![main as u8; bytes]))
}

pub(super) fn compaction(main: i64) -> [Op; 2] {
    [Bucket::Key, Bucket::Revision].map(|bucket| delete(bucket, &revision(main)))
}

/// Creates the backend in its second generation, with outdated copies of its pages, and returns
/// the file. The last commit changes only the row `last` of the `meta` bucket.
pub(super) fn create(dir: &Path) -> Vec<u8> {
    page_size::create(&dir.join(DATA_NAME), PAGE).unwrap();
    let backend = LmdbBackend::open(dir, options()).unwrap();
    let mut rows = Vec::from_iter((1..50).flat_map(|main| version(main, 200 + main as usize % 3)));
    rows.extend(version(50, 5000).into_iter().chain(version(51, 17_000)));
    rows.extend((0..12).map(|id| put(Bucket::Lease, &[id; 8], &[id; 400])));
    rows.extend(Bucket::ALL[2..].iter().map(|bucket| put(*bucket, b"a", b"first")));
    rows.extend([Bucket::AuthUsers, Bucket::AuthRoles].map(|it| put(it, &[b'n'; 600], b"long")));
    backend.replace(&mut rows.into_iter().map(Ok)).unwrap();

    for round in 1..4 {
        let mut ops = [version(51 + round, 200), compaction(round * 9)].concat();
        let changed = [Bucket::Meta, Bucket::Lease, Bucket::Auth, Bucket::AuthUsers];
        ops.extend(changed.map(|bucket| put(bucket, b"b", &[round as u8])));
        backend.commit(&ops).unwrap();
    }
    backend.commit(&[put(Bucket::Meta, b"last", b"")]).unwrap();
    fs::read(dir.join(DATA_NAME)).unwrap()
}

/// Offsets in a file, which are found independently of the code under test.
#[derive(Default)]
pub(super) struct Places {
    /// The headers of pages and entries, the offsets of entries, and the records of trees.
    pub(super) headers: Vec<Range<usize>>,
    /// The parts of those that hold the number of a branch or leaf.
    pub(super) pointers: Vec<Range<usize>>,
    /// The fields with the length of a key in a leaf.
    pub(super) key_lengths: Vec<usize>,
    /// The name of each leaf's database, and its offset.
    pub(super) leaves: Vec<(String, usize)>,
}

impl Places {
    pub(super) fn of(file: &[u8]) -> Places {
        let mut places = Places::default();
        places.headers.extend([0, PAGE].map(|page| page..page + HEADER + META_BYTES));
        let metas = [HEADER, PAGE + HEADER].into_iter();
        let meta = metas.max_by_key(|meta| u64_at(file, meta + TRANSACTION)).unwrap();
        for record in [FREE_LIST, DATABASES] {
            places.tree(file, "", meta + record);
        }
        places
    }

    fn tree(&mut self, file: &[u8], name: &str, record: usize) {
        self.pointers.push(record + ROOT..record + TREE);
        match u64_at(file, record + ROOT) {
            NO_PAGE => {}
            root => self.page(file, name, root as usize * PAGE),
        }
    }

    fn page(&mut self, file: &[u8], name: &str, page: usize) {
        let offsets_end = page + usize::from(u16_at(file, page + OFFSETS_END));
        self.headers.push(page..offsets_end);
        let is_leaf = u16_at(file, page + KIND) == LEAF;
        self.leaves.extend(is_leaf.then(|| (name.to_owned(), page)));

        for offset in (page + HEADER..offsets_end).step_by(2) {
            let entry = page + usize::from(u16_at(file, offset));
            let value = entry + ENTRY + usize::from(u16_at(file, entry + 6));
            self.headers.push(entry..entry + ENTRY);
            self.key_lengths.extend(is_leaf.then_some(entry + 6));
            match u16_at(file, entry + 4) {
                _ if !is_leaf => {
                    self.pointers.push(entry..entry + 6);
                    self.page(file, name, u32_at(file, entry) as usize * PAGE);
                }
                IS_OVERFLOW => {
                    let first = u64_at(file, value) as usize * PAGE;
                    self.headers.extend([value..value + 8, first..first + HEADER]);
                }
                IS_DATABASE => {
                    self.headers.push(value..value + TREE);
                    self.tree(file, str::from_utf8(&file[entry + ENTRY..value]).unwrap(), value);
                }
                _ => {}
            }
        }
    }
}
