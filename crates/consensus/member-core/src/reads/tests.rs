//! Tests of ReadIndex rounds with different orders of events.

use super::*;

const LIMITS: Limits = Limits { timeout_ms: 5_000, retry_ms: 500, hurry_ms: 500 };

fn reads() -> Reads<&'static str> {
    Reads::new(LIMITS)
}

/// Begins a round for `reader`, and requests its read index under `id`.
fn begin(reads: &mut Reads<&'static str>, reader: &'static str, id: u64, now_ms: u64) {
    let _driven_by_the_test = reads.join(reader);
    assert_eq!(reads.step(now_ms), Step::Ask { timed_out: None });
    reads.asked(id, now_ms);
}

#[test]
fn readers_that_come_during_a_short_round_wait_for_the_next_one() {
    let mut reads = reads();
    assert_eq!(reads.join("a"), Joined::StartDriver);
    assert_eq!(reads.step(0), Step::Ask { timed_out: None });
    reads.asked(1, 0);
    assert_eq!(reads.join("late"), Joined::Wait);
    reads.confirmed(1, RaftIndex(7));
    assert_eq!(reads.step(1), Step::Wait { until_ms: 2, index: Some(RaftIndex(7)) });
    reads.applied(RaftIndex(6));
    assert!(matches!(reads.step(1), Step::Wait { .. }));
    reads.applied(RaftIndex(9));
    assert_eq!(reads.step(1), Step::Ended(vec!["a"], Ok(())));
    assert_eq!(reads.step(1), Step::Ask { timed_out: None });
    reads.asked(2, 1);
    // The response to the previous round predates this reader.
    reads.confirmed(1, RaftIndex(7));
    assert_eq!(reads.step(6), Step::Wait { until_ms: 501, index: None });
    reads.confirmed(2, RaftIndex(9));
    reads.applied(RaftIndex(9));
    assert_eq!(reads.step(7), Step::Ended(vec!["late"], Ok(())));
    assert_eq!(reads.step(7), Step::Idle);
    assert_eq!(reads.join("next"), Joined::StartDriver);
}

#[test]
fn a_response_confirms_its_round_and_the_earlier_ones_but_no_later_one() {
    let mut reads = reads();
    begin(&mut reads, "a", 1, 0);
    begin(&mut reads, "b", 2, 10);
    begin(&mut reads, "c", 3, 20);
    reads.confirmed(2, RaftIndex(7));
    // A late response with a higher index holds nobody up.
    reads.confirmed(1, RaftIndex(8));
    reads.applied(RaftIndex(7));
    assert_eq!(reads.step(50), Step::Ended(vec!["a", "b"], Ok(())));
    assert_eq!(reads.step(50), Step::Wait { until_ms: 520, index: None });
    assert_eq!(reads.join("d"), Joined::WakeDriver);
}

#[test]
fn only_the_newest_round_asks_again_and_later_rounds_share_the_next_deadline() {
    let mut reads = reads();
    begin(&mut reads, "a", 1, 0);
    begin(&mut reads, "b", 2, 400);
    assert_eq!(reads.step(500), Step::Wait { until_ms: 900, index: None });
    assert_eq!(reads.step(900), Step::Ask { timed_out: Some(2) });
    reads.asked(3, 900);
    begin(&mut reads, "c", 4, 4_900);
    assert_eq!(reads.step(5_000), Step::Ended(vec!["a"], Err(Failed::Unconfirmed)));
    reads.confirmed(4, RaftIndex(7));
    assert_eq!(reads.step(6_000), Step::Wait { until_ms: 10_000, index: Some(RaftIndex(7)) });
    assert_eq!(reads.step(10_000), Step::Ended(vec!["b", "c"], Err(Failed::Unapplied)));
}

#[test]
fn a_stop_fails_all_rounds() {
    let mut reads = reads();
    begin(&mut reads, "a", 1, 0);
    begin(&mut reads, "b", 2, 10);
    reads.stop();
    assert_eq!(reads.step(11), Step::Ended(vec!["a", "b"], Err(Failed::Stopped)));
    assert_eq!(reads.step(11), Step::Idle);
}

#[test]
fn requests_are_retried_until_the_deadline() {
    let mut reads = reads();
    begin(&mut reads, "a", 1, 100);
    // The round is limited by time, not by the number of requests.
    for id in 2..40 {
        reads.first_commit();
        assert_eq!(reads.step(110), Step::Ask { timed_out: None });
        reads.asked(id, 110);
    }
    assert_eq!(reads.step(609), Step::Wait { until_ms: 610, index: None });
    assert_eq!(reads.step(610), Step::Ask { timed_out: Some(39) });
    reads.asked(40, 4_900);
    assert_eq!(reads.step(4_900), Step::Wait { until_ms: 5_100, index: None });
    assert_eq!(reads.step(5_100), Step::Ended(vec!["a"], Err(Failed::Unconfirmed)));
}

#[test]
fn a_response_to_any_request_confirms_the_round() {
    let mut reads = reads();
    begin(&mut reads, "a", 1, 0);
    assert_eq!(reads.step(500), Step::Ask { timed_out: Some(1) });
    reads.asked(2, 500);
    reads.confirmed(1, RaftIndex(3));
    reads.confirmed(2, RaftIndex(8));
    assert_eq!(reads.step(501), Step::Wait { until_ms: 5_000, index: Some(RaftIndex(3)) });
}

#[test]
fn a_new_leader_is_asked_only_for_a_round_that_is_not_confirmed() {
    let mut reads = reads();
    begin(&mut reads, "a", 1, 0);
    reads.leader_changed(MemberId(0));
    assert!(matches!(reads.step(1), Step::Wait { .. }), "the previous leader may return");
    reads.leader_changed(MemberId(2));
    assert_eq!(reads.step(1), Step::Ask { timed_out: None });
    reads.asked(2, 1);
    reads.confirmed(2, RaftIndex(5));
    reads.leader_changed(MemberId(3));
    reads.applied(RaftIndex(5));
    assert_eq!(reads.step(2), Step::Ended(vec!["a"], Ok(())));
}

#[test]
fn reads_fail_when_their_index_is_not_applied_in_time() {
    let mut reads = reads();
    begin(&mut reads, "a", 1, 0);
    reads.confirmed(1, RaftIndex(5));
    assert_eq!(reads.step(5_000), Step::Ended(vec!["a"], Err(Failed::Unapplied)));
}

#[test]
fn a_late_request_is_hurried_once() {
    let mut reads = Reads::new(Limits { hurry_ms: 3, ..LIMITS });
    begin(&mut reads, "a", 1, 100);
    assert_eq!(reads.step(102), Step::Wait { until_ms: 103, index: None });
    assert_eq!(reads.step(103), Step::Hurry);
    assert_eq!(reads.step(103), Step::Wait { until_ms: 600, index: None });
}
