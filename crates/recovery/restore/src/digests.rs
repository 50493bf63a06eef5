//! The digests of the rows that a restore has imported into the `key` bucket, in their order.
//!
//! They are kept in an unnamed file, because they would take more memory than the key index.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use api::ids::Revision;
use backend::{Bucket, Digest, Error, Op, schema::key};
use bytes::{Buf, BufMut};

/// A record has a revision, and the length and checksum of its value.
const RECORD_BYTES: usize = 24;
const BLOCK_BYTES: usize = 4096 * RECORD_BYTES;

pub(crate) struct Digests {
    file: BufWriter<File>,
    bytes: u64,
    directory: PathBuf,
}

impl Digests {
    pub(crate) fn create(directory: &Path) -> Result<Digests, Error> {
        let file = tempfile::tempfile_in(directory).map_err(failed("create", directory))?;
        let file = BufWriter::with_capacity(BLOCK_BYTES, file);
        Ok(Digests { file, bytes: 0, directory: directory.to_owned() })
    }

    /// Adds the digests of those operations that put a revision.
    pub(crate) fn append(&mut self, ops: &[Op]) -> Result<(), Error> {
        for record in ops.iter().filter_map(encode) {
            self.file.write_all(&record).map_err(failed("write", &self.directory))?;
            self.bytes += RECORD_BYTES as u64;
        }
        self.file.flush().map_err(failed("write", &self.directory))
    }

    pub(crate) fn cursor(&self) -> Cursor<'_> {
        Cursor { digests: self, offset: 0, block: Vec::new(), taken: 0 }
    }
}

pub(crate) struct Cursor<'a> {
    digests: &'a Digests,
    /// Where the next block begins in the file.
    offset: u64,
    block: Vec<u8>,
    /// The bytes of the block that have been passed.
    taken: usize,
}

impl Cursor<'_> {
    /// Moves forward to a revision and returns its digest, or else moves to the end.
    pub(crate) fn find(&mut self, wanted: Revision) -> Result<Option<Digest>, Error> {
        while self.taken < self.block.len() || self.read_block()? {
            let (revision, digest) = decode(&self.block[self.taken..]);
            self.taken += RECORD_BYTES;
            if revision == wanted {
                return Ok(Some(digest));
            }
        }
        Ok(None)
    }

    /// Returns false at the end of the file.
    fn read_block(&mut self) -> Result<bool, Error> {
        let Digests { file, bytes, directory } = self.digests;
        let length = (bytes - self.offset).min(BLOCK_BYTES as u64);
        self.block.resize(length as usize, 0);
        let read = file.get_ref().read_exact_at(&mut self.block, self.offset);
        read.map_err(failed("read", directory))?;

        self.offset += length;
        self.taken = 0;
        Ok(length > 0)
    }
}

fn encode(op: &Op) -> Option<[u8; RECORD_BYTES]> {
    let Op::Put { bucket: Bucket::Key, key, value } = op else { return None };
    let (revision, _) = key::decode(key)?;
    let digest = Digest::of(value);

    let mut record = [0; RECORD_BYTES];
    let mut rest = &mut record[..];
    rest.put_i64(revision.main);
    rest.put_i64(revision.sub);
    rest.put_u32(digest.bytes);
    rest.put_u32(digest.crc);
    Some(record)
}

fn decode(mut record: &[u8]) -> (Revision, Digest) {
    let revision = Revision { main: record.get_i64(), sub: record.get_i64() };
    (revision, Digest { bytes: record.get_u32(), crc: record.get_u32() })
}

fn failed(action: &'static str, directory: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| match source.kind() {
        io::ErrorKind::StorageFull => Error::Full(directory.to_owned()),
        _ => Error::Io { action, path: directory.to_owned(), source },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_are_found_across_blocks_and_skipped_rows() {
        let revision = |number: i64| Revision { main: number / 3, sub: number % 3 };
        let put = |number: i64| Op::Put {
            bucket: Bucket::Key,
            key: key::RevisionKey::new(revision(number), number % 2 == 0).to_bytes(),
            value: number.to_string().into(),
        };
        let mut digests = Digests::create(&std::env::temp_dir()).unwrap();
        for batch in Vec::from_iter((3..10_000).map(put)).chunks(3000) {
            digests.append(batch).unwrap();
        }

        for step in [1, 7, 9000] {
            let mut cursor = digests.cursor();
            for number in (3..10_010).step_by(step) {
                let expected = (number < 10_000).then(|| Digest::of(number.to_string().as_bytes()));
                assert_eq!(cursor.find(revision(number)).unwrap(), expected, "{number}");
            }
        }
    }
}
