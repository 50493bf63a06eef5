//! Tests the watchers' own checks.

use std::collections::BTreeSet;

use api::{etcdserverpb::watch_create_request::FilterType, kv::KeyValue, mvccpb::event::EventType};

use super::{check::*, *};
use crate::model::Change;

fn change(key: &'static [u8], main: i64, deleted: bool) -> Watched {
    let key = Bytes::from_static(key);
    let kv = KeyValue { key, mod_revision: main, ..KeyValue::default() };
    Watched { change: Change { kv, deleted }, previous: None }
}

fn event(watched: &Watched) -> mvccpb::Event {
    let deleted = watched.change.deleted;
    let kind = if deleted { EventType::Delete } else { EventType::Put };
    let kv = Some(watched.change.kv.to_raw());
    mvccpb::Event { r#type: kind as i32, kv, prev_kv: None }
}

#[test]
fn only_a_compaction_at_or_above_an_event_excuses_a_missing_previous_value() {
    let kv = |main| change(b"a", main, false).change.kv;
    let expected = Watched { previous: Some(kv(3)), ..change(b"a", 5, false) };
    let passes = |previous: Option<i64>, compacted| {
        let prev_kv = previous.map(|main| kv(main).to_raw());
        check_previous(&mvccpb::Event { prev_kv, ..event(&expected) }, &expected, compacted).is_ok()
    };
    assert!(!passes(None, 0) && !passes(None, 4));
    assert!(passes(None, 5) && passes(None, 6));
    assert!(passes(Some(3), 0) && passes(Some(3), 5));
    assert!(!passes(Some(2), 5), "a wrong value is never excused");
}

fn watcher(resumption: Resumption) -> Watcher {
    Watcher { resumption, next: 1, segments: vec![Segment::default()], ..Watcher::default() }
}

fn response(revision: i64, header_revision: i64) -> Delivery {
    let events = [event(&change(b"a", revision, false))].into();
    Delivery::Events { watch_id: 0, header_revision, events, fragment: false }
}

#[test]
fn a_compaction_counts_only_for_the_events_that_arrive_after_it() {
    let mut watcher = watcher(Resumption::AfterEvent);
    for (revision, compacted) in [(2, 0), (3, 3)] {
        watcher.receive(response(revision, 3), compacted).unwrap();
    }
    assert_eq!(watcher.segments[0].compacted, [0, 3]);
}

#[test]
fn an_event_that_a_header_made_a_watcher_skip_is_blamed_on_the_resumption() {
    let rules = [
        (Resumption::AfterEvent, 3, Check::WatchEvents),
        (Resumption::AfterHeader, 10, Check::WatchResumption),
    ];
    for (resumption, next, check) in rules {
        let mut watcher = watcher(resumption);
        watcher.receive(response(2, 9), 0).unwrap();
        watcher.disconnect();
        assert_eq!(watcher.next, next);
        let missing = |main| watcher.segments[0].check_for(Some(&change(b"a", main, false)));
        assert_eq!([missing(9), missing(10)], [check, Check::WatchEvents]);
    }
}

#[test]
fn a_watcher_that_follows_headers_needs_them_to_rise() {
    let mut watcher = watcher(Resumption::AfterHeader);
    watcher.receive(response(2, 9), 0).unwrap();
    assert!(watcher.receive(response(3, 9), 0).is_err());
}

#[test]
fn only_changes_superseded_within_their_transaction_may_be_missing() {
    // At a compacted revision, "a" is deleted and put, and "b" is put and deleted. Later, "a"
    // is deleted and put again.
    let all = [
        change(b"a", 3, true),
        change(b"b", 3, false),
        change(b"a", 3, false),
        change(b"b", 3, true),
        change(b"a", 4, true),
        change(b"a", 4, false),
    ];
    let may_be = |unwanted: &[i32], kept: &[usize]| {
        let sent: Vec<_> = kept.iter().map(|at| event(&all[*at])).collect();
        let mut expected = all.to_vec();
        without_superseded(&mut expected, &BTreeSet::from([2, 3]), unwanted, &sent);
        let same = expected.iter().zip(&sent).all(|(expected, event)| is_expected(event, expected));
        same && expected.len() == sent.len()
    };
    assert!(may_be(&[], &[0, 1, 2, 3, 4, 5]));
    assert!(may_be(&[], &[2, 3, 4, 5]), "the last change of each key");
    assert!(may_be(&[], &[1, 2, 3, 4, 5]), "half way through the removal");
    assert!(!may_be(&[], &[0, 3, 4, 5]), "the put after the delete of a key is what it was");
    assert!(!may_be(&[], &[1, 2, 4, 5]), "the delete after a put is what became of it");
    assert!(!may_be(&[], &[2, 3, 5]), "no compaction was at a later revision");
    assert!(!may_be(&[], &[2, 3, 4]));
    let no_put = [FilterType::Noput as i32];
    let no_delete = [FilterType::Nodelete as i32];
    assert!(may_be(&no_delete, &[2, 5]), "the put of b is gone for a delete that is not sent");
    assert!(may_be(&no_delete, &[1, 2, 5]));
    assert!(!may_be(&no_delete, &[1, 5]));
    assert!(may_be(&no_put, &[3, 4]), "the delete of a is gone for a put that is not sent");
    assert!(!may_be(&no_put, &[0, 4]));
}

#[test]
fn a_series_that_ends_must_be_complete_up_to_its_last_progress_notification() {
    let mut watcher = watcher(Resumption::AfterEvent);
    watcher.receive(response(2, 2), 0).unwrap();
    watcher.receive(Delivery::Progress { watch_id: 0, revision: 9 }, 0).unwrap();
    watcher.begin_again(1);
    assert_eq!(watcher.segments[0].last, Some(9));
}
