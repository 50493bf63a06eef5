//! Compares the index with a plain map of versions.

use std::{collections::BTreeMap, ops::ControlFlow};

use api::range::KeyRange;
use backend::schema::revision::Record;
use bytes::Bytes;

use super::{
    chunk::{CHUNK_KEYS_MAX, COPIES},
    *,
};
use crate::Threads;

const END: Revision = Revision { main: i64::MAX, sub: 0 };

/// A seeded generator, so that failures are reproducible.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % bound as u64) as usize
    }
}

/// Returns one of several kinds of keys: short ones, ones with a long common prefix, ones that
/// differ only in trailing zeros, and ones whose common prefix is longer than `FirstKey`.
fn key(number: usize) -> Vec<u8> {
    match number % 5 {
        0 | 1 => format!("{number:05}").into_bytes(),
        2 => format!("{:03}{}", number % 500, "\0".repeat(number % 10)).into_bytes(),
        3 => format!("/registry/{}{number:05}", "long/".repeat(12)).into_bytes(),
        _ => format!("/registry/{}", "long/".repeat(number / 40)).into_bytes(),
    }
}

/// The changes of each key: the main revision, and whether the key exists afterwards.
type Model = BTreeMap<Vec<u8>, Vec<(i64, bool)>>;

fn exists(history: &[(i64, bool)], main: i64) -> bool {
    history.iter().rev().find(|(at, _)| *at <= main).is_some_and(|(_, live)| *live)
}

fn expected(model: &Model, bounds: &Bounds, main: i64) -> Vec<Vec<u8>> {
    let within = model.iter().filter(|(key, history)| {
        bounds.start[..] <= key[..]
            && bounds.end.as_ref().is_none_or(|end| key[..] < end[..])
            && exists(history, main)
    });
    within.map(|(key, _)| key.clone()).collect()
}

fn walked(index: &Index, bounds: &Bounds, main: i64, max: usize, back: bool) -> Vec<Vec<u8>> {
    let mut found = Vec::new();
    let mut rest = Some(bounds.clone());
    while let Some(bounds) = rest {
        let visit = |entry: &Entry| {
            if entry.at(main).is_some() {
                found.push(entry.key());
            }
            ControlFlow::Continue(())
        };
        rest = if back {
            index.piece_back(&bounds, Wanted::LiveSince(main), max).walk_back(visit)
        } else {
            index.piece(&bounds, Wanted::LiveSince(main), max).walk(visit)
        };
    }
    if back {
        found.reverse();
    }
    found
}

fn counted(index: &Index, bounds: &Bounds, main: i64, walk_max: usize) -> usize {
    let mut total = 0;
    let mut rest = Some(bounds.clone());
    while let Some(bounds) = rest {
        let count = index.count(&bounds, main, walk_max);
        total += count.finish(main);
        rest = count.rest;
    }
    total
}

fn check(index: &Index, model: &Model, random: &mut Random, oldest: i64, newest: i64) {
    index.check_invariants().unwrap();
    for _ in 0..20 {
        let start = key(random.below(5000));
        let end = key(random.below(5000));
        let range = match random.below(4) {
            0 => KeyRange::From(start.into()),
            1 => KeyRange::Single(start.into()),
            _ => KeyRange::Span(start.into(), end.into()),
        };
        let bounds = Bounds::from(&range);
        let main = oldest + random.below((newest - oldest + 2) as usize) as i64;
        let expected = expected(model, &bounds, main);
        let max = 1 + random.below(700);
        assert_eq!(walked(index, &bounds, main, max, false), expected);
        assert_eq!(walked(index, &bounds, main, max, true), expected);
        assert_eq!(counted(index, &bounds, main, max), expected.len());
        assert_eq!(counted(index, &Bounds::all(), newest, max), {
            model.values().filter(|history| exists(history, newest)).count()
        });
    }
}

#[test]
fn agrees_with_a_plain_map() {
    let mut random = Random(42);
    let mut index = Index::default();
    let mut model = Model::new();
    let mut main = 1;
    let mut oldest = 1;
    for round in 0..30 {
        for _ in 0..400 {
            main += 1;
            let key = key(random.below(5000));
            let revision = Revision { main, sub: 0 };
            let history = model.entry(key.clone()).or_default();
            let live = history.last().is_some_and(|(_, live)| *live);
            if random.below(3) == 0 {
                assert_eq!(index.delete(&key, revision).is_some(), live);
                if live {
                    history.push((main, false));
                }
            } else {
                assert_eq!(index.put(&key, revision, 0).0.is_some(), live);
                history.push((main, true));
            }
        }
        if round % 5 == 4 {
            oldest = main - random.below(1000) as i64;
            let mut from = Some(Bytes::new());
            while let Some(key) = from {
                from = index.prune(&key, oldest, END);
            }
        }
        check(&index, &model, &mut random, oldest, main);
    }
}

fn older(entry: Entry) -> Vec<Version> {
    entry.versions().filter(|version| *version != entry.head()).collect()
}

/// Encodes an index at once, and checks that the smallest steps give the same bytes.
fn encoded(index: &Index) -> Vec<u8> {
    let [whole, in_steps] = [usize::MAX, 0].map(|bytes_max| {
        let mut encoder = index.piece(&Bounds::all(), Wanted::All, usize::MAX).encoder(usize::MAX);
        let mut out = Vec::new();
        let mut versions = 0;
        while !encoder.is_done() {
            versions += encoder.write(bytes_max, &mut out);
        }
        assert_eq!(versions, index.versions());
        out
    });
    assert!(whole == in_steps);
    whole
}

/// Loads a new index from every version of `index`, as if from the `revision` bucket.
fn load(index: &Index) -> (Index, Vec<(i64, Bytes)>) {
    let mut versions: Vec<(Version, i64, Entry)> = Vec::new();
    for entry in index.chunks.iter().flat_map(|chunk| chunk.entries()) {
        versions.extend(older(entry).into_iter().map(|version| (version, 0, entry)));
        versions.push((entry.head(), entry.lease(), entry));
    }
    versions.sort_by_key(|(version, ..)| version.revision());
    let mut loader = Loader::new([], Threads::three());
    for (version, lease, entry) in versions {
        let key = &entry.key()[..];
        let create_revision = version.create;
        let record = Record { key, create_revision, version: version.version, lease };
        loader.add(version.revision(), version.deleted, &record);
    }
    loader.finish()
}

/// A key, its newest version, its lease and its older versions.
type Contents = (Box<[u8]>, Version, i64, Vec<Version>);

fn contents(index: &Index) -> Vec<Contents> {
    let entries = index.chunks.iter().flat_map(|chunk| chunk.entries());
    let parts = |entry: Entry| (entry.key().into(), entry.head(), entry.lease(), older(entry));
    entries.map(parts).collect()
}

#[test]
fn a_loaded_index_is_the_same() {
    let mut random = Random(7);
    let mut index = Index::default();
    for main in 2..12_000 {
        let key = key(random.below(5000));
        let revision = Revision { main, sub: 0 };
        match random.below(4) {
            0 => drop(index.delete(&key, revision)),
            _ => drop(index.put(&key, revision, random.below(2) as i64)),
        }
    }
    let (loaded, attached) = load(&index);
    assert_eq!(contents(&loaded), contents(&index));
    assert_eq!(loaded.keys, index.keys);
    assert!(loaded.chunks.len() > 3);
    let expected: Vec<(i64, Bytes)> = contents(&index)
        .into_iter()
        .filter(|(_, head, lease, _)| *lease != 0 && !head.deleted)
        .map(|(key, _, lease, _)| (lease, Bytes::from(key)))
        .collect();
    assert!(!expected.is_empty());
    assert_eq!(attached, expected);
    for number in 0..5000 {
        let head = |index: &Index| index.get(&key(number)).map(|entry| entry.head());
        assert_eq!(head(&loaded), head(&index));
    }
}

#[test]
fn walks_skip_only_the_chunks_that_have_no_key_at_their_revision() {
    let mut random = Random(3);
    let mut index = Index::default();
    let mut model = Model::new();
    for key in (0..5000).map(key).collect::<std::collections::BTreeSet<_>>() {
        index.put(&key, Revision { main: 2, sub: 0 }, 0);
        model.insert(key, vec![(2, true)]);
    }
    for main in 3..10 {
        for (key, history) in model.iter_mut().skip(random.below(2500)).take(700) {
            if index.delete(key, Revision { main, sub: 0 }).is_some() {
                history.push((main, false));
            }
        }
        check(&index, &model, &mut random, 2, main);
    }
    assert!(index.entries(&Bounds::all()).0 < model.len() - 2 * CHUNK_KEYS_MAX);
}

#[test]
fn ascending_keys_leave_full_chunks() {
    let mut index = Index::default();
    for number in 0..2000_i64 {
        index.put(&number.to_be_bytes(), Revision { main: number + 2, sub: 0 }, 0);
    }
    let lens: Vec<usize> = index.chunks.iter().map(|chunk| chunk.len()).collect();
    let full = 2000 / CHUNK_KEYS_MAX;
    assert!(lens[..full].iter().all(|len| *len == CHUNK_KEYS_MAX), "{lens:?}");
    assert_eq!(lens[full..], [2000 % CHUNK_KEYS_MAX]);
}

/// Makes a random change to the index and the model at revision `main`, or sometimes compacts at
/// `oldest`.
fn change(index: &mut Index, model: &mut Model, random: &mut Random, main: i64, oldest: i64) {
    let key = key(random.below(5000));
    let revision = Revision { main, sub: 0 };
    match random.below(100) {
        0 => drop(index.prune(&key, oldest, END)),
        1..40 => {
            if index.delete(&key, revision).is_some() {
                model.entry(key).or_default().push((main, false));
            }
        }
        _ => {
            index.put(&key, revision, 0);
            model.entry(key).or_default().push((main, true));
        }
    }
}

#[test]
fn a_piece_is_not_affected_by_later_changes() {
    let mut random = Random(2026);
    let mut index = Index::default();
    let mut model = Model::new();
    let mut main = 1;
    for _ in 0..4000 {
        main += 1;
        change(&mut index, &mut model, &mut random, main, 0);
    }
    let mut copies = 0;
    for round in 0..60 {
        let at = main - random.below(50) as i64;
        let back = round % 2 == 0;
        let max = 1 + random.below(900);
        let start = key(random.below(5000)).into();
        let bounds = if round % 3 == 0 { Bounds::all() } else { Bounds { start, end: None } };
        let expected = expected(&model, &bounds, at);
        let mut found = Vec::new();
        let mut counted = 0;
        let mut rest = Some(bounds.clone());
        let mut to_count = Some(bounds);
        while rest.is_some() || to_count.is_some() {
            let piece = rest.take().map(|bounds| match back {
                true => index.piece_back(&bounds, Wanted::LiveSince(at), max),
                false => index.piece(&bounds, Wanted::LiveSince(at), max),
            });
            let count = to_count.take().map(|bounds| index.count(&bounds, at, max));
            let before = COPIES.get();
            for _ in 0..1 + random.below(200) {
                main += 1;
                change(&mut index, &mut model, &mut random, main, at);
            }
            copies += COPIES.get() - before;
            let visit = |entry: &Entry| {
                if entry.at(at).is_some() {
                    found.push(entry.key());
                }
                ControlFlow::Continue(())
            };
            rest = piece.and_then(|p| if back { p.walk_back(visit) } else { p.walk(visit) });
            if let Some(count) = count {
                counted += count.finish(at);
                to_count = count.rest;
            }
        }
        if back {
            found.reverse();
        }
        assert!(found == expected, "at {at} of {main}, back {back}");
        assert_eq!(counted, expected.len());
    }
    assert!(copies > 100, "chunks that are read are changed: {copies}");
    check(&index, &model, &mut random, main, main);
}

#[test]
fn only_shared_chunks_are_copied_and_only_once() {
    let mut index = Index::default();
    let mut main = 1;
    let mut put = |index: &mut Index, number: u64| {
        main += if main == 8_000 { 2_000 } else { 1 };
        index.put(&number.to_be_bytes(), Revision { main, sub: 0 }, 0);
    };
    (0..4000).for_each(|number| put(&mut index, 2 * number));
    let before = COPIES.get();
    let copied = || COPIES.get() - before;
    // Without readers, no put, split, delete, compaction or merge copies a chunk.
    drop(index.piece(&Bounds::all(), Wanted::All, 1000));
    (1000..2000).for_each(|number| put(&mut index, number));
    for number in 0..1200_u64 {
        index.delete(&number.to_be_bytes(), Revision { main: 9_000, sub: 0 });
    }
    let chunks = index.chunks.len();
    let mut from = Some(Bytes::new());
    while let Some(key) = from {
        from = index.prune(&key, 9_001, END);
    }
    assert!(index.chunks.len() < chunks);
    assert_eq!(copied(), 0);
    // Two readers hold three chunks.
    let first = index.piece(&Bounds::all(), Wanted::All, index.chunks[0].len() + 1);
    let second = index.piece_back(&Bounds::all(), Wanted::All, 1);
    let read = index.chunks.iter().filter(|chunk| Arc::strong_count(chunk) > 1).count();
    assert!(read == 3, "{read}");
    (3000..3500).for_each(|number| put(&mut index, number));
    assert_eq!(copied(), 0);
    // A delete that changes nothing copies no chunk.
    assert_eq!(index.delete(&7999_u64.to_be_bytes(), Revision { main: 20_000, sub: 0 }), None);
    assert_eq!(copied(), 0);
    (7990..8000).for_each(|number| put(&mut index, number));
    assert_eq!(copied(), 1);
    (1200..1210).for_each(|number| put(&mut index, number));
    assert_eq!(copied(), 2);
    drop((first, second));
    (1200..2000).for_each(|number| put(&mut index, number));
    assert_eq!(copied(), 2);
}

#[test]
fn keys_that_descend_towards_a_full_chunk_share_chunks() {
    let mut index = Index::default();
    for (number, main) in (0..CHUNK_KEYS_MAX).chain((CHUNK_KEYS_MAX..2560).rev()).zip(2..) {
        index.put(&number.to_be_bytes(), Revision { main, sub: 0 }, 0);
    }
    assert!(index.chunks.len() <= 21, "{}", index.chunks.len());
}

#[test]
fn numbers_of_every_width_and_keys_of_every_length_are_kept() {
    let mut index = Index::default();
    let mut model = BTreeMap::new();
    for shift in 1..63 {
        let key = vec![(shift % 3) as u8; [0, 1, 7, 8, 9, 300, 70_000][shift % 7]];
        let revision = Revision { main: 1 << shift, sub: (1 << (shift / 2 + 1)) - 1 };
        let lease = if shift > 55 { -revision.main } else { revision.main >> 9 };
        let (_, version) = index.put(&key, revision, lease);
        model.insert(key, (version, lease));
        for (key, expected) in &model {
            let entry = index.get(key).unwrap();
            assert!(entry.key() == *key && (entry.head(), entry.lease()) == *expected);
        }
    }
    let stored = encoded(&index);
    let loader = Loader::new(Run::decode(&stored[..]), Threads::three());
    assert!(
        loader.finish().0.has_same_contents(&index) && load(&index).0.has_same_contents(&index)
    );
}

#[test]
fn long_keys_get_small_chunks_when_put_merged_and_loaded() {
    let key = |number: i64| vec![(number * 37 % 60) as u8; 100_000];
    let mut index = Index::default();
    for number in 0..60 {
        index.put(&key(number), Revision { main: number + 2, sub: 0 }, 0);
    }
    index.delete(&key(0), Revision { main: 62, sub: 0 });
    index.prune(b"", 63, END);
    for index in [&index, &load(&index).0] {
        assert!(index.chunks.iter().all(|chunk| chunk.len() <= 3));
        assert!(index.get(&key(0)).is_none() && (1..60).all(|at| index.get(&key(at)).is_some()));
    }
}

#[test]
fn keys_of_32_bytes_are_packed_into_less_than_32_with_their_numbers() {
    let mut random = Random(5);
    let mut index = Index::default();
    for main in 1_000_000_000..1_000_010_000 {
        let key = format!("/registry/pods/a{:016x}", random.below(usize::MAX));
        index.put(key.as_bytes(), Revision { main, sub: 0 }, 0);
    }
    let stored = encoded(&index);
    assert!(stored.len() < 32 * 10_000, "{}", stored.len());
}

#[test]
fn malformed_chunks_are_rejected_or_decode_in_order() {
    let mut random = Random(9);
    let mut index = Index::default();
    for main in 2..30 {
        index.put(&key(random.below(12)), Revision { main, sub: 0 }, main % 2);
    }
    let stored = encoded(&index);
    for at in 1..stored.len() {
        assert!(Run::decode(&stored[..at]).is_none());
        for byte in [0, 1, 9, 0x7f, 0xff] {
            let mut changed = stored.clone();
            changed[at - 1] = byte;
            if let Some(run) = Run::decode(&changed[..]) {
                let found = contents(&Loader::new([run], Threads::default()).finish().0);
                assert!(found.is_sorted_by(|key, next| key.0 < next.0));
                for (_, head, _, older) in found {
                    assert!(older.iter().chain([&head]).is_sorted_by_key(|it| it.revision()));
                }
            }
        }
    }
}
