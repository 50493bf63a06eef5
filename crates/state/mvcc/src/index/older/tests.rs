//! Compares the tree of a key's older versions with a vector.

use super::*;
use crate::index::tests::Random;

/// Draws the version after `last`. Some have numbers that no write of this store would give them.
fn next_version(last: Version, random: &mut Random) -> Version {
    let revision = match random.below(10) {
        0 => Revision { main: last.main, sub: i64::from(last.sub) + 1 },
        1 => Revision { main: last.main + (1 << random.below(40)), sub: 1 << random.below(32) },
        _ => Revision { main: last.main + 1 + random.below(200) as i64, sub: 0 },
    };
    let extremes = [i64::MIN, -1, 0, i64::MAX];
    match random.below(20) {
        0 => Version::put(revision, extremes[random.below(4)], extremes[random.below(4)]),
        1..3 => Version::delete(revision),
        _ if last.deleted => Version::put(revision, revision.main, 1),
        _ => Version::put(revision, last.create, last.version.saturating_add(1)),
    }
}

fn children(node: &mut Older) -> &mut Vec<Child> {
    let Older::Branch { children, .. } = node else { panic!("the node is a leaf") };
    Arc::make_mut(children)
}

fn tombstone(main: i64) -> Version {
    Version::delete(Revision { main, sub: 0 })
}

#[test]
fn a_damaged_tree_fails_the_check() {
    let intact = || {
        let mut older = Older::default();
        (1..200).for_each(|main| older.push(tombstone(main)));
        older
    };

    invariant::assert_detects(
        intact,
        Older::check_invariants,
        &[
            ("older versions ascend", |it| it.push(tombstone(199))),
            ("a leaf counts its versions", |it| *it = Older::inline(&[], 1)),
            ("a branch's size is bounded", |it| children(it).truncate(1)),
            ("a child is lower than its branch", |it| children(it)[0].node = it.clone()),
            ("a branch knows where its children begin", |it| children(it)[1].oldest.main += 1),
            ("a branch counts its versions", |it| children(it).truncate(2)),
        ],
    );
}

fn compare(older: &Older, model: &[Version], random: &mut Random) {
    assert_eq!(older.len(), model.len());
    assert!(older.since(Revision::default()).eq(model.iter().copied()));
    for _ in 0..model.len().min(200) {
        let mut revision = model[random.below(model.len())].revision();
        revision.sub += random.below(3) as i64 - 1;
        let (before, after) = model.split_at(model.partition_point(|it| it.revision() < revision));
        assert_eq!(older.last_before(revision), before.last().copied());
        assert_eq!(older.since(revision).next(), after.first().copied());
    }
}

#[test]
fn a_tree_and_its_clones_agree_with_vectors() {
    let mut random = Random(85);
    let mut older = Older::default();
    let mut model = Vec::new();
    let mut last = Version::delete(Revision::default());
    let mut highest = 0;
    for round in 0..150 {
        let clone = (round % 3 == 0).then(|| (older.clone(), model.clone()));
        let pushes = if round == 100 { 40_000 } else { 1 << random.below(11) };
        for _ in 0..pushes {
            last = next_version(last, &mut random);
            older.push(last);
            model.push(last);
        }
        highest = highest.max(older.check_shape().unwrap());

        let kept = [0, 1, 7, random.below(model.len()), model.len()][random.below(5)];
        model.drain(..model.len().saturating_sub(kept));
        let after_all = Revision { main: last.main + 1, sub: 0 };
        older.remove_before(model.first().map_or(after_all, Version::revision));
        older.check_shape().unwrap();

        compare(&older, &model, &mut random);
        if let Some((older, model)) = clone {
            compare(&older, &model, &mut random);
        }
    }
    assert_eq!(highest, 3);
}
