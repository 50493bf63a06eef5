//! The checkpoint files. Two are overwritten alternately, so that the sealed one is always complete
//! and the file system never frees space. Freeing gigabytes would stall WAL syncs.
//!
//! A file is a sequence of blocks, each with a length (u32, little-endian), a checksum and index
//! chunks. The checksum is the CRC-32C of the checkpoint's revision and of the chunks in all blocks
//! so far.

use std::{io, path::PathBuf};

use vfs::{File, OpenMode};

use super::{CheckpointDir, CheckpointError, rules::UNSYNCED_BYTES_MAX, seal::Seal};

const HEADER_BYTES: u64 = 8;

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
}

impl Writer {
    pub(crate) fn open(dir: &CheckpointDir, is_second: bool, revision: i64) -> io::Result<Writer> {
        let file = dir.fs.open(&path(dir, is_second), OpenMode::Create)?;
        let seal = Seal { is_second, revision, bytes: 0, checksum: first_checksum(revision) };
        Ok(Writer { file, seal, synced: 0 })
    }

    pub(crate) fn append(&mut self, block: &[u8]) -> io::Result<()> {
        let length = u32::try_from(block.len()).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let at = self.seal.bytes;
        self.seal.checksum = crc32c::crc32c_append(self.seal.checksum, block);
        self.seal.bytes += HEADER_BYTES + u64::from(length);
        let header = [length, self.seal.checksum].map(u32::to_le_bytes);
        self.file.write_at(header.as_flattened(), at)?;
        self.file.write_at(block, at + HEADER_BYTES)?;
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

/// Iterates over the blocks of the sealed file. It stops at the first error, which invalidates the
/// earlier blocks too.
pub(crate) struct Blocks {
    file: Box<dyn File>,
    seal: Seal,
    /// The offset of the next block.
    at: u64,
    /// The checksum of the blocks so far.
    checksum: u32,
}

impl Blocks {
    pub(crate) fn open(dir: &CheckpointDir, seal: Seal) -> Result<Blocks, CheckpointError> {
        let file = dir.fs.open(&path(dir, seal.is_second), OpenMode::Read)?;
        let checksum = first_checksum(seal.revision);
        ensure(file.len()? == seal.bytes && (seal.bytes > 0 || checksum == seal.checksum))?;
        Ok(Blocks { file, seal, at: 0, checksum })
    }

    fn read(&mut self) -> Result<Vec<u8>, CheckpointError> {
        let mut header = [[0; 4]; 2];
        self.file.read_full_at(header.as_flattened_mut(), self.at)?;
        let [length, expected] = header.map(u32::from_le_bytes);
        let from = self.at + HEADER_BYTES;
        self.at = from + u64::from(length);
        ensure(self.at <= self.seal.bytes)?;
        let mut block = vec![0; length as usize];
        ensure(self.file.read_full_at(&mut block, from)? == block.len())?;
        self.checksum = crc32c::crc32c_append(self.checksum, &block);
        ensure(self.checksum == expected)?;
        ensure(self.at < self.seal.bytes || self.checksum == self.seal.checksum)?;
        Ok(block)
    }
}

impl Iterator for Blocks {
    type Item = Result<Vec<u8>, CheckpointError>;

    fn next(&mut self) -> Option<Self::Item> {
        (self.at < self.seal.bytes).then(|| self.read().inspect_err(|_| self.at = self.seal.bytes))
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
