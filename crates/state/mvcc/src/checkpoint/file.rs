//! The checkpoint files. Two are overwritten alternately, so that the sealed one is always complete
//! and the file system never frees space. Freeing gigabytes would stall WAL syncs.
//!
//! A file is a sequence of blocks, each with a length (u32, little-endian), a checksum and index
//! chunks. The checksum is the CRC-32C of the checkpoint's revision and of the chunks in all blocks
//! so far. A chunk with a long history makes its block large, so blocks are written and read in
//! parts.

use std::{io, ops::Range, path::PathBuf, sync::Arc};

use bytes::Buf;
use parking_lot::Mutex;
use vfs::{File, OpenMode};

use super::{CheckpointDir, CheckpointError, rules::UNSYNCED_BYTES_MAX, seal::Seal};

const HEADER_BYTES: u64 = 8;
/// The part of a block that is read at a time.
const READ_BYTES: u64 = 256 << 10;

/// The file from which several threads read their blocks.
type SharedFile = Arc<Mutex<Box<dyn File>>>;

fn path(dir: &CheckpointDir, is_second: bool) -> PathBuf {
    dir.path.join(if is_second { "index.1" } else { "index.0" })
}

fn first_checksum(revision: i64) -> u32 {
    crc32c::crc32c(&revision.to_le_bytes())
}

pub(crate) struct Writer {
    file: Box<dyn File>,
    /// Describes what has been written so far.
    seal: Seal,
    synced: u64,
    /// The offset of the block that is being written, or of the next one.
    block: u64,
}

impl Writer {
    pub(crate) fn open(dir: &CheckpointDir, is_second: bool, revision: i64) -> io::Result<Writer> {
        let file = dir.fs.open(&path(dir, is_second), OpenMode::Create)?;
        let seal = Seal { is_second, revision, bytes: 0, checksum: first_checksum(revision) };
        Ok(Writer { file, seal, synced: 0, block: 0 })
    }

    /// Writes the next part of a block.
    pub(crate) fn append(&mut self, part: &[u8], ends_block: bool) -> io::Result<()> {
        let at = self.seal.bytes;
        let from = at.max(self.block + HEADER_BYTES);
        self.seal.checksum = crc32c::crc32c_append(self.seal.checksum, part);
        self.seal.bytes = from + part.len() as u64;

        // Each part rewrites the header, which then describes the block so far.
        let length = self.seal.bytes - self.block - HEADER_BYTES;
        let length = u32::try_from(length).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let header = [length, self.seal.checksum].map(u32::to_le_bytes);
        self.file.write_at(header.as_flattened(), self.block)?;
        self.file.write_at(part, from)?;
        if ends_block {
            self.block = self.seal.bytes;
        }

        if self.seal.bytes - self.synced < UNSYNCED_BYTES_MAX {
            self.file.write_back(at, self.seal.bytes - at);
            return Ok(());
        }
        self.synced = self.seal.bytes;
        self.file.sync_data()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.seal.bytes
    }

    /// Makes the file durable.
    pub(crate) fn finish(self, dir: &CheckpointDir) -> io::Result<Seal> {
        self.file.truncate(self.seal.bytes)?;
        self.file.sync_data()?;
        dir.fs.sync_dir(&dir.path)?;
        Ok(self.seal)
    }
}

/// Iterates over the blocks of the sealed file. An error in any block invalidates all of them.
pub(crate) struct Blocks {
    file: SharedFile,
    seal: Seal,
    /// The offset of the next block.
    at: u64,
    /// The checksum in the header of the previous block.
    checksum: u32,
}

impl Blocks {
    pub(crate) fn open(dir: &CheckpointDir, seal: Seal) -> Result<Blocks, CheckpointError> {
        let file = dir.fs.open(&path(dir, seal.is_second), OpenMode::Read)?;
        let checksum = first_checksum(seal.revision);
        ensure(file.len()? == seal.bytes && (seal.bytes > 0 || checksum == seal.checksum))?;
        Ok(Blocks { file: Arc::new(Mutex::new(file)), seal, at: 0, checksum })
    }

    fn read(&mut self) -> Result<Block, CheckpointError> {
        let mut header = [[0; 4]; 2];
        self.file.lock().read_full_at(header.as_flattened_mut(), self.at)?;
        let [length, expected] = header.map(u32::from_le_bytes);
        let from = self.at + HEADER_BYTES;
        self.at = from + u64::from(length);
        ensure(self.at <= self.seal.bytes)?;
        ensure(self.at < self.seal.bytes || expected == self.seal.checksum)?;

        Ok(Block {
            file: self.file.clone(),
            unread: from..self.at,
            part: Vec::new(),
            consumed: 0,
            checksum: std::mem::replace(&mut self.checksum, expected),
            expected,
            outcome: Ok(()),
        })
    }
}

impl Iterator for Blocks {
    type Item = Result<Block, CheckpointError>;

    fn next(&mut self) -> Option<Self::Item> {
        (self.at < self.seal.bytes).then(|| self.read().inspect_err(|_| self.at = self.seal.bytes))
    }
}

/// The contents of a block, which are read while they are consumed.
pub(crate) struct Block {
    file: SharedFile,
    /// The offsets of what follows `part`.
    unread: Range<u64>,
    part: Vec<u8>,
    /// The bytes of `part` that have been consumed.
    consumed: usize,
    /// The checksum up to the end of `part`.
    checksum: u32,
    expected: u32,
    /// The first error. [`Buf`] cannot report one, so zeros stand for what could not be read.
    outcome: Result<(), CheckpointError>,
}

impl Block {
    /// Returns the result of `decode`, if that has consumed the whole block and the block is
    /// intact. `decode` must tolerate any bytes, because they are verified only afterwards.
    pub(crate) fn decode<T>(
        mut self,
        decode: impl FnOnce(&mut Block) -> Option<T>,
    ) -> Result<T, CheckpointError> {
        self.advance(0);
        let decoded = decode(&mut self);

        let is_intact = !self.has_remaining() && self.checksum == self.expected;
        self.outcome?;
        decoded.filter(|_| is_intact).ok_or(CheckpointError::Mismatch)
    }

    #[cold]
    fn read_part(&mut self) {
        let length = READ_BYTES.min(self.unread.end - self.unread.start);
        self.part.clear();
        self.part.resize(length as usize, 0);
        if self.outcome.is_ok() {
            self.outcome = match self.file.lock().read_full_at(&mut self.part, self.unread.start) {
                Ok(read) => ensure(read == self.part.len()),
                Err(error) => Err(error.into()),
            };
        }

        self.unread.start += length;
        self.checksum = crc32c::crc32c_append(self.checksum, &self.part);
    }
}

impl Buf for Block {
    fn remaining(&self) -> usize {
        self.chunk().len() + (self.unread.end - self.unread.start) as usize
    }

    fn chunk(&self) -> &[u8] {
        &self.part[self.consumed..]
    }

    fn advance(&mut self, bytes: usize) {
        self.consumed += bytes;
        while self.consumed >= self.part.len() && !self.unread.is_empty() {
            self.consumed -= self.part.len();
            self.read_part();
        }
    }
}

fn ensure(holds: bool) -> Result<(), CheckpointError> {
    if holds { Ok(()) } else { Err(CheckpointError::Mismatch) }
}

pub(crate) fn remove(dir: &CheckpointDir) -> io::Result<()> {
    let remove = |is_second| match dir.fs.remove(&path(dir, is_second)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    };
    remove(false).and(remove(true))
}
