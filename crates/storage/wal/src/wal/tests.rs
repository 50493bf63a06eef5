//! Helpers for the tests of the WAL.

mod blocks;
mod crash;
mod entries;
mod faults;
mod follow;
mod golden;
mod invariants;
mod log;
mod scrub;
mod sweep;
mod torn;
mod torn_tail;

use api::{raftpb::ConfState, walpb::Metadata};
use vfs::{OpenMode, mem::MemFs};

use super::*;
use crate::{
    Keep, Recovered,
    reader::Reader,
    record::{self, Kind},
    segment::Name,
};

const DIR: &str = "/data/member/wal";

const METADATA: Metadata = Metadata { node_id: 7, cluster_id: 9 };

fn dir() -> &'static Path {
    Path::new(DIR)
}

fn options(segment_bytes: u64) -> Options {
    Options { segment_bytes, sync: true, zero_fill: true }
}

fn entry(index: u64, term: u64, size: usize) -> Entry {
    Entry { term, index, r#type: 0, data: vec![index as u8 | 0x80; size].into() }
}

fn state(term: u64, commit: u64) -> HardState {
    HardState { term, vote: 7, commit }
}

fn snapshot(index: u64, term: u64) -> walpb::Snapshot {
    let conf_state = ConfState { voters: vec![7], ..ConfState::default() };
    walpb::Snapshot { index, term, conf_state: (index > 0).then_some(conf_state) }
}

/// Returns a file system in which the WAL's parent directory durably exists.
fn disk() -> MemFs {
    let fs = MemFs::new();
    fs.create_dir_all(Path::new("/data/member")).unwrap();
    fs.sync_dir(Path::new("/data")).unwrap();
    fs.sync_dir(Path::new("/")).unwrap();
    fs
}

fn create(fs: &MemFs, segment_bytes: u64) -> Wal {
    Wal::create(Arc::new(fs.clone()), dir(), &METADATA, options(segment_bytes)).unwrap()
}

fn open(fs: &MemFs, at: &walpb::Snapshot) -> Result<(Wal, Recovered), Error> {
    Wal::open(Arc::new(fs.clone()), dir(), at, options(4096))
}

fn names(fs: &MemFs) -> Vec<String> {
    fs.list(dir()).unwrap()
}

/// Returns the name and the contents of each file in the WAL directory.
fn files(fs: &MemFs) -> Vec<(String, Vec<u8>)> {
    let read = |name: String| (name.clone(), fs.read(&dir().join(name)).unwrap());
    names(fs).into_iter().map(read).collect()
}

/// Returns the offset and the length word of each record in a segment.
fn words(bytes: &[u8]) -> Vec<(usize, u64)> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(word) = bytes.get(at..at + 8) {
        let word = u64::from_le_bytes(word.try_into().unwrap());
        if word == 0 {
            break;
        }
        found.push((at, word));
        let (size, padding) = crate::record::parse_length_word(word);
        at += 8 + (size + padding) as usize;
    }
    found
}
