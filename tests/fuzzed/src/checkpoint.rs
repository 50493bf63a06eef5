//! Index checkpoints: the file, the seal that names it, and the notes of removed revisions.
//!
//! The input describes a key space with a checkpoint, and edits one of these. An edit that the
//! checksums cover must leave the index as the backend's rows define it. After an edit with
//! repaired checksums the index may differ, but its keys must ascend, and reading, writing and
//! compacting must not panic.

use std::{ops::ControlFlow, path::Path, sync::Arc};

use api::{
    ids::{LeaseId, RaftIndex, Term},
    range::KeyRange,
};
use backend::{Backend, Bucket, Op, Window, mem::MemBackend, schema::meta};
use bytes::Bytes;
use mvcc::{
    CheckpointDir, CheckpointRules, CheckpointStep, Checkpointer, Compaction, Origin, RangeQuery,
    RecentLimits, Store,
};
use prost::encoding::{decode_varint, encode_varint};
use vfs::{Fs, OpenMode, mem::MemFs};

use crate::input::{Edits, Input};

const FILE: &str = "/index.0";
const SEAL: &[u8] = b"seal";

/// Every result of [`outcome`].
pub const OUTCOMES: &[&str] =
    &["checksum-refused", "forgery-loaded", "forgery-refused", "loaded", "row-refused"];

/// What the input edits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Nothing,
    /// The file, without repairing its checksums.
    File,
    /// The contents of a block.
    Block,
    /// The list of blocks, which gets those of another checkpoint.
    Blocks,
    /// The seal or a note.
    Row,
}

/// A key space with its write-behind buffer.
struct Member {
    backend: Arc<MemBackend>,
    store: Store,
    window: Window,
}

impl Member {
    fn open(backend: &Arc<MemBackend>, dir: Option<&CheckpointDir>) -> Member {
        let opened = Store::open_from(backend.clone(), RecentLimits::default(), dir);
        let store = opened.expect("a backend opens whatever its checkpoint is").store;
        Member { backend: backend.clone(), store, window: Window::new() }
    }

    fn commit(&self, ops: Vec<Op>) {
        self.window.append(ops, (RaftIndex(1), Term(1)), self.store.revision());
        self.window.flush(&*self.backend).expect("a backend in memory commits");
        self.store.committed(self.store.revision());
    }

    /// Applies a put, and then up to `most` puts and deletes.
    fn write(&self, input: &mut Input<'_>, most: usize) {
        let mut ops = Vec::new();
        for number in 0..=input.below(most) {
            let prefix = input.pick(&["/a/", "/a/", "/a/a-longer-name/", "/b"]);
            let suffix = input.pick(&["", "", "\0", "-with-a-tail"]);
            let key = Bytes::from(format!("{prefix}{}{suffix}", input.below(6)));
            let mut txn = self.store.write(&mut ops);
            if number > 0 && input.chance(4) {
                txn.delete_range(&KeyRange::Single(key));
            } else {
                txn.put(key, Bytes::new(), LeaseId(input.pick(&[0, 0, 7, -1])));
            }
            txn.end();
        }
        self.commit(ops);
    }

    fn compact(&self, back: i64) {
        let mut ops = Vec::new();
        let _or_compacted = self.store.compact((self.store.revision() - back).max(1), &mut ops);
        loop {
            self.commit(std::mem::take(&mut ops));
            let state =
                self.store.compaction_step(10, &mut ops).expect("a compaction reads intact rows");
            if state == Compaction::Done {
                return self.commit(ops);
            }
        }
    }

    fn read(&self) {
        for keys_only in [true, false] {
            let all = RangeQuery { keys_only, ..RangeQuery::new(KeyRange::From("\0".into())) };
            // A forged revision has no row, so only reading values may fail.
            let found = self.store.range(&all);
            if keys_only {
                let kvs = found.expect("the index is read").kvs;
                let keys = kvs.iter().map(|kv| kv.decode().expect("a key-value").key);
                assert!(keys.is_sorted_by(|key, next| key < next), "the keys do not ascend");
            }
        }
    }
}

pub fn run(input: &[u8]) {
    outcome(input);
}

/// Runs an input, and returns how far it got.
pub fn outcome(input: &[u8]) -> &'static str {
    use Part::{Block, Blocks, File, Nothing, Row};
    let mut input = Input::new(input);
    let part = input.pick(&[Nothing, File, Block, Block, Block, Block, Blocks, Row]);
    let edits = input.edits();
    let which = input.below(256);
    let backend = Arc::new(MemBackend::new());
    let (member, fs) = checkpointed(&backend, &mut input);
    member.write(&mut input, 10);
    if input.chance(2) {
        member.compact(input.below(10) as i64);
    }

    let mut file = fs.read(Path::new(FILE)).expect("the first checkpoint is sealed");
    match part {
        Nothing => {}
        File => edits.apply(&mut file),
        Block => {
            file = forge(&backend, &file, |blocks| {
                let at = which % blocks.len();
                edits.apply(&mut blocks[at]);
            })
        }
        Blocks => {
            let other = Arc::new(MemBackend::new());
            let (_, other_fs) = checkpointed(&other, &mut input);
            let more = blocks_of(&other_fs.read(Path::new(FILE)).expect("a checkpoint is sealed"));
            file = forge(&backend, &file, |blocks| {
                let at = which % (blocks.len() + 1);
                blocks.splice(at..at, more);
            });
        }
        Row => edit_row(&backend, which, &edits),
    }
    let stored = fs.open(Path::new(FILE), OpenMode::Truncate);
    stored.and_then(|stored| stored.append(&file)).expect("a file in memory is written");

    let opened = Member::open(&backend, Some(&dir(&fs)));
    let is_loaded = matches!(opened.store.origin, Origin::Checkpoint { .. });
    assert!(is_loaded || part != Nothing, "{:?}", opened.store.origin);
    if !is_loaded || matches!(part, Nothing | File) {
        assert!(opened.store.has_index_of(&member.store));
    }
    opened.read();
    opened.write(&mut input, 20);
    opened.compact(0);
    opened.read();
    match (part, is_loaded) {
        (Nothing | File, true) => "loaded",
        (_, true) => "forgery-loaded",
        (Nothing | File, false) => "checksum-refused",
        (Row, false) => "row-refused",
        (Block | Blocks, false) => "forgery-refused",
    }
}

fn dir(fs: &MemFs) -> CheckpointDir {
    CheckpointDir::new(Arc::new(fs.clone()), "/".into())
}

/// Fills an empty backend, and writes its first checkpoint.
fn checkpointed(backend: &Arc<MemBackend>, input: &mut Input<'_>) -> (Member, MemFs) {
    let rules = CheckpointRules::small(1, input.pick(&[255, 4, 1]));
    // High revisions widen the columns of the index.
    let start = meta::put_finished_compact(input.pick(&[0, 1 << 20, 1 << 60]));
    backend.commit(&[start]).expect("a backend in memory commits");
    let member = Member::open(backend, None);
    let fs = MemFs::new();
    member.write(input, 40);
    let mut checkpointer = Checkpointer::new(&member.store, dir(&fs), rules);
    let mut step =
        || checkpointer.step(&member.store, u64::MAX).expect("a file in memory is written");
    while matches!(step(), CheckpointStep::Wrote { .. }) {}
    (member, fs)
}

fn rows(backend: &MemBackend) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    let tx = backend.read().expect("a backend in memory is read");
    let scanned = tx.scan(Bucket::Checkpoint, b"", &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    });
    scanned.map(|()| rows).expect("a backend in memory is read")
}

fn put(backend: &MemBackend, key: Vec<u8>, value: Vec<u8>) {
    let op = Op::Put { bucket: Bucket::Checkpoint, key: key.into(), value: value.into() };
    backend.commit(&[op]).expect("a backend in memory commits");
}

fn edit_row(backend: &MemBackend, which: usize, edits: &Edits) {
    let mut rows = rows(backend);
    let (key, mut value) = rows.swap_remove(which % rows.len());
    edits.apply(&mut value);
    put(backend, key, value);
}

fn blocks_of(mut file: &[u8]) -> Vec<Vec<u8>> {
    let mut blocks = Vec::new();
    while let Some((length, rest)) = file.split_first_chunk() {
        let (block, rest) = rest[size_of::<u32>()..].split_at(u32::from_le_bytes(*length) as usize);
        blocks.push(block.to_vec());
        file = rest;
    }
    blocks
}

/// Changes the blocks of a file. Returns the new file with valid checksums, and commits its seal.
fn forge(backend: &MemBackend, file: &[u8], change: impl FnOnce(&mut Vec<Vec<u8>>)) -> Vec<u8> {
    let mut blocks = blocks_of(file);
    change(&mut blocks);

    let (_, seal) =
        rows(backend).into_iter().find(|(key, _)| key == SEAL).expect("there is a seal");
    let mut fields = &seal[..];
    let [format, is_second, revision] =
        [(); 3].map(|()| decode_varint(&mut fields).expect("a varint"));
    let mut file = Vec::new();
    let mut checksum = crc32c::crc32c(&revision.to_le_bytes());
    for block in blocks {
        checksum = crc32c::crc32c_append(checksum, &block);
        file.extend([block.len() as u32, checksum].map(u32::to_le_bytes).as_flattened());
        file.extend(block);
    }
    let mut seal = Vec::new();
    for number in [format, is_second, revision, file.len() as u64, checksum.into()] {
        encode_varint(number, &mut seal);
    }
    put(backend, SEAL.to_vec(), seal);
    file
}
