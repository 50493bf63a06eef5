//! The model test at real size: thousands of keys on LMDB, with the shipped chunk sizes, batch
//! limits and checkpoint rules. Only the number of versions at which checkpoints begin is lowered.
//!
//! Checkpoints, compactions and defragmentations advance step by step, in a random order with each
//! other and with the writes.

#![allow(clippy::disallowed_methods, reason = "tests may use threads")]

use std::{ops::RangeInclusive, sync::Arc};

use api::{
    ids::{LeaseId, RaftIndex, Revision, Term},
    range::KeyRange,
};
use backend::{
    Backend, Bucket, Defragmented, Op,
    engine::{LmdbBackend, LmdbOptions},
    mem::MemBackend,
    schema::{
        key::RevisionKey,
        meta,
        revision::{self, Record},
    },
    snapshot::{self, DbSnapshot},
};
use bytes::Bytes;
use mvcc::{
    CheckpointDir, CheckpointRules, CheckpointStep, Checkpointer, Origin, RangeQuery, RecentLimits,
    Threads,
};
use tempfile::TempDir;
use thresholds::{CHECKPOINT_STEP_BYTES, DEFRAGMENT_STEP_BYTES, Kind};
use vfs::mem::MemFs;

use super::{Action, Entry, Member, Pair, Random, outcome, pair};

/// The default of `--compaction-batch-limit`.
const COMPACTION_BATCH: usize = 1000;
/// The limit on the number of keys, which bounds the duration of a case.
const KEYS_MAX: usize = 3000;
const ROUNDS: usize = 8;
const LEASES: [i64; 6] = [0, 0, 0, 7, i64::MAX, -9];

fn seed() -> u64 {
    std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap())
}

fn around(random: &mut Random, kind: Kind, max: usize) -> usize {
    thresholds::around(kind, max, |bound| random.below(bound))
}

fn checkpoint_dir(fs: &MemFs) -> CheckpointDir {
    let three = Threads::new(|work| {
        std::thread::scope(|scope| (0..3).for_each(|_| drop(scope.spawn(work))));
    });
    CheckpointDir::new(Arc::new(fs.clone()), "/".into()).opened_on(three)
}

fn checkpointer(member: &Member, fs: &MemFs) -> Checkpointer {
    Checkpointer::new(
        &member.store,
        checkpoint_dir(fs),
        CheckpointRules::default().starting_at(200),
    )
}

fn lmdb(dir: &TempDir) -> Arc<LmdbBackend> {
    Arc::new(LmdbBackend::open(dir.path(), LmdbOptions::default()).unwrap())
}

/// Returns sorted keys, most of which have a length in `lengths`, until they fill six blocks of a
/// checkpoint. Some are prefixes of others, or differ only at their end.
fn keys(random: &mut Random, text: &Bytes, lengths: RangeInclusive<usize>) -> Vec<Bytes> {
    let stems = [0, 1, 2, 3].map(|_| around(random, Kind::KeyBytes, *lengths.start()) / 2);
    let mut keys = Vec::<Bytes>::new();
    let mut bytes = 0;
    while keys.len() < KEYS_MAX && bytes < 6 * CHECKPOINT_STEP_BYTES {
        let key = match keys.last() {
            Some(last) if random.chance(10) => {
                [&last[..], random.pick(&[&b"\0"[..], b"0", &[0; 8], b"\xff"])].concat()
            }
            _ => {
                let length = match random.below(1000) {
                    0 => around(random, Kind::ValueBytes, 1 << 17),
                    1..50 => around(random, Kind::KeyBytes, usize::MAX),
                    _ => lengths.start() + random.below(lengths.end() - lengths.start()),
                };
                let stem = random.pick(&stems).min(length);
                [&vec![b'/'; stem][..], &text[random.below(1 << 16)..][..length - stem]].concat()
            }
        };
        bytes += key.len();
        keys.push(key.into());
    }
    keys.sort();
    keys.dedup();
    keys
}

struct Case {
    pair: Pair,
    checkpointer: Checkpointer,
    fs: MemFs,
    dir: TempDir,
    /// Random bytes, followed by as many that compress well.
    text: Bytes,
    /// How many of every 20 background steps go to the checkpoint. The compaction gets the unused
    /// ones.
    checkpoint_share: usize,
}

impl Case {
    fn new(seed: u64, key_lengths: RangeInclusive<usize>) -> Case {
        let dir = tempfile::tempdir().unwrap();
        let fs = MemFs::new();
        let mut random = Random::new(!seed);
        // As after a restore that bumps the revision. A column of the index widens a few revisions
        // later.
        let start = (1 << random.pick(&[8, 16, 24, 32, 40])) - 1 - random.below(100) as i64;
        let backend = lmdb(&dir);
        backend.commit(&[meta::put_scheduled_compact(start)]).unwrap();
        let mut pair = pair(Member::open(backend), seed, RecentLimits::default());
        pair.model.revision = start;
        pair.model.compacted = start;
        let mut text: Vec<u8> = (0..1 << 18).map(|_| random.below(256) as u8).collect();
        text.resize(1 << 19, b'v');
        let text = Bytes::from(text);
        pair.keys = keys(&mut random, &text, key_lengths);
        Case {
            checkpointer: checkpointer(&pair.member, &fs),
            pair,
            fs,
            dir,
            text,
            checkpoint_share: 5,
        }
    }

    fn put(&mut self, key: usize) -> Action {
        let random = &mut self.pair.random;
        let length = match random.chance(40) {
            true => around(random, Kind::ValueBytes, 1 << 16),
            false => random.below(20),
        };
        let from = random.pick(&[0, 1 << 18]) + random.below(1 << 16);
        let value = self.text.slice(from..from + length);
        Action::Put(self.pair.keys[key].clone(), value, random.pick(&LEASES))
    }

    /// Applies actions in transactions of one size, with background steps between them.
    fn write(&mut self, actions: Vec<Action>) {
        let size = self.pair.random.pick(&[1, 7, 128, 300]);
        for actions in actions.chunks(size) {
            self.pair.commit(Entry::Txn(actions.to_vec()));
            if self.pair.random.below(300) < size {
                self.background();
            }
        }
    }

    /// Returns the positions of a run of at least half of the keys.
    fn most_keys(&mut self) -> Vec<usize> {
        let count = self.pair.keys.len();
        let random = &mut self.pair.random;
        (random.below(count / 4)..count - random.below(count / 4)).collect()
    }

    /// Puts most keys, in ascending, descending or random order.
    fn fill(&mut self) {
        let mut keys = self.most_keys();
        let random = &mut self.pair.random;
        match random.below(3) {
            0 => {}
            1 => keys.reverse(),
            _ => (1..keys.len()).for_each(|at| keys.swap(at, random.below(at + 1))),
        }
        let actions = keys.into_iter().map(|key| self.put(key)).collect();
        self.write(actions);
    }

    /// Gives a key more versions than fit into a byte.
    fn overwrite(&mut self) {
        let key = self.pair.random.below(self.pair.keys.len());
        let actions = (0..300).map(|_| self.put(key)).collect();
        self.write(actions);
    }

    /// Deletes most keys, and leaves some at regular distances.
    fn thin_out(&mut self) {
        let run = self.most_keys();
        let distance = self.pair.random.pick(&[3, 10, 40, 400]);
        let key = |at: &usize| self.pair.keys[*at].clone();
        let spans =
            run.chunks(distance).map(|run| KeyRange::Span(key(&run[0]), key(&run[run.len() - 1])));
        self.write(spans.map(Action::Delete).collect());
    }

    fn background(&mut self) {
        let Pair { member, random, .. } = &mut self.pair;
        match random.below(20) {
            0..3 => member.flush(),
            3..5 => drop(member.backend.defragment(DEFRAGMENT_STEP_BYTES).unwrap()),
            5..7 => {
                let entry = self.pair.entry();
                self.pair.commit(entry);
            }
            step if step - 7 < self.checkpoint_share => {
                self.checkpointer.step(&member.store, u64::MAX).unwrap();
            }
            _ => drop(member.step(COMPACTION_BATCH)),
        }
    }

    /// Opens the files as a power loss leaves them, and applies the lost entries again.
    fn crash(&mut self) {
        self.pair.member = Member::open(Arc::new(MemBackend::new()));
        self.fs = self.fs.crash_clone(self.pair.random.below(1000) as u64);
        let dir = checkpoint_dir(&self.fs);
        let member = Member::open_from(lmdb(&self.dir), RecentLimits::default(), Some(&dir));
        let origin = &member.store.origin;
        assert!(!matches!(origin, Origin::Refused(_)), "{origin:?}");
        self.checkpointer = checkpointer(&member, &self.fs);
        self.pair.resume(member);
    }

    /// Replaces the backend and the index with a bbolt snapshot of themselves.
    fn install_snapshot(&mut self) {
        self.pair.member.flush();
        let Member { store, backend, window, applied, .. } = &self.pair.member;
        let mut file = Vec::new();
        let written = DbSnapshot::plan(&*backend.read().unwrap()).unwrap().write(&mut |chunk| {
            file.extend_from_slice(&chunk);
            Ok(())
        });
        written.unwrap();
        let db = backend::bbolt::Db::open(&file).unwrap();
        let replace = || {
            store.replace(snapshot::import(&db), |rows| backend.replace(rows))?;
            Ok(((), store.revision()))
        };
        window.replace((RaftIndex(*applied), Term(1)), replace).unwrap();
    }

    /// Compares all keys at the current or the oldest revision, and makes a few random reads.
    fn check(&mut self) {
        let Pair { member, model, random, .. } = &mut self.pair;
        let revision = random.pick(&[model.revision, model.compacted]);
        let all = RangeQuery { revision, ..RangeQuery::new(KeyRange::From("\0".into())) };
        assert!(outcome(member.store.range(&all)) == model.range(&all), "at revision {revision}");
        self.pair.check_reads(3);
    }

    fn round(&mut self) {
        self.checkpoint_share = self.pair.random.pick(&[2, 4, 8]);
        self.fill();
        if self.pair.random.chance(2) {
            self.overwrite();
        }
        self.thin_out();
        let back = self.pair.random.pick(&[0, 0, 1, 5]);
        self.pair.commit(Entry::Compact(self.pair.model.revision - back));
        for _ in 0..self.pair.random.pick(&[15, 40, 80]) {
            self.background();
        }
        match self.pair.random.below(6) {
            0..3 => self.crash(),
            3 => self.install_snapshot(),
            _ => {}
        }
        self.check();
    }

    /// Finishes all background work. The backend must then have exactly the rows that the model
    /// keeps, and a start from the checkpoint must find them.
    fn finish(mut self) {
        self.fill();
        let Member { backend, store, .. } = &self.pair.member;
        self.pair.member.settle();
        while !matches!(self.checkpointer.step(store, u64::MAX).unwrap(), CheckpointStep::Current) {
        }
        for _running_and_whole in 0..2 {
            while backend.defragment(DEFRAGMENT_STEP_BYTES).unwrap() != Defragmented::Done {}
        }
        let tx = backend.read().unwrap();
        assert_eq!(tx.count_revisions().unwrap(), self.pair.model.kept_versions());
        let size = backend.size().unwrap();
        let bbolt = DbSnapshot::plan(&*tx).unwrap().bytes();
        assert!(size.counted() <= bbolt, "{size:?} exceeds bbolt's {bbolt}");
        drop(tx);

        self.crash();
        let Pair { member, model, .. } = &self.pair;
        assert!(matches!(member.store.origin, Origin::Checkpoint { .. }));
        assert!(member.attachments == model.attachments());
        self.check();
    }
}

fn run(number: u64, key_lengths: RangeInclusive<usize>) {
    let mut case = Case::new(seed() * 3 + number, key_lengths);
    (0..ROUNDS).for_each(|_| case.round());
    case.pair.member.check_invariants();
    case.finish();
}

#[test]
fn short_keys_match_the_model() {
    run(0, 6..=80);
}

/// The keys of a chunk take more than 64 KiB, and a checkpoint has several blocks.
#[test]
fn long_keys_match_the_model() {
    run(1, 250..=1100);
}

/// These chunks reach the byte limit before the key limit.
#[test]
fn very_long_keys_match_the_model() {
    run(2, 1000..=4200);
}

/// A start merges rows in batches of 2^18, and gives each thread 1024 chunks at a time. This key
/// space has a second batch, and by then two such runs of chunks. Its values are empty, because a
/// start does not read them.
#[test]
fn a_start_on_threads_finds_every_key_of_a_large_index() {
    const KEYS: usize = 210_000;
    const ROWS: usize = (1 << 18) + 8000;
    let dir = tempfile::tempdir().unwrap();
    let mut random = Random::new(seed());
    let name = |key: usize| (key as u32 * 16_411).to_be_bytes();
    // The model: the number of puts of each key, and the revision and the lease of its last one.
    let mut model = vec![(0, 0, 0); KEYS];
    let row = |number: usize| {
        let key = if number < KEYS { number } else { random.below(KEYS) };
        let main = number as i64 + 2;
        let lease = i64::from(random.chance(100));
        model[key] = (model[key].0 + 1, main, lease);
        let record = Record {
            key: &name(key),
            create_revision: key as i64 + 2,
            version: model[key].0,
            lease,
        };
        let key = RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes();
        [revision::put(&key, &record), Op::Put { bucket: Bucket::Key, key, value: Bytes::new() }]
    };
    let backend = lmdb(&dir);
    backend.commit(&(0..ROWS).flat_map(row).collect::<Vec<_>>()).unwrap();

    let dir = checkpoint_dir(&MemFs::new());
    let mut member = Member::open_from(backend, RecentLimits::default(), Some(&dir));
    let leased = (0..KEYS).filter(|key| model[*key].2 != 0);
    let leased: Vec<_> =
        leased.map(|key| (LeaseId(1), Bytes::copy_from_slice(&name(key)))).collect();
    assert!(member.attachments == leased);
    let (metas, _) = member.write(|txn| txn.metas(&KeyRange::From("\0".into())));
    assert!(metas.iter().map(|it| (it.version, it.modified.main, it.lease.0)).eq(model));
}
