//! Tests following a WAL while it is appended to, cut and overwritten.

use api::ids::Term;

use super::*;
use crate::{Followed, Follower};

fn log(segment_bytes: u64) -> (MemFs, Wal) {
    let fs = disk();
    let wal = create(&fs, segment_bytes);
    (fs, wal)
}

fn follower(fs: &MemFs, from: u64) -> Follower {
    Follower::new(Arc::new(fs.clone()), dir(), RaftIndex(from))
}

fn entries(indexes: std::ops::RangeInclusive<u64>, term: u64) -> Vec<Entry> {
    indexes.map(|index| entry(index, term, 100)).collect()
}

fn at(index: u64, term: u64) -> (RaftIndex, Term) {
    (RaftIndex(index), Term(term))
}

/// Reads the available entries up to an applied entry.
fn read(follower: &mut Follower, index: u64, term: u64) -> Vec<Entry> {
    match follower.read(at(index, term), RaftIndex(u64::MAX), usize::MAX).unwrap() {
        Followed::Entries(entries) => entries,
        Followed::Gone => panic!("the entries are there"),
    }
}

#[test]
fn entries_are_read_as_they_are_applied_across_segments() {
    let (fs, mut wal) = log(1000);
    let mut follower = follower(&fs, 1);
    for round in 0..20 {
        let new = entries(round * 3 + 1..=round * 3 + 3, 1);
        wal.save(Some(&state(1, round * 3)), &new).unwrap();
        assert_eq!(read(&mut follower, round * 3 + 2, 1).last(), Some(&new[1]));
        assert_eq!(read(&mut follower, round * 3 + 2, 1), []);
        assert_eq!(read(&mut follower, round * 3 + 3, 1), new[2..]);
    }
    assert!(wal.stats.segments_cut > 3);
    // A follower that starts later gets the same entries.
    assert_eq!(read(&mut self::follower(&fs, 17), 60, 1), entries(17..=60, 1));
}

#[test]
fn a_read_stops_at_the_requested_size() {
    let (fs, mut wal) = log(1 << 20);
    wal.save(Some(&state(1, 40)), &entries(1..=40, 1)).unwrap();
    wal.save(Some(&state(1, 50)), &entries(41..=50, 1)).unwrap();
    let mut follower = follower(&fs, 1);
    let mut all = Vec::new();
    while all.len() < 50 {
        let Followed::Entries(some) = follower.read(at(50, 1), RaftIndex(50), 250).unwrap() else {
            panic!()
        };
        assert_eq!(some.len(), if all.len() == 48 { 2 } else { 3 });
        all.extend(some);
    }
    assert_eq!(all, entries(1..=50, 1));
}

#[test]
fn overwritten_entries_are_never_returned() {
    let (fs, mut wal) = log(2000);
    let mut follower = follower(&fs, 1);
    wal.save(Some(&state(1, 2)), &entries(1..=30, 1)).unwrap();
    assert_eq!(read(&mut follower, 2, 1), entries(1..=2, 1));
    // Entry 3 has been read, but is not committed.
    assert_eq!(
        follower.read(at(3, 2), RaftIndex(3), usize::MAX).unwrap(),
        Followed::Entries(Vec::new())
    );
    wal.save(Some(&state(2, 3)), &entries(3..=5, 2)).unwrap();
    wal.save(None, &entries(6..=40, 2)).unwrap();
    assert_eq!(read(&mut follower, 4, 2), entries(3..=4, 2));
    assert_eq!(read(&mut follower, 40, 2), entries(5..=40, 2));
    assert_eq!(read(&mut self::follower(&fs, 3), 40, 2), entries(3..=40, 2));
}

#[test]
fn a_snapshot_of_the_leader_is_a_gap() {
    let gone = |wal: fn(&mut Wal)| {
        let (fs, mut log) = log(1 << 20);
        log.save(Some(&state(1, 5)), &entries(1..=9, 1)).unwrap();
        wal(&mut log);
        log.save(Some(&state(3, 8)), &entries(9..=12, 3)).unwrap();
        let mut follower = follower(&fs, 1);
        follower.read(at(12, 3), RaftIndex(12), usize::MAX).unwrap()
    };
    let whole = [entries(1..=8, 1), entries(9..=12, 3)].concat();
    let local = gone(|log| log.save_snapshot(&snapshot(4, 1)).unwrap());
    assert_eq!(local, Followed::Entries(whole));
    // The leader's entries 6 to 8 differed from the local ones.
    assert_eq!(gone(|log| log.save_snapshot(&snapshot(8, 2)).unwrap()), Followed::Gone);

    let (fs, mut log) = log(1 << 20);
    log.save(Some(&state(1, 9)), &entries(1..=9, 1)).unwrap();
    log.save_snapshot(&snapshot(100, 2)).unwrap();
    log.save(Some(&state(2, 101)), &entries(101..=101, 2)).unwrap();
    assert_eq!(
        follower(&fs, 5).read(at(101, 2), RaftIndex(101), usize::MAX).unwrap(),
        Followed::Gone
    );
    assert_eq!(read(&mut follower(&fs, 101), 101, 2), entries(101..=101, 2));
}

#[test]
fn a_snapshot_that_a_crash_has_left_uncommitted_is_no_gap() {
    let (fs, mut log) = log(1 << 20);
    log.save(Some(&state(1, 5)), &entries(1..=9, 1)).unwrap();
    log.save_snapshot(&snapshot(8, 2)).unwrap();
    log.sync().unwrap();
    let mut early = follower(&fs, 1);
    let before = early.read(at(8, 2), RaftIndex(8), usize::MAX).unwrap();
    assert_eq!(before, Followed::Entries(entries(1..=5, 1)));

    log.save(Some(&state(3, 5)), &[]).unwrap();
    log.save(Some(&state(3, 10)), &entries(6..=10, 2)).unwrap();
    assert_eq!(read(&mut early, 10, 2), entries(6..=10, 2));
    assert_eq!(read(&mut follower(&fs, 8), 10, 2), entries(8..=10, 2));
}

#[test]
fn the_commit_of_a_snapshot_commits_no_entry_that_it_replaces() {
    let (fs, mut log) = log(1 << 20);
    log.save(Some(&state(1, 5)), &entries(1..=9, 1)).unwrap();
    log.save_snapshot(&snapshot(8, 2)).unwrap();
    log.save(Some(&state(2, 8)), &[]).unwrap();

    let followed = follower(&fs, 6).read(at(8, 2), RaftIndex(8), usize::MAX).unwrap();
    assert_eq!(followed, Followed::Gone);
}

#[test]
fn entries_of_segments_that_were_removed_are_gone() {
    let (fs, mut wal) = log(1000);
    for index in 1..=40 {
        wal.save(Some(&state(1, index - 1)), &[entry(index, 1, 100)]).unwrap();
    }
    let mut early = follower(&fs, 1);
    assert_eq!(
        early.read(at(40, 1), RaftIndex(40), 100).unwrap(),
        Followed::Entries(entries(1..=1, 1))
    );
    wal.release_to(RaftIndex(30));
    assert!(wal.purge(1).and_then(Purge::run).unwrap() > 2);
    assert_eq!(
        follower(&fs, 1).read(at(40, 1), RaftIndex(40), usize::MAX).unwrap(),
        Followed::Gone
    );
    assert_eq!(early.read(at(40, 1), RaftIndex(40), usize::MAX).unwrap(), Followed::Gone);
    assert_eq!(read(&mut follower(&fs, 30), 40, 1), entries(30..=40, 1));
}

#[test]
fn a_follower_can_be_read_again_after_a_committed_entry_was_overwritten() {
    let (fs, mut wal) = log(1 << 20);
    wal.save(Some(&state(1, 4)), &entries(1..=5, 1)).unwrap();
    wal.save(None, &entries(1..=1, 2)).unwrap();

    let mut follower = follower(&fs, 3);
    assert_eq!(follower.read(at(9, 2), RaftIndex(9), usize::MAX).unwrap(), Followed::Gone);
    assert_eq!(read(&mut follower, 9, 2), entries(3..=4, 1));
}
