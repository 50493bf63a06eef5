//! Tests that object names have the documented format, sort correctly, and are parsed strictly.

use proptest::prelude::*;

use super::*;

fn segment(first: u64, last: u64) -> Segment {
    Segment {
        first: RaftIndex(first),
        last: RaftIndex(last),
        term: Term(3),
        crc: 0xdead_beef,
        revision: 17,
        time_ms: 1_766_500_000_000,
    }
}

const TIMELINE: Timeline = Timeline { start_ms: 1_766_499_999_999, cluster: ClusterId(0xcdf8) };

#[test]
fn names_are_as_documented() {
    let full_backup = FullBackup { index: RaftIndex(10), term: Term(2), revision: 9, time_ms: 255 };
    let names = [
        (
            Object::Snapshot(TIMELINE, full_backup),
            "v1/019b4b9ae0ff-000000000000cdf8/base/\
             000000000000000a-0000000000000002-0000000000000009-0000000000ff/db",
        ),
        (
            Object::Info(TIMELINE, full_backup),
            "v1/019b4b9ae0ff-000000000000cdf8/base/\
             000000000000000a-0000000000000002-0000000000000009-0000000000ff/info.json",
        ),
        (
            Object::Segment(TIMELINE, segment(11, 4096)),
            "v1/019b4b9ae0ff-000000000000cdf8/log/000000000000000b-0000000000001000-\
             0000000000000003-deadbeef-0000000000000011-019b4b9ae100",
        ),
    ];
    for (object, name) in names {
        assert_eq!(object.to_string(), name);
        assert_eq!(Object::parse(name), Some(object));
        assert_eq!(object.timeline(), TIMELINE);
        assert!(name.starts_with(&TIMELINE.prefix()));
    }
}

#[test]
fn other_names_are_ignored() {
    let good = Object::Segment(TIMELINE, segment(11, 4096)).to_string();
    let bad = [
        String::new(),
        "v1/".to_owned(),
        "v1/x".to_owned(),
        good.replace("v1/", "v2/"),
        good.replace("/log/", "/lag/"),
        good.replace("deadbeef", "DEADBEEF"),
        good.replace("deadbeef", "+eadbeef"),
        good.replace("deadbeef", "deadbee"),
        good.replace("deadbeef", "deadbeéf"),
        good.replace("-0000000000000011-", "-8000000000000011-"),
        format!("{good}-"),
        format!("{good}/db"),
        format!("{good}.tmp"),
        // A reversed range, and indexes that no entry can have.
        Object::Segment(TIMELINE, segment(12, 11)).to_string(),
        Object::Segment(TIMELINE, segment(0, 11)).to_string(),
        Object::Segment(TIMELINE, segment(11, u64::MAX)).to_string(),
    ];
    for name in bad {
        assert_eq!(Object::parse(&name), None, "{name}");
    }
}

proptest! {
    #[test]
    fn names_sort_in_the_order_of_their_values(a in (1..u64::MAX, 0u64..), b in (1..u64::MAX, 0u64..)) {
        let segment = |(first, more): (u64, u64)| segment(first, first.saturating_add(more).min(u64::MAX - 1));
        let a = segment(a);
        let b = segment(b);
        prop_assert_eq!(a.cmp(&b), a.to_string().cmp(&b.to_string()));
        prop_assert_eq!(Segment::parse(&a.to_string()), Some(a));
    }

    #[test]
    fn any_text_is_parsed_exactly_or_ignored(text in "(v1/)?[0-9a-f/-]{0,120}|.{0,60}") {
        if let Some(object) = Object::parse(&text) {
            prop_assert_eq!(object.to_string(), text);
        }
    }
}
