//! Tests the watch checker.

use super::*;
use crate::history::{
    operations::{
        Compaction,
        watch::{Kind, Message, Record},
    },
    verdict::Violations,
};

/// Returns the events of three revisions: a put of `a`, a put of `a` and `b`, and a deletion of
/// `a`.
fn events() -> Vec<Event> {
    vec![
        Event::put(kv("a", "1", 2, 2, 1)),
        Event::put(kv("a", "2", 2, 3, 2)),
        Event::put(kv("b", "2", 3, 3, 1)),
        Event::delete("a".into(), 4),
    ]
}

/// Checks a stream of all keys, alongside a correct stream that saw everything.
fn judge(start_revision: i64, messages: Vec<Message>) -> Violations {
    let record = Record { messages, start_revision, ..everything() };
    judge_record(record)
}

fn judge_record(record: Record) -> Violations {
    judge_compacted(record, Vec::new())
}

fn judge_compacted(record: Record, compactions: Vec<Compaction>) -> Violations {
    let mut builder = after_first_put()
        .done(2, 3, put_both("a", "b", "2"), both_ok(3))
        .done(4, 5, delete("a"), deleted(4, 1))
        .watched(6, &events());
    builder.history.watches.push(record);
    builder.history.compactions = compactions;
    let report = builder.check();
    assert!(report.serial.violations.is_empty() || report.watch.violations.count > 0);
    report.watch.violations
}

fn sent(revision: i64, events: &[Event]) -> Message {
    message(9, revision, Kind::Events { more: false }, events)
}

#[track_caller]
fn breaks(rule: &str, start_revision: i64, messages: Vec<Message>) {
    let found = judge(start_revision, messages);
    assert!(found.kept.iter().any(|violation| violation.rule.contains(rule)), "{found:?}");
}

#[test]
fn batches_fragments_filters_and_bookmarks_pass() {
    let all = events();
    let fragment = message(9, 4, Kind::Events { more: true }, &all[..2]);
    for messages in [
        vec![sent(4, &all)],
        vec![sent(2, &all[..1]), sent(4, &all[1..])],
        vec![fragment, sent(4, &all[2..])],
        vec![sent(3, &all[..3]), message(9, 3, Kind::Progress, &[]), sent(4, &all[3..])],
    ] {
        let found = judge(1, messages.clone());
        assert!(found.is_empty(), "{messages:?}: {found:?}");
    }
    let only_b = Record {
        key: "b".into(),
        start_revision: 1,
        messages: vec![sent(4, &all[2..3]), message(9, 4, Kind::Progress, &[])],
        complete_to: 4,
        ..Record::default()
    };
    assert!(judge_record(only_b).is_empty());
    let no_put = Record {
        no_put: true,
        start_revision: 3,
        messages: vec![sent(4, &all[3..])],
        ..everything()
    };
    assert!(judge_record(no_put).is_empty());
    let from_now = vec![message(1, 3, Kind::Created, &[]), sent(4, &all[3..])];
    assert!(judge(0, from_now).is_empty());
}

#[test]
fn a_violation_of_each_guarantee_is_detected() {
    let all = events();
    breaks("ordered", 1, vec![sent(2, &all[..1]), sent(4, &all[3..]), sent(4, &all[1..3])]);
    breaks("unique", 1, vec![sent(2, &all[..1]), sent(2, &all[..1])]);
    breaks("atomic", 1, vec![sent(3, &all[..2]), sent(3, &all[2..3])]);
    breaks("atomic", 1, vec![sent(3, &all[..2])]);
    breaks("resumable", 1, vec![sent(3, &all[1..3])]);
    breaks("resumable", 2, vec![sent(4, &all[3..])]);
    breaks("reliable", 1, vec![sent(2, &all[..1]), sent(4, &all[3..])]);
    breaks("bookmarkable", 1, vec![sent(2, &all[..1]), message(9, 3, Kind::Progress, &[])]);
    let late = vec![sent(2, &all[..1]), message(9, 4, Kind::Progress, &[]), sent(4, &all[1..])];
    breaks("bookmarkable", 1, late);
    breaks("ordered", 1, vec![sent(3, &all)]);
    let swapped = [all[0].clone(), all[2].clone(), all[1].clone()];
    breaks("true", 1, vec![sent(3, &swapped)]);
    let early = vec![message(1, 3, Kind::Created, &[]), sent(4, &all[1..])];
    breaks("ordered", 0, early);
}

#[test]
fn a_stream_that_must_be_complete_and_is_not_fails() {
    let record = Record {
        complete_to: 4,
        start_revision: 1,
        messages: vec![sent(3, &events()[..3])],
        ..everything()
    };
    assert_eq!(judge_record(record).count, 1);
}

/// Counts the violations if the deletion at revision 4 arrives with `prev` at 9 ms. Each compaction
/// is given by the time of its request and its revision.
fn with_prev(prev: Option<Kv>, compactions: &[(u64, i64)]) -> usize {
    let mut messages = vec![sent(4, &events()[3..])];
    messages[0].events[0].prev = prev;
    let record = Record { prev_kv: true, start_revision: 4, messages, ..everything() };
    let requested = |&(ms, revision)| Compaction { invoked: ms * MS, revision };
    judge_compacted(record, compactions.iter().map(requested).collect()).count
}

#[test]
fn previous_key_values_are_compared() {
    assert_eq!(with_prev(Some(kv("a", "2", 2, 3, 2)), &[]), 0);
    assert_eq!(with_prev(Some(kv("a", "1", 2, 2, 1)), &[]), 1);
    assert_eq!(with_prev(None, &[]), 1);
}

#[test]
fn only_an_earlier_compaction_of_its_revision_excuses_an_event_without_prev_kv() {
    assert_eq!(with_prev(None, &[(8, 4)]), 0);
    assert_eq!(with_prev(None, &[(8, 5)]), 0);
    assert_eq!(with_prev(None, &[(10, 4)]), 1, "it was requested later");
    assert_eq!(with_prev(None, &[(8, 3)]), 1, "it has a lower revision");
    assert_eq!(with_prev(None, &[(8, 3), (10, 4)]), 1, "neither meets both conditions");
    assert_eq!(with_prev(Some(kv("a", "1", 2, 2, 1)), &[(8, 4)]), 1, "the value is wrong");
}

#[test]
fn only_an_earlier_compaction_of_what_a_watcher_needs_excuses_its_cancellation() {
    let violations = |compacted: i64, ms: u64, revision: i64| {
        let canceled = message(9, 0, Kind::Canceled { compacted }, &[]);
        let messages = vec![sent(2, &events()[..1]), canceled];
        let record = Record { start_revision: 2, messages, ..everything() };
        judge_compacted(record, vec![Compaction { invoked: ms * MS, revision }]).count
    };
    assert_eq!(violations(4, 8, 4), 0);
    assert_eq!(violations(4, 8, 3), 0);
    assert_eq!(violations(4, 10, 4), 1, "it was requested later");
    assert_eq!(violations(5, 8, 3), 1, "the response claims a higher revision");
    assert_eq!(violations(2, 8, 2), 1, "the watcher has passed it");
    assert_eq!(violations(0, 8, 4), 1, "the response claims no compaction");
}

#[test]
fn watchers_that_receive_different_events_fail() {
    let mut builder = after_first_put();
    builder = builder.watched(3, &[Event::put(kv("a", "1", 2, 2, 1))]);
    builder = builder.watched(3, &[Event::put(kv("a", "other", 2, 2, 1))]);
    let report = builder.check();
    assert!(!report.serial.violations.is_empty(), "{report}");
}
