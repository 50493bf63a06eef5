//! Tests of when Raft snapshots are recorded, and which entries stay in memory.

use super::*;

const LIMITS: Limits = Limits { memory_count: 10, catchup: 5, install_ms: 1_000 };

fn snapshots() -> Snapshots {
    Snapshots::new(LIMITS, ConfState::default(), RaftIndex(0))
}

fn at(index: u64) -> Box<Snapshot> {
    let metadata = SnapshotMetadata { index, term: 1, conf_state: Some(ConfState::default()) };
    Box::new(Snapshot { metadata: Some(metadata), ..Snapshot::default() })
}

fn indexes(snapshot: Option<Box<Snapshot>>) -> Option<u64> {
    snapshot.map(|snapshot| index_of(&snapshot).0)
}

impl Snapshots {
    /// Reports that the backend has every entry up to `index`.
    fn flushed(&mut self, index: u64) -> Option<u64> {
        self.stored = RaftIndex(index);
        indexes(self.take_stored())
    }
}

#[test]
fn a_snapshot_is_recorded_once_the_store_covers_it() {
    let mut snapshots = snapshots();
    assert_eq!(indexes(snapshots.cut(at(10))), None);
    assert_eq!(snapshots.flushed(9), None);
    assert_eq!(snapshots.flushed(10), Some(10));
    assert_eq!(snapshots.flushed(11), None, "once is enough");
    // The backend is ahead, and an idle member would not flush again.
    assert_eq!(indexes(snapshots.cut(at(11))), Some(11));
}

/// Each flush ends before the newest snapshot.
#[test]
fn snapshots_are_recorded_although_the_backend_stays_behind() {
    let mut snapshots = snapshots();
    let mut recorded = Vec::new();
    for round in 1..=6 {
        assert_eq!(indexes(snapshots.cut(at(round * 10))), None);
        recorded.extend(snapshots.flushed(round * 10 - 5));
    }
    assert_eq!(recorded, [10, 20, 30, 40, 50]);
    snapshots.cut(at(70));
    snapshots.cut(at(80));
    assert_eq!(snapshots.flushed(85), Some(80), "one record is enough for all of them");
}

#[test]
fn a_snapshot_of_the_leader_discards_an_earlier_cut() {
    let mut snapshots = snapshots();
    snapshots.cut(at(10));
    snapshots.cut(at(20));
    snapshots.restored(&at(50));
    assert_eq!(indexes(snapshots.cut(at(30))), None);
    assert_eq!(snapshots.flushed(50), None);
}

#[test]
fn entries_stay_in_memory_while_a_follower_installs_a_snapshot() {
    let mut snapshots = snapshots();
    snapshots.applied(RaftIndex(100));
    assert_eq!(snapshots.trim(RaftIndex(9), false, 0), None, "not worth it yet");
    assert_eq!(snapshots.trim(RaftIndex(20), false, 0), Some(Some(RaftIndex(15))));
    snapshots.transfer_started(100);
    snapshots.transfer_finished(MemberId(2), 600);
    assert_eq!(snapshots.trim(RaftIndex(40), false, 2_599), Some(None));
    assert_eq!(snapshots.trim(RaftIndex(60), false, 2_600), Some(Some(RaftIndex(55))));
}

#[test]
fn a_member_without_peers_keeps_its_whole_log_or_nothing() {
    let alone = ConfState { voters: vec![1], ..ConfState::default() };
    let mut snapshots =
        Snapshots::new(Limits { catchup: 15, ..LIMITS }, alone.clone(), RaftIndex(0));
    snapshots.applied(RaftIndex(100));
    assert_eq!(snapshots.trim(RaftIndex(15), false, 0), Some(Some(RaftIndex(0))));
    assert_eq!(snapshots.trim(RaftIndex(30), false, 0), Some(Some(RaftIndex(30))));
    snapshots.members_changed(ConfState { learners: vec![2], ..alone }, RaftIndex(31));
    assert_eq!(snapshots.trim(RaftIndex(50), false, 0), Some(Some(RaftIndex(35))));
}

#[test]
fn nothing_is_trimmed_beyond_what_is_known_to_be_applied() {
    let mut snapshots = snapshots();
    snapshots.applied(RaftIndex(19));
    assert_eq!(snapshots.trim(RaftIndex(20), false, 0), None);
    snapshots.applied(RaftIndex(25));
    snapshots.members_changed(ConfState::default(), RaftIndex(22));
    assert_eq!(snapshots.trim(RaftIndex(20), false, 0), None, "its members are newer");
    assert!(snapshots.trim(RaftIndex(25), false, 0).is_some());
}

#[test]
fn a_snapshot_is_due_after_a_number_of_entries_or_on_request() {
    let mut cuts = Cuts::new(RaftIndex(5), 10, u64::MAX);
    assert!(!cuts.is_due(RaftIndex(15)));
    assert!(cuts.is_due(RaftIndex(16)));
    cuts.done(RaftIndex(16));
    assert!(!cuts.is_due(RaftIndex(17)));
    cuts.at_once();
    assert!(cuts.is_due(RaftIndex(17)));
}

#[test]
fn a_late_report_of_an_earlier_entry_does_not_undo_a_restore() {
    let mut snapshots = snapshots();
    snapshots.restored(&at(50));
    snapshots.applied(RaftIndex(50));
    snapshots.applied(RaftIndex(9));
    assert!(!snapshots.is_restoring());
}

#[test]
fn a_few_large_entries_cause_a_snapshot_and_a_trim() {
    let mut cuts = Cuts::new(RaftIndex(0), 10, 1000);
    cuts.add(1000);
    assert!(!cuts.is_due(RaftIndex(1)));
    cuts.add(1);
    assert!(cuts.is_due(RaftIndex(2)));
    cuts.done(RaftIndex(2));
    assert!(!cuts.is_due(RaftIndex(3)));

    let mut snapshots = snapshots();
    snapshots.applied(RaftIndex(2));
    assert_eq!(snapshots.trim(RaftIndex(2), false, 0), None);
    assert!(snapshots.trim(RaftIndex(2), true, 0).is_some());
}

#[test]
fn a_slow_recipient_of_a_snapshot_is_awaited_while_it_responds() {
    let mut snapshots = snapshots();
    snapshots.transfer_finished(MemberId(2), 0);
    let mut slowest = |heartbeats: u64, now_ms: u64| {
        let peer =
            |id, at| PeerProgress { heartbeats, ..crate::fixtures::peer(id, false, RaftIndex(at)) };
        snapshots.slowest_recipient(&[peer(2, 7), peer(3, 1)], now_ms)
    };
    assert_eq!(slowest(1, 5_000), Some(RaftIndex(7)));
    assert_eq!(slowest(1, 5_999), Some(RaftIndex(7)));
    assert_eq!(slowest(1, 6_000), None, "it is silent");
    assert_eq!(slowest(2, 19_999), Some(RaftIndex(7)));
    assert_eq!(slowest(3, 20_000), None, "its time is up");
}
