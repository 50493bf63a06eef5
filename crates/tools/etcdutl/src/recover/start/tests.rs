//! Tests that revisions never decrease, after any sequence of restores, recoveries, overrules,
//! undos and self-healing.

use api::ids::{ClusterId, RaftIndex, Term};
use backup::{
    catalog::Catalog,
    names::{FullBackup, Timeline},
};
use proptest::{collection::vec, prelude::*, sample::Index};

use super::*;

const NOW_MS: u64 = 1_800_000_000_000;

#[derive(Clone, Debug)]
enum Step {
    Restore,
    /// Recovers from a member of the running cluster, which may be behind.
    Recover(Index),
    /// Continues from a member of any earlier cluster. If that was the survivor, this undoes its
    /// recovery.
    Overrule {
        from: Index,
        responds: bool,
        bump: Option<u32>,
    },
    /// Replaces a member with a copy of the leader.
    Heal(Index),
}

fn step() -> impl Strategy<Value = Step> {
    let bump = prop::option::of(prop_oneof![Just(1), Just(USUAL_BUMP)]);
    prop_oneof![
        Just(Step::Restore),
        any::<Index>().prop_map(Step::Recover),
        (any::<Index>(), any::<bool>(), bump).prop_map(|(from, responds, bump)| Step::Overrule {
            from,
            responds,
            bump
        }),
        any::<Index>().prop_map(Step::Heal),
    ]
}

fn kubernetes_at(revision: i64) -> MemberReport {
    MemberReport { revision, kubernetes: true, ..MemberReport::default() }
}

fn seen(survivor: &MemberReport) -> Seen<'_> {
    Seen {
        survivor,
        lost: 0,
        highest: 0,
        rivals: Vec::new(),
        restore: None,
        overrules: false,
        may_lose: true,
    }
}

fn backup_at(revision: i64) -> Catalog {
    let mut catalog = Catalog::default();
    let full_backup = FullBackup { index: RaftIndex(1), term: Term(1), revision, time_ms: 1 };
    let timeline = Timeline { start_ms: 1, cluster: ClusterId(1) };
    catalog.timelines.entry(timeline).or_default().full_backups.insert(full_backup, 1);
    catalog
}

proptest! {
    /// Either the clocks are right and no cluster leaves a trace, or the backup is nearly current
    /// and each command may run on a machine whose clock is behind.
    #[test]
    fn revisions_never_go_back(
        has_backup: bool,
        steps in vec((step(), 2_000..4_000_000_u64, 0..100_i64, 0..3_u64), 1..12),
    ) {
        let mut leader = kubernetes_at(1);
        let mut now_ms = NOW_MS;
        let mut members = Vec::new();
        let mut former = Vec::<MemberReport>::new();
        for (step, elapsed_ms, writes_per_ms, days_behind) in steps {
            members.push(leader.clone());
            leader.revision += elapsed_ms as i64 * writes_per_ms;
            now_ms += elapsed_ms;
            let catalog = backup_at(if has_backup { leader.revision - 100_000 } else { 1 });
            let clock_ms = now_ms - if has_backup { days_behind * 86_400_000 } else { 0 };
            let recover = |mut seen: Seen, bump| {
                seen.highest = seen.highest.max(revisions::highest(&catalog));
                let start = decide(&seen, bump, clock_ms);
                let mut new = seen.survivor.clone();
                new.revision = start.revision.unwrap_or(new.revision + i64::from(start.bump));
                let start_revision = Some(new.revision);
                new.recoveries.push(Recovery { start_revision, decided_ms: clock_ms, ..Recovery::default() });
                (new, start.lead)
            };
            let (next, lead) = match step {
                Step::Restore => (kubernetes_at(revisions::start(&catalog, None, clock_ms)), 0),
                Step::Recover(member) => recover(seen(member.get(&members)), None),
                Step::Overrule { .. } if former.is_empty() => continue,
                Step::Overrule { from, responds, bump } => {
                    let highest = if responds { leader.revision } else { 0 };
                    let rivals = leader.recoveries.iter().collect();
                    recover(Seen { highest, rivals, overrules: true, ..seen(from.get(&former)) }, bump)
                }
                Step::Heal(member) => {
                    *member.get_mut(&mut members) = leader.clone();
                    continue;
                }
            };
            prop_assert!(next.revision > leader.revision, "{} after {}", next.revision, leader.revision);
            // The operator was warned that a restore cannot know of this bump.
            if lead > 0 && !has_backup {
                break;
            }
            former.append(&mut members);
            former.push(std::mem::replace(&mut leader, next));
        }
    }
}

#[test]
fn the_flag_adds_exactly_its_amount_unless_that_is_known_to_be_too_little() {
    let survivor = MemberReport { revision: 7, ..MemberReport::default() };
    let clock = revisions::of_clock(NOW_MS);
    let start = |lost, overrules, bump| {
        let start =
            decide(&Seen { lost, highest: lost, overrules, ..seen(&survivor) }, bump, NOW_MS);
        start.revision.unwrap_or(7 + i64::from(start.bump))
    };
    assert_eq!(
        [start(0, false, None), start(9, false, None), start(0, true, None)],
        [7, clock, clock]
    );
    assert_eq!([start(9, false, Some(5)), start(12, false, Some(5))], [12, clock]);
    assert_eq!([start(9, true, Some(0)), start(0, true, Some(5))], [7, clock]);
}

#[test]
fn a_recovery_starts_above_a_cluster_that_is_ahead_of_the_clock() {
    let survivor = kubernetes_at(revisions::of_clock(NOW_MS - 5_000));
    let ahead = survivor.revision + i64::from(USUAL_BUMP);
    // A record without `start_revision` has only the revision before the bump.
    for start_revision in [Some(ahead), None] {
        let revision = survivor.revision;
        let rival =
            Recovery { revision, start_revision, decided_ms: NOW_MS, ..Recovery::default() };
        let seen = Seen { rivals: vec![&rival], overrules: true, ..seen(&survivor) };
        assert_eq!(decide(&seen, None, NOW_MS + 2_000).revision, Some(ahead + 200_000));
    }
    let restore = Some(Earlier { revision: ahead, time_ms: NOW_MS });
    let start = decide(&Seen { restore, ..seen(&survivor) }, None, NOW_MS + 2_000);
    assert_eq!(start.revision, Some(ahead + 200_000));
}
