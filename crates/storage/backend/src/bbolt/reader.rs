//! Reads pages for one walk through a file, with one call for many of them if they are adjacent.
//!
//! Nothing here or in the walks is generic, because generic code would be compiled with its
//! callers, some of which are optimized for size.

use std::io;

use crate::bbolt::{Meta, Source};

/// Nothing is buffered before this many adjacent bytes have been read. In a file whose pages are
/// scattered, the surplus would cost a round trip to the disk.
const RUN_BYTES_MIN: usize = 32 << 10;

pub(crate) struct Reader<'d> {
    pub(crate) source: &'d dyn Source,
    pub(crate) meta: &'d Meta,
    buffer: Vec<u8>,
    /// The offset of `buffer` in the file.
    start: u64,
    /// The offset at which the last read ended.
    next: u64,
    /// The bytes that were read since the last jump to a place outside the buffer.
    run: usize,
}

impl<'d> Reader<'d> {
    pub(crate) fn new(source: &'d dyn Source, meta: &'d Meta) -> Reader<'d> {
        Reader { source, meta, buffer: Vec::new(), start: 0, next: 0, run: 0 }
    }

    /// Works like [`Source::read_at`].
    pub(crate) fn read_at(&mut self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let buffered = self.buffered(offset);
        let some = buffered.len().min(buf.len());
        buf[..some].copy_from_slice(&buffered[..some]);

        if some == 0 && offset != self.next {
            self.run = 0;
        }
        if some < buf.len() {
            self.fetch(offset + some as u64, &mut buf[some..])?;
        }
        self.next = offset + buf.len() as u64;
        self.run = self.run.saturating_add(buf.len());
        Ok(())
    }

    fn buffered(&self, offset: u64) -> &[u8] {
        let at = offset.checked_sub(self.start).and_then(|at| usize::try_from(at).ok());
        at.and_then(|at| self.buffer.get(at..)).unwrap_or_default()
    }

    /// Reads from the source. The surplus is never longer than the run that it may continue.
    fn fetch(&mut self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let left = self.source.len().saturating_sub(offset);
        let bytes = left.min(self.run.min(self.source.buffer_bytes()) as u64) as usize;
        if self.run < RUN_BYTES_MIN || bytes <= buf.len() {
            return self.source.read_at(offset, buf);
        }

        self.start = offset;
        self.buffer.resize(bytes, 0);
        if self.source.read_at(offset, &mut self.buffer).is_err() {
            // The bad sector may be in the surplus, which nobody needs.
            self.buffer.clear();
            self.run = 0;
            return self.source.read_at(offset, buf);
        }
        buf.copy_from_slice(&self.buffer[..buf.len()]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use proptest::prelude::*;

    use super::*;
    use crate::bbolt::{Db, Finder, PAGE_BYTES, tests::write};

    /// A file that records the length of each read.
    struct Counted {
        file: Vec<u8>,
        reads: RefCell<Vec<usize>>,
    }

    impl Source for Counted {
        fn len(&self) -> u64 {
            Source::len(&self.file)
        }

        fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
            self.reads.borrow_mut().push(buf.len());
            self.file.read_at(offset, buf)
        }

        fn buffer_bytes(&self) -> usize {
            128 << 10
        }
    }

    fn db(rows: u32) -> Db<Counted> {
        let row = |row: u32| (row.to_be_bytes().to_vec(), row.to_le_bytes().repeat(250));
        let file = write(&[(b"key".to_vec(), (0..rows).map(row).collect())].into());
        let db = Db::open(Counted { file, reads: RefCell::default() }).unwrap();
        db.source.reads.take();
        db
    }

    #[test]
    fn a_scan_and_a_check_read_adjacent_pages_together() {
        let db = db(4000);
        let mut cursor = db.bucket(b"key").unwrap().unwrap().cursor();
        for row in 0..4000_u32 {
            assert_eq!(cursor.next().unwrap().unwrap().value, row.to_le_bytes().repeat(250));
        }
        let of_scan = db.source.reads.take();
        db.check(&mut |fault| panic!("{fault}")).unwrap();

        for reads in [of_scan, db.source.reads.take()] {
            assert!(reads.len() < db.meta.high_water as usize / 10, "{reads:?}");
            assert!(reads.iter().sum::<usize>() < db.size() as usize * 11 / 10, "{reads:?}");
        }
    }

    #[test]
    fn nothing_is_read_beyond_scattered_pages_and_their_overflow() {
        let db = db(1000);
        let mut reader = Reader::new(&db.source, &db.meta);
        for page in (0..200).step_by(10) {
            let offset = page * PAGE_BYTES as u64;
            reader.read_at(offset, &mut [0; PAGE_BYTES]).unwrap();
            reader.read_at(offset + PAGE_BYTES as u64, &mut [0; 8 * PAGE_BYTES]).unwrap();
        }
        assert_eq!(db.source.reads.take(), [PAGE_BYTES, 8 * PAGE_BYTES].repeat(20));
    }

    #[test]
    fn a_finder_reads_each_branch_once_and_then_only_the_leaf_of_a_key() {
        let db = db(3000);
        let bucket = db.bucket(b"key").unwrap().unwrap();
        let mut finder = Finder::default();
        let scattered = || (0..3000_u32).map(|at| at * 37 % 3000);
        for _ in 0..2 {
            db.source.reads.take();
            for row in scattered() {
                let found = finder.get(&bucket, &row.to_be_bytes()).unwrap();
                assert_eq!(found, Some(row.to_le_bytes().repeat(250)));
            }
        }
        assert_eq!(db.source.reads.take().len(), 3000);

        for absent in [&b"\0"[..], b"\0\0\0\x07\0", b"\xff"] {
            assert_eq!(finder.get(&bucket, absent).unwrap(), None);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn any_reads_return_what_the_source_does(
            reads in prop::collection::vec(
                (prop_oneof![4 => Just(0), 1 => -50_000..50_000_i64], 1..60_000_usize),
                1..40,
            ),
        ) {
            let db = db(500);
            let mut reader = Reader::new(&db.source, &db.meta);
            let mut offset = 0_u64;
            for (jump, bytes) in reads {
                offset = offset.saturating_add_signed(jump);
                let mut found = vec![0; bytes];
                let found = reader.read_at(offset, &mut found).ok().map(|()| &found[..]);
                prop_assert!(found == db.source.file.get(offset as usize..offset as usize + bytes));
                offset += bytes as u64;
            }
        }
    }
}
