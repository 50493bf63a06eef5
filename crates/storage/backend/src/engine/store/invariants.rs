//! The structural check of the engine's databases. `pages.rs` checks LMDB's trees below them.

use std::ops::ControlFlow;

use invariant::{Checked, ensure};

use super::{
    LmdbRead,
    format::{FORMAT, FORMAT_COMPRESSED, FORMAT_KEY, FORMAT_WITH_PIECES},
    logical, long,
    pieces::Head,
};
use crate::{Bucket, ReadTx, engine::seal::Encoding};

impl LmdbRead {
    pub(super) fn check_invariants(&self) -> Checked {
        for database in self.file.databases(1 - self.generation) {
            ensure!(database.is_empty(&self.txn)?, "the spare generation is empty");
        }

        self.check_long_keys()?;
        self.check_logical_size()?;
        self.check_sum()?;
        self.check_encodings()
    }

    fn check_long_keys(&self) -> Checked {
        for entry in self.file.long[self.generation].iter(&self.txn)? {
            let (stored, row) = entry?;
            let bucket = Bucket::ALL.get(usize::from(stored[0]));
            let key = long::split(row).map(|(key, _)| key).filter(|key| long::is_long(key));
            let expected = bucket.zip(key).map(|(bucket, key)| long::lmdb_key(*bucket, key));
            ensure!(expected.as_deref() == Some(stored), "a long key is under its hash", bucket);
        }
        Ok(())
    }

    /// Scans all rows, which also verifies their order, their checksums and their pieces.
    fn check_logical_size(&self) -> Checked {
        let mut size = 0;
        for bucket in Bucket::ALL {
            self.scan(bucket, b"", &mut |key, value| {
                size += logical::of_row(bucket, key.len(), value.len());
                ControlFlow::Continue(())
            })?;
        }

        let recorded = self.file.logical_size(&self.txn, self.generation)?;
        ensure!(recorded == Some(size), "the logical size is that of the rows", recorded, size);
        Ok(())
    }

    fn check_sum(&self) -> Checked {
        let recorded = self.file.totals(&self.txn, self.generation)?.and_then(|it| it.sum);
        let sum = self.add_up_terms(Bucket::Key)?;
        ensure!(
            recorded.is_none() || recorded == sum,
            "the sum is that of the rows",
            recorded,
            sum
        );
        Ok(())
    }

    fn check_encodings(&self) -> Checked {
        let mut needed = FORMAT;
        let mut owned = 0;
        for bucket in Bucket::ALL {
            for entry in self.bucket(bucket).iter(&self.txn)? {
                let (key, row) = entry?;
                let (format, piece_bytes) = self.needs_of(bucket, key, row);
                needed = needed.max(format);
                owned += piece_bytes;
            }
        }

        let format = self.file.state.get(&self.txn, FORMAT_KEY)?;
        ensure!(format >= Some(&[needed]), "the format covers every row", format, needed);

        let pieces = self.file.pieces[self.generation].iter(&self.txn)?;
        let stored = pieces.map(|entry| Ok(entry?.1.len())).sum::<Checked<usize>>()?;
        ensure!(stored == owned, "every piece belongs to a row", stored, owned);
        Ok(())
    }

    /// Returns the first format that can have a row, and the bytes of its pieces.
    fn needs_of(&self, bucket: Bucket, key: &[u8], row: &[u8]) -> (u8, usize) {
        let seals = &self.file.seals;
        match (Head::open(seals, bucket, key, row), seals.open_encoded(bucket, key, row)) {
            (Some(head), _) if head.uncompressed > 0 => (FORMAT_COMPRESSED, head.bytes as usize),
            (Some(head), _) => (FORMAT_WITH_PIECES, head.bytes as usize),
            (None, Some((_, Encoding::Compressed))) => (FORMAT_COMPRESSED, 0),
            (None, _) => (FORMAT, 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use heed::{Database, types::Bytes};

    use super::*;
    use crate::{
        Backend,
        engine::{
            store::DataFile,
            tests::{options, put},
        },
    };

    struct Stored {
        file: Arc<DataFile>,
        _dir: tempfile::TempDir,
    }

    impl Stored {
        fn new() -> Stored {
            let dir = tempfile::tempdir().unwrap();
            let file = DataFile::open(dir.path(), options()).unwrap();
            let large = put(Bucket::Key, b"large", &vec![1; 50_000]);
            file.commit(&[large, put(Bucket::AuthUsers, &[b'u'; 600], b"long")]).unwrap();
            Stored { file, _dir: dir }
        }

        fn record(&self, change: fn(&mut logical::Totals)) {
            let changed = self.file.write(|txn| {
                let mut totals = self.file.totals(txn, 0)?.unwrap();
                change(&mut totals);
                self.file.set_totals(txn, 0, totals)
            });
            changed.unwrap();
        }

        fn plant(&self, database: Database<'_, Bytes, Bytes>, key: &[u8]) {
            self.file.write(|txn| database.put(txn, key, &[FORMAT])).unwrap();
        }
    }

    #[test]
    fn a_damaged_file_fails_the_check() {
        invariant::assert_detects(
            Stored::new,
            |it| it.file.check_invariants(),
            &[
                ("the spare generation is empty", |it| it.plant(it.file.pieces[1], b"a")),
                ("a long key is under its hash", |it| it.plant(it.file.long[0], b"\0a")),
                ("what was written can be read", |it| it.plant(it.file.buckets(0)[0], b"a")),
                ("the logical size is that of the rows", |it| {
                    it.record(|totals| totals.size += 1);
                }),
                ("the sum is that of the rows", |it| it.record(|totals| totals.sum = Some(77))),
                ("the format covers every row", |it| it.plant(it.file.state, FORMAT_KEY)),
                ("every piece belongs to a row", |it| it.plant(it.file.pieces[0], b"a")),
            ],
        );
    }
}
