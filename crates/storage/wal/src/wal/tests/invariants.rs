//! Damages a WAL and its segments, which the structural check must notice.

use super::*;

fn three_segments() -> Wal {
    let mut wal = create(&disk(), 1024);
    for index in 1..=5 {
        wal.save(Some(&state(2, index)), &[entry(index, 2, 500)]).unwrap();
    }
    assert_eq!(wal.locked_segments(), 3);
    wal
}

fn path(wal: &Wal, segment: usize) -> PathBuf {
    dir().join(wal.segments[segment].name.to_string())
}

fn scribble(wal: &Wal, segment: usize, offset: u64) {
    wal.segments[segment].file.write_at(b"x", offset).unwrap();
}

#[test]
fn a_damaged_wal_fails_the_check() {
    invariant::assert_detects(
        three_segments,
        Wal::check_invariants,
        &[
            ("segments are consecutive", |it| it.fs.remove(&path(it, 1)).unwrap()),
            ("the last segments are locked", |it| it.segments.truncate(2)),
            ("a full segment is cut", |it| scribble(it, 0, 2000)),
            ("a name has the next index", |it| {
                it.last_index += 1;
                it.cut().unwrap();
            }),
            ("a segment begins with the checksum and the metadata", |it| it.metadata.clear()),
            ("what was written can be read", |it| scribble(it, 1, 300)),
            ("entries have no gap", |it| {
                it.encoder.entry(&entry(7, 2, 1));
                it.sync().unwrap();
            }),
            ("the term never falls", |it| it.save(Some(&state(1, 5)), &[]).unwrap()),
            ("a write follows the last record", |it| it.offset += 8),
            ("only zeros follow the last record", |it| scribble(it, 2, 1000)),
            ("every entry is written", |it| it.last_index += 1),
            ("the hard state is written", |it| it.hard_state.vote += 1),
            ("the checksum continues", |it| it.encoder.crc ^= 1),
        ],
    );
}
