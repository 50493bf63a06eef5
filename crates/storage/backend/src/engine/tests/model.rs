//! Compares the engine and the in-memory backend with plain maps, at real sizes and with the
//! shipped constants, across flushes, crashes, compactions, defragmentations and snapshots.

mod rows;

use std::{collections::BTreeMap, fs, ops::ControlFlow};

use api::ids::{RaftIndex, Term};
use bytes::Bytes;
use tempfile::TempDir;
use thresholds::DEFRAGMENT_STEP_BYTES;

use self::rows::Generator;
use crate::{
    Backend, Bucket, Defragmented, Op, ReadTx, Size, Window,
    engine::{LmdbBackend, LmdbOptions, check_pages},
    hash_all,
    mem::MemBackend,
    schema::meta,
    snapshot::{self, DbSnapshot},
};

const CASES: u64 = 8;
const STEPS: usize = 120;

/// The model: one map for each bucket.
type Rows = [BTreeMap<Bytes, Bytes>; Bucket::ALL.len()];

fn apply(rows: &mut Rows, ops: &[Op]) {
    for op in ops {
        let bucket = &mut rows[op.bucket() as usize];
        match op.value() {
            Some(value) => bucket.insert(op.key().clone(), value.clone()),
            None => bucket.remove(op.key()),
        };
    }
}

fn compare_scan(tx: &dyn ReadTx, rows: &Rows, bucket: Bucket, from: &Bytes, most: usize) {
    let mut expected = rows[bucket as usize].range(from.clone()..).take(most);
    let mut left = most;
    let scanned = tx.scan(bucket, from, &mut |key, value| {
        let is_next = expected.next().is_some_and(|row| row.0 == key && row.1 == value);
        assert!(is_next, "{bucket:?}: wrong row with a key of {} bytes", key.len());
        left -= 1;
        if left > 0 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    scanned.unwrap();
    assert!(expected.next().is_none(), "{bucket:?}: rows are missing");
}

/// Scans every bucket, and looks up and scans from keys at and next to some of its rows.
fn compare(tx: &dyn ReadTx, rows: &Rows) {
    for (bucket, expected) in Bucket::ALL.into_iter().zip(rows) {
        compare_scan(tx, rows, bucket, &Bytes::new(), usize::MAX);
        for key in expected.keys().step_by(1 + expected.len() / 4) {
            let shorter = key.slice(..(key.len() - 1).max(1));
            for key in [key.clone(), shorter, [key, &b"\0"[..]].concat().into()] {
                let found = tx.get(bucket, &key).unwrap();
                assert!(
                    found.as_deref() == expected.get(&key).map(|value| &value[..]),
                    "{bucket:?}"
                );
                compare_scan(tx, rows, bucket, &key, 2);
            }
        }
    }
    assert_eq!(tx.count_revisions().unwrap(), rows[Bucket::Revision as usize].len() as u64);
}

/// Returns the size of the rows of some buckets, each with bbolt's header of 16 bytes.
fn bytes_of(rows: &Rows, includes: impl Fn(Bucket) -> bool) -> u64 {
    let buckets = Bucket::ALL.into_iter().filter(|bucket| includes(*bucket));
    let rows = buckets.flat_map(|bucket| &rows[bucket as usize]);
    rows.map(|(key, value)| (16 + key.len() + value.len()) as u64).sum()
}

struct Case {
    draw: Generator,
    lmdb: LmdbBackend,
    /// Whether the map has its shipped size. A smaller one must grow, which waits for read
    /// transactions.
    is_map_large: bool,
    memory: MemBackend,
    /// The windows of `lmdb` and `memory`.
    windows: [Window; 2],
    dir: TempDir,
    index: u64,
    /// The rows including those in the window.
    applied: Rows,
    committed: Rows,
    /// A snapshot that is not installed yet, with its rows.
    snapshot: Option<(Vec<u8>, Rows)>,
    /// The size of etcd's file, which does not shrink until it is defragmented or replaced.
    bbolt_bytes: u64,
    /// The size of the values that were overwritten in the window. LMDB may keep their pages, as
    /// bbolt does if it commits between the two writes.
    overwritten_bytes: u64,
}

fn open(dir: &TempDir, draw: &mut Generator) -> (LmdbBackend, bool) {
    let shipped = LmdbOptions::default();
    let map_size = draw.pick(&[shipped.map_size, shipped.map_size, 1 << 16]);
    let options = LmdbOptions {
        map_size,
        compress: draw.below(4) > 0,
        cache_bytes: (draw.below(2) == 0).then_some(0),
        large_pages_from: draw.pick(&[shipped.large_pages_from, 512 << 10]),
        ..shipped
    };
    (LmdbBackend::open(dir.path(), options).unwrap(), map_size == shipped.map_size)
}

impl Case {
    fn new(seed: u64) -> Case {
        let mut draw = Generator::new(seed);
        let dir = tempfile::tempdir().unwrap();
        let (lmdb, is_map_large) = open(&dir, &mut draw);
        Case {
            draw,
            lmdb,
            is_map_large,
            memory: MemBackend::new(),
            windows: Default::default(),
            dir,
            index: 0,
            applied: Rows::default(),
            committed: Rows::default(),
            snapshot: None,
            bbolt_bytes: 0,
            overwritten_bytes: 0,
        }
    }

    fn sides(&self) -> [(&dyn Backend, &Window); 2] {
        [(&self.lmdb, &self.windows[0]), (&self.memory, &self.windows[1])]
    }

    fn step(&mut self) {
        match self.draw.below(100) {
            0..25 => self.append(Generator::named_rows),
            25..40 => self.append(Generator::revisions),
            40..43 => {
                let ops = self.draw.compaction(&self.applied);
                apply(&mut self.applied, &ops);
                self.windows.iter().for_each(|window| window.append_background(ops.clone()));
            }
            43..65 => self.flush(),
            65..88 => self.defragment_a_step(),
            88 => self.lmdb.abandon_defragmentation(),
            89..91 => self.defragment_at_once(),
            91..94 => self.crash(),
            94..98 => match self.snapshot.take() {
                Some((file, rows)) => self.install(&file, rows),
                None => self.save_snapshot(),
            },
            _ => self.read_during_changes(),
        }
    }

    fn append(&mut self, draw: fn(&mut Generator) -> Vec<Op>) {
        let ops = draw(&mut self.draw);
        self.index += 1;
        for op in &ops {
            let [applied, committed] = [&self.applied, &self.committed]
                .map(|rows| rows[op.bucket() as usize].get(op.key()));
            if matches!(op, Op::Put { .. }) && applied != committed {
                self.overwritten_bytes += applied.map_or(0, |value| value.len() as u64);
            }
            apply(&mut self.applied, std::slice::from_ref(op));
        }
        apply(&mut self.applied, &meta::put_consistent(RaftIndex(self.index), Term(1)));
        for window in &self.windows {
            window.append(ops.clone(), (RaftIndex(self.index), Term(1)), 0);
        }
    }

    fn flush(&mut self) {
        for (backend, window) in self.sides() {
            window.check_invariants(backend).unwrap();
            window.flush(backend).unwrap();
        }
        self.committed = self.applied.clone();
        self.bbolt_bytes += std::mem::take(&mut self.overwritten_bytes);
        self.check();
    }

    /// Compares the contents, and the size that counts against the quota.
    fn check(&mut self) {
        compare(&*self.lmdb.read().unwrap(), &self.committed);
        let size = self.lmdb.size().unwrap();
        let logical = bytes_of(&self.committed, |it| it.is_of_etcd() || it == Bucket::V2);
        assert_eq!(size.logical, logical);
        // etcd has nothing like the rows of a checkpoint, which only in this test can be most of
        // the backend.
        let file = DbSnapshot::plan_with_v2(&*self.memory.read().unwrap()).unwrap().bytes();
        let own = bytes_of(&self.committed, |it| it == Bucket::Checkpoint);
        self.bbolt_bytes = self.bbolt_bytes.max(file + own);
        assert!(
            size.counted() <= self.bbolt_bytes,
            "{size:?} exceeds bbolt's {}",
            self.bbolt_bytes
        );
        assert!(size.in_use <= Size::EXPANSION_MAX * size.counted(), "{size:?}");
    }

    fn defragment_a_step(&mut self) {
        let bytes = self.draw.pick(&[1, 20_000, DEFRAGMENT_STEP_BYTES, DEFRAGMENT_STEP_BYTES]);
        if self.lmdb.defragment(bytes).unwrap() == Defragmented::Swapped {
            self.check();
        }
    }

    /// Finishes any defragmentation, and runs another without writes, which packs the pages.
    fn defragment_at_once(&mut self) {
        for _ in 0..2 {
            while self.lmdb.defragment(DEFRAGMENT_STEP_BYTES).unwrap() != Defragmented::Done {}
            self.check();
        }
        self.bbolt_bytes = 0;
        self.check();
    }

    /// Continues with a copy of the files, as if the process had been killed.
    fn crash(&mut self) {
        if self.draw.below(2) == 0 {
            // Without a valid record of the logical size, the start recounts.
            let file = self.lmdb.file();
            let forget = |txn: &mut heed::RwTxn<'_>, key| file.state.delete(txn, key).map(drop);
            file.write(|txn| forget(txn, b"saved".as_slice()).and(forget(txn, b"saved'"))).unwrap();
        }
        let left = tempfile::tempdir().unwrap();
        for entry in fs::read_dir(self.dir.path()).unwrap().map(Result::unwrap) {
            fs::copy(entry.path(), left.path().join(entry.file_name())).unwrap();
        }
        check_pages(left.path(), &mut |fault| panic!("{fault}")).unwrap();
        (self.lmdb, self.is_map_large) = open(&left, &mut self.draw);
        assert_eq!(fs::read_dir(left.path()).unwrap().count(), 3, "a copy is left behind");
        self.dir = left;
        self.windows = Default::default();
        self.applied = self.committed.clone();
        self.check();
    }

    fn save_snapshot(&mut self) {
        let file = snapshot::tests::to_vec(
            &DbSnapshot::plan_with_v2(&*self.lmdb.read().unwrap()).unwrap(),
        );
        crate::bbolt::Db::open(&file).unwrap().check(&mut |fault| panic!("{fault:?}")).unwrap();
        let mut rows = self.committed.clone();
        rows[Bucket::Checkpoint as usize].clear();
        self.snapshot = Some((file, rows));
    }

    fn install(&mut self, file: &[u8], rows: Rows) {
        let db = crate::bbolt::Db::open(file).unwrap();
        for (backend, window) in self.sides() {
            let mut ops = snapshot::import(&db).chain(snapshot::import_v2(&db).unwrap().unwrap());
            let replace = || backend.replace(&mut ops).map(|()| ((), 0));
            window.replace((RaftIndex(self.index), Term(1)), replace).unwrap();
        }
        self.applied = rows.clone();
        self.committed = rows;
        self.bbolt_bytes = 0;
        self.check();
    }

    /// A read transaction keeps its rows across a commit and the swap of the file.
    fn read_during_changes(&mut self) {
        if !self.is_map_large {
            return;
        }
        self.append(Generator::named_rows);
        let tx = self.lmdb.read().unwrap();
        self.windows[0].flush(&self.lmdb).unwrap();
        let step = || self.lmdb.defragment(DEFRAGMENT_STEP_BYTES).unwrap();
        while !matches!(step(), Defragmented::Held | Defragmented::Done) {}
        compare(&*tx, &self.committed);
        drop(tx);
        self.flush();
    }
}

#[test]
fn the_backends_match_plain_maps_and_count_no_more_than_bbolt() {
    let run: u64 = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    for seed in run * CASES..(run + 1) * CASES {
        println!("case {seed}");
        let mut case = Case::new(seed);
        for step in 1..=STEPS {
            case.step();
            if step % 20 == 0 {
                case.lmdb.check_invariants().unwrap();
            }
        }

        case.flush();
        case.defragment_at_once();
        let [lmdb, memory] = case.sides().map(|(backend, _)| backend.read().unwrap());
        compare(&*memory, &case.committed);
        assert_eq!(hash_all(&*lmdb).unwrap(), hash_all(&*memory).unwrap());
    }
}
