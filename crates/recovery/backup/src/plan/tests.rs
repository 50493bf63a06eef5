//! Plans against listings that are written down, and against a search that tries everything.

use api::ids::{ClusterId, RaftIndex, Term};
use proptest::prelude::*;

use super::*;
use crate::names::Object;

const CLUSTER: ClusterId = ClusterId(7);

fn history(start_ms: u64) -> History {
    History { start_ms, cluster: CLUSTER }
}

/// Entry N is acknowledged at N seconds and makes revision N.
fn base(index: u64) -> Base {
    Base { index: RaftIndex(index), term: Term(1), revision: index as i64, time_ms: index * 1000 }
}

fn segment(first: u64, last: u64) -> names::Segment {
    names::Segment {
        first: RaftIndex(first),
        last: RaftIndex(last),
        term: Term(1),
        crc: 0,
        revision: last as i64,
        time_ms: last * 1000,
    }
}

/// A history: its start, the entries of its bases, the first and last entries of its segments.
type Written<'a> = (u64, &'a [u64], &'a [(u64, u64)]);

fn catalog(of: &[Written<'_>]) -> Catalog {
    let mut names = vec!["v1/other".to_owned(), "readme".to_owned()];
    for (start_ms, bases, segments) in of {
        let history = history(*start_ms);
        for index in *bases {
            names.push(Object::Image(history, base(*index)).to_string());
            names.push(Object::Info(history, base(*index)).to_string());
        }
        for (first, last) in *segments {
            names.push(Object::Segment(history, segment(*first, *last)).to_string());
        }
    }
    Catalog::read(names.into_iter().map(|name| (name, 10)))
}

/// Base and segments, or the error.
fn show(plan: Result<Plan, PlanError>) -> String {
    let plan = match plan {
        Ok(plan) => plan,
        Err(error) => return error.to_string(),
    };
    let mut text = format!("{}", plan.base.index);
    for (segment, _) in &plan.segments {
        text.push_str(&format!(" {}-{}", segment.first, segment.last));
    }
    if !plan.is_reached {
        text.push_str(" and no further");
    }
    text
}

#[test]
fn the_shortest_way_is_taken() {
    let of =
        [(1, &[10, 40][..], &[(11, 20), (21, 30), (11, 30), (31, 35), (34, 60), (61, 61)][..])];
    let catalog = catalog(&of);
    let plan = |target| show(catalog.plan(target, None));
    assert_eq!(plan(Target::Latest), "40 34-60 61-61");
    assert_eq!(plan(Target::Time(15_000)), "10 11-20");
    assert_eq!(plan(Target::Time(20_001)), "10 11-30");
    assert_eq!(plan(Target::Time(36_000)), "10 11-30 31-35 34-60");
    assert_eq!(plan(Target::Time(40_000)), "40 34-60");
    assert_eq!(plan(Target::Revision(39)), "10 11-30 31-35 34-60");
    assert_eq!(plan(Target::Revision(10)), "10 11-20");
    // Nothing newer is known: the end is what there was then.
    assert_eq!(plan(Target::Time(99_000)), "40 34-60 61-61 and no further");
    assert_eq!(plan(Target::Revision(99)), "40 34-60 61-61 and no further");
    assert_eq!(
        plan(Target::Time(9_999)),
        "the target time is before the earliest restore point, 1970-01-01T00:00:10Z"
    );
    assert_eq!(
        plan(Target::Revision(9)),
        "the target revision is before the earliest restorable revision, 10"
    );
}

#[test]
fn what_is_missing_is_named() {
    let of = [(1, &[10, 50][..], &[(11, 20), (31, 49), (51, 60), (71, 80)][..])];
    let catalog = catalog(&of);
    let plan = |target| show(catalog.plan(target, None));
    let gap = "the backup has a gap between 1970-01-01T00:00:20Z and 1970-01-01T00:00:50Z";
    assert_eq!(plan(Target::Time(20_500)), gap);
    assert_eq!(plan(Target::Time(45_000)), gap);
    assert_eq!(
        plan(Target::Revision(30)),
        "the backup has a gap between revision 20 and revision 50"
    );
    assert_eq!(
        plan(Target::Time(65_000)),
        "the backup has a gap after 1970-01-01T00:01:00Z, and nothing later can be restored"
    );
    assert_eq!(plan(Target::Latest), "50 51-60 and no further");
    assert_eq!(
        show(Catalog::default().plan(Target::Latest, None)),
        "no backup found: there is no complete full backup to restore from"
    );
}

#[test]
fn the_newest_history_that_has_it_counts() {
    // The second began after a gap; the third is that of a cluster restored from the second, whose log
    // and revisions began anew.
    let mut catalog = catalog(&[(1, &[10], &[(11, 20)]), (2, &[30], &[(31, 40)])]);
    let restored = Base { index: RaftIndex(3), term: Term(1), revision: 35, time_ms: 50_000 };
    catalog.histories.entry(history(3)).or_default().bases.insert(restored, 10);
    let plan =
        |target| catalog.plan(target, None).map(|plan| (plan.history.start_ms, show(Ok(plan))));
    let of = |history, text: &str| Ok((history, text.to_owned()));
    assert_eq!(plan(Target::Latest), of(3, "3"));
    assert_eq!(plan(Target::Time(60_000)), of(3, "3 and no further"));
    assert_eq!(plan(Target::Time(45_000)), of(2, "30 31-40 and no further"));
    assert_eq!(plan(Target::Time(15_000)), of(1, "10 11-20"));
    assert_eq!(plan(Target::Revision(35)), of(3, "3 and no further"));
    assert_eq!(plan(Target::Revision(34)), of(2, "30 31-40"));
    let gap = PlanError::Gap { from_ms: 20_000, to_ms: Some(30_000) };
    assert_eq!(plan(Target::Time(25_000)), Err(gap));
    assert_eq!(show(catalog.plan(Target::Latest, Some(history(1)))), "10 11-20");
    assert_eq!(
        show(catalog.plan(Target::Latest, Some(history(9)))),
        "no backup found: there is no complete full backup to restore from"
    );
}

#[test]
fn a_base_counts_with_its_info() {
    let image = Object::Image(history(1), base(10)).to_string();
    let catalog = Catalog::read([(image, 10)]);
    assert_eq!(catalog.plan(Target::Latest, None), Err(PlanError::Nothing));
    assert_eq!(catalog.histories[&history(1)].fragments.len(), 1);
}

proptest! {
    /// Nobody leads further, or as far with fewer segments.
    #[test]
    fn chains_are_as_short_as_can_be(
        segments in proptest::collection::vec((1..30u64, 0..12u64), 0..14),
        from in 0..20u64,
        wanted in 0..45u64,
    ) {
        let segments: Vec<_> = segments.iter().map(|(first, more)| (*first, first + more)).collect();
        let catalog = catalog(&[(1, &[from], &segments)]);
        let contents = &catalog.histories[&history(1)];
        let (chain, is_enough) =
            contents.chain(RaftIndex(from), |segment| segment.last.0 >= wanted);
        // Every entry that can be reached, with the fewest segments to it.
        let mut fewest = vec![None; 64];
        fewest[from as usize] = Some(0);
        for count in 0..segments.len() {
            for at in 0..fewest.len() {
                if fewest[at] != Some(count) {
                    continue;
                }
                for (first, last) in &segments {
                    if *first <= at as u64 + 1 && fewest[*last as usize].is_none() {
                        fewest[*last as usize] = Some(count + 1);
                    }
                }
            }
        }
        let mut at = from;
        for (segment, _) in &chain {
            prop_assert!(segment.first.0 <= at + 1 && segment.last.0 > at);
            at = segment.last.0;
        }
        let reached = |least: u64| (least..64).filter_map(|at| fewest[at as usize]).min();
        // A target at or before the beginning needs the segment that says so.
        if wanted > from {
            prop_assert_eq!(is_enough, reached(wanted).is_some());
            if is_enough {
                prop_assert_eq!(Some(chain.len()), reached(wanted));
            }
        }
        if !is_enough {
            prop_assert_eq!(Some(at), (0..64).rfind(|at| fewest[*at as usize].is_some()));
        }
    }
}
