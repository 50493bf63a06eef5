//! Tests of the findings for conditions, and of the timeline.

use api::{
    etcdserverpb::Member,
    oxetcdpb::{Conditions, Event},
};

use super::*;
use crate::doctor::{Visit, recent_events, timeline};

const IDS: [u64; 3] = [0xaaaa_0000_0000_0001, 0xbbbb_0000_0000_0002, 0xcccc_0000_0000_0003];
const NOW_MS: u64 = 1_800_000_000_000;

fn cluster() -> Visits {
    let member = |(id, name): (u64, &str)| Member { id, name: name.into(), ..Member::default() };
    let visit = |id| {
        let mut visit = Visit { id, ..Visit::default() };
        visit.inspection.members = IDS.into_iter().zip(["a", "b", "c"]).map(member).collect();
        visit.inspection.conditions = Some(Conditions::default());
        visit.inspection.unix_ms = NOW_MS;
        visit
    };
    Visits { responded: IDS.map(visit).into(), ..Visits::default() }
}

fn reported(visits: &mut Visits, at: usize) -> &mut Conditions {
    visits.responded[at].inspection.conditions.as_mut().unwrap()
}

fn condition(code: &str, level: &str, problem: &str, evidence: &str) -> Condition {
    Condition {
        code: code.into(),
        level: level.into(),
        problem: problem.into(),
        evidence: evidence.into(),
        remedy: "act".into(),
        since_unix_ms: 0,
    }
}

fn event(kind: &str, text: &str, age_ms: u64) -> Event {
    let at_ms = NOW_MS - age_ms;
    Event {
        kind: kind.into(),
        text: text.into(),
        first_unix_ms: at_ms,
        last_unix_ms: at_ms,
        count: 1,
        ..Event::default()
    }
}

fn added(visits: &Visits, mut findings: Vec<Finding>) -> Vec<Finding> {
    let before = findings.len();
    add(visits, &mut findings);
    findings.split_off(before)
}

#[test]
fn every_kind_becomes_a_finding_with_its_code_and_level() {
    for kind in kinds::ALL {
        let mut visits = cluster();
        reported(&mut visits, 1).conditions.push(condition(kind.code, kind.level.name(), "p", ""));
        let [finding] = &added(&visits, Vec::new())[..] else { panic!("{}", kind.code) };
        assert_eq!((finding.code, &*finding.level.word()), (kind.code, kind.level.name()));
        assert_eq!(finding.member, Some(IDS[1]));
    }
}

#[test]
fn a_condition_of_a_later_release_is_shown_as_text() {
    let mut visits = cluster();
    let later = condition("new", "dire", "a \"b\"\n\u{1b}[2J", "é=\r");
    reported(&mut visits, 0).conditions.push(later);
    let lines: String = added(&visits, Vec::new()).iter().map(Finding::line).collect();
    let expected = "warning: a (aaaa000000000001) reports: a \"b\"\\n\\x1b[2J (é=\\r); act.\n";
    assert_eq!(lines, expected);
}

#[test]
fn members_with_the_same_problem_share_a_finding() {
    let mut visits = cluster();
    for (at, evidence) in [(0, "key=x"), (1, "key=x"), (2, "key=y")] {
        reported(&mut visits, at).conditions.push(condition(
            "setting-unused",
            "note",
            "p",
            evidence,
        ));
    }
    let [finding] = &added(&visits, Vec::new())[..] else { panic!("expected one finding") };
    assert!(finding.problem.ends_with("c (cccc000000000003) report: p (key=x; key=y)"));
    assert_eq!(finding.member, None);
}

#[test]
fn a_condition_that_a_check_has_explained_is_not_repeated() {
    for (code, check, is_repeated) in [
        ("disk-full", "disk-full", false),
        ("backup", "backup-conflict", false),
        ("cut-off", "no-quorum", false),
        ("reload-fails", "certificate", true),
    ] {
        let mut visits = cluster();
        reported(&mut visits, 0).conditions.push(condition(code, "warning", "p", ""));
        let findings = added(&visits, vec![Level::Warning.of(check, String::new(), "")]);
        assert_eq!(!findings.is_empty(), is_repeated, "{code}");
    }
}

#[test]
fn a_finding_about_one_member_hides_no_condition_of_another() {
    for (code, check, level) in
        [("cut-off", "peer-link", Level::Warning), ("backup", "backup-view-differs", Level::Note)]
    {
        let mut visits = cluster();
        reported(&mut visits, 0).conditions.push(condition(code, "warning", "p", ""));
        let about = |id| vec![level.of(check, String::new(), "").about(id)];
        assert_eq!(added(&visits, about(IDS[0])).len(), 0, "{code}");
        assert_eq!(added(&visits, about(IDS[1])).len(), 1, "{code}");
    }
}

#[test]
fn the_timeline_has_an_election_once_and_names_its_winner() {
    let mut visits = cluster();
    let elected = "bbbb000000000002 became the leader at term 2";
    for at in 0..3 {
        reported(&mut visits, at).events.push(event("election", elected, 5_000 - at as u64));
    }
    reported(&mut visits, 2).events.push(event("start", "started", 9_500));
    reported(&mut visits, 0).events.push(event("start", "started", 9_000));

    let seen = timeline(&visits).into_iter().map(|it| (it.text, it.members.len()));
    let named = "b (bbbb000000000002) became the leader at term 2";
    assert_eq!(
        Vec::from_iter(seen),
        [("started".into(), 1), ("started".into(), 1), (named.into(), 3)]
    );
}

#[test]
fn only_recent_events_that_bear_on_a_problem_are_printed() {
    let mut visits = cluster();
    reported(&mut visits, 0).events = vec![
        event("election", "long ago", 3_600_000),
        event("election", "elected", 4_000),
        event("peer", "lost cccc000000000003", 3_000),
        event("warning", "unrelated", 2_000),
    ];
    let about_c = |level: Level| [level.of("down", String::new(), "").about(IDS[2])];

    assert_eq!(recent_events(&visits, &about_c(Level::Note)), "");
    assert_eq!(
        recent_events(&visits, &about_c(Level::Warning)),
        "\nRecent events:\n  2027-01-15T07:59:56Z a: elected\n  \
         2027-01-15T07:59:57Z a: lost c (cccc000000000003)\n"
    );
}
