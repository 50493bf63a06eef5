//! Tests of the board, and of the macros that fill it.

use super::{
    board::{EVENTS_MAX, OF_ONE_KIND_MAX, REPEAT_MS, TEXT_BYTES_MAX},
    kinds::*,
    *,
};

fn history(events: &[Event]) -> Vec<(Topic, &str, u64)> {
    events.iter().map(|it| (it.topic, &*it.text, it.count)).collect()
}

#[test]
fn a_condition_has_one_beginning_and_one_end() {
    enter(Shared::default());
    for error in ["first", "second"] {
        raise!(WARN, TASK_FAILS["export traces"], %error, "failed to export traces");
    }
    let [condition] = &current()[..] else { panic!("expected one condition") };
    assert_eq!(condition.evidence, "error=second");

    clear(&TASK_FAILS, "compact");
    assert_eq!(subjects(&TASK_FAILS), ["export traces"]);
    clear(&TASK_FAILS, "export traces");
    assert!(current().is_empty());

    let problem = "its last attempt to export traces failed";
    assert_eq!(history(&events()), [(Topic::Began, problem, 1), (Topic::Ended, problem, 1)]);
}

#[test]
fn the_evidence_does_not_repeat_the_problem() {
    enter(Shared::default());
    let files = "a.crt, a.key";
    raise!(WARN, RELOAD_FAILS[files], first = 1, files, error = "cut", "failed to reload");
    raise!(WARN, NOT_PEM["b"], file = "b", "ignoring certificates");
    raise!(WARN, BACKUP["lag"], problem = "lag", "the backup is not healthy");
    let evidence = current().into_iter().map(|it| it.evidence);
    assert_eq!(Vec::from_iter(evidence), ["first=1, error=cut", "", "problem=lag"]);
}

#[test]
fn a_polled_state_replaces_the_conditions_of_its_kind() {
    enter(Shared::default());
    let long = "é".repeat(10_000);
    set(&TWIN, ["twin"]);
    set(&UNFENCED, ["a", &long]);
    set(&UNFENCED, [&long, "b"]);

    assert_eq!(subjects(&TWIN), ["twin"]);
    assert_eq!(subjects(&UNFENCED), [&long[..4000], "b"]);
    assert_eq!(events().iter().filter(|it| it.topic == Topic::Ended).count(), 1);
}

#[test]
fn each_field_is_evaluated_once_and_keys_are_left_out() {
    enter(Shared::default());
    let mut calls = 0;
    let mut next = || {
        calls += 1;
        calls
    };
    let key = "/secret";
    let path = std::path::Path::new("a b");
    let absent: Option<u64> = None;
    event!(ERROR, Warning, "local-member-id" = %7, "try-count" = next(), key, ?path, absent, "a {}", 1);

    assert_eq!(events()[0].text, "a 1");
    assert_eq!(events()[0].evidence.text, r#"try-count=1, path="a b""#);
    assert_eq!(calls, 1);
}

#[test]
fn embedded_members_do_not_see_each_other() {
    let run = |name: &'static str| {
        enter(Shared::default());
        set(&FORK, [name]);
        subjects(&FORK)
    };
    for name in ["a", "b"] {
        assert_eq!(std::thread::spawn(move || run(name)).join().unwrap(), [name]);
    }
}

#[test]
fn a_condition_without_a_success_lapses() {
    let mut board = Board::new();
    board.raise(&TOKEN_REJECTED, "", Evidence::default(), 1_000_000);
    board.raise(&TOKEN_REJECTED, "", Evidence::default(), 1_030_000);
    board.raise(&DISK_FULL, "", Evidence::default(), 1_030_000);

    board.expire(1_089_999);
    assert_eq!(board.conditions().len(), 2);
    board.expire(2_000_000);
    assert_eq!(board.conditions().len(), 1);
    assert_eq!(board.events().last().unwrap().last_ms, 1_090_000);
}

#[test]
fn repetitions_are_counted_unless_they_concern_another_member() {
    let mut board = Board::new();
    let mut lose = |peer: u64, at_ms: u64| {
        let evidence = Evidence::of_fields(&[("peer-id", &peer), ("at", &at_ms)]);
        board.record(Topic::Peer, "lost", evidence, at_ms);
    };
    lose(1, 0);
    lose(2, 10);
    lose(1, 20);
    lose(1, 20 + REPEAT_MS);

    let seen: Vec<_> =
        board.events().map(|it| (&*it.evidence.text, it.first_ms, it.count)).collect();
    assert_eq!(
        seen,
        [
            ("peer-id=2, at=10", 10, 1),
            ("peer-id=1, at=20", 0, 2),
            ("peer-id=1, at=60020", 60020, 1)
        ]
    );
}

#[test]
fn a_flood_is_bounded_and_spares_other_topics() {
    let mut board = Board::new();
    board.record(Topic::Election, "elected", Evidence::default(), 0);
    for number in 0..2 * EVENTS_MAX {
        let text = format!("{number}{}", "é".repeat(1000));
        board.record(Topic::Warning, &text, Evidence::new(&text), 1);
        board.raise(&FORK, &text, Evidence::default(), 1);
    }

    assert_eq!(board.conditions().len(), OF_ONE_KIND_MAX);
    assert_eq!(board.events().count(), EVENTS_MAX);
    assert_eq!(board.events().next().unwrap().text, "elected");
    assert!(board.events().all(|it| it.text.len().max(it.evidence.text.len()) <= TEXT_BYTES_MAX));
}

#[test]
fn the_manual_explains_every_code() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/findings.md");
    let page = std::fs::read_to_string(path).unwrap();
    for kind in ALL {
        assert!(page.contains(&format!("`{}`", kind.code)), "explain {} in {path}", kind.code);
    }
}
