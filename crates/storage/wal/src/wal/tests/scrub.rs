//! Tests finding and removing corrupt segments that a start does not read.

use vfs::fault::{Fault, FaultFs, Operation};

use super::{log::long_log, *};
use crate::{Scrub, Scrubbed};

fn segments(fs: &MemFs) -> Vec<String> {
    names(fs).into_iter().filter(|name| name.ends_with(".wal")).collect()
}

fn flip(fs: &MemFs, name: &str, offset: u64) {
    let file = fs.open(&dir().join(name), OpenMode::Write).unwrap();
    let mut byte = [0];
    file.read_at(&mut byte, offset).unwrap();
    file.write_at(&[byte[0] ^ 4], offset).unwrap();
}

fn pass(fs: &MemFs) -> Scrubbed {
    let mut scrub = Scrub::default();
    let mut steps = std::iter::repeat_with(|| scrub.step(fs, dir(), 1000).unwrap());
    steps.find(|step| *step != Scrubbed::Unfinished).unwrap()
}

#[test]
fn obsolete_segments_are_removed_up_to_the_last_corrupt_one() {
    let corruptions: [fn(&MemFs, &str); 3] = [
        |fs, name| flip(fs, name, 700),
        // A length word, which only oxetcd corrects.
        |fs, name| flip(fs, name, 0),
        // The segment ends after its first record.
        |fs, name| fs.open(&dir().join(name), OpenMode::Write).unwrap().truncate(16).unwrap(),
    ];
    for corrupt in corruptions {
        let fs = disk();
        drop(long_log(&fs));
        let before = segments(&fs);
        assert_eq!(pass(&fs), Scrubbed::Intact);
        assert_eq!(Wal::last_corrupt_segment(&fs, dir()).unwrap(), None);
        corrupt(&fs, &before[1]);
        corrupt(&fs, &before[3]);
        let last = Wal::last_corrupt_segment(&fs, dir()).unwrap().unwrap();
        assert!(last.remove(&fs, dir(), None).unwrap());
        assert_eq!(segments(&fs), before[4..]);
        assert_eq!(pass(&fs), Scrubbed::Intact);
        assert_eq!(Wal::valid_snapshots(&fs, dir()).unwrap(), [snapshot(60, 1)]);
        assert_eq!(open(&fs, &snapshot(60, 1)).unwrap().1.entries.len(), 40);
    }
}

#[test]
fn a_corrupt_segment_stays_until_a_snapshot_has_made_it_obsolete() {
    let fs = disk();
    let mut wal = long_log(&fs);
    let before = segments(&fs);
    let name = &before[before.len() - 2];
    flip(&fs, name, 700);
    let Scrubbed::Corrupt(found) = pass(&fs) else { panic!("the corruption was not found") };
    assert_eq!(&found.to_string(), name);
    assert!(!found.remove(&fs, dir(), None).unwrap());
    // A stopped member holds no locks.
    assert!(!found.remove(&fs.crash_clone(0), dir(), None).unwrap_or(false));
    wal.save_snapshot(&snapshot(100, 1)).unwrap();
    assert!(!found.remove(&fs, dir(), None).unwrap());
    assert_eq!(segments(&fs), before);
    wal.release_to(RaftIndex(100));
    assert!(!found.remove(&fs, dir(), Some(RaftIndex(50))).unwrap(), "a backup needs it");
    assert!(found.remove(&fs, dir(), None).unwrap());
    assert_eq!(segments(&fs), before[before.len() - 1..]);
}

#[test]
fn a_failed_read_does_not_make_a_segment_corrupt() {
    let fs = disk();
    drop(long_log(&fs));
    let faulty = FaultFs::new(Arc::new(fs.clone()));
    faulty.fail(Operation::Read, 1, Fault::Error(libc::EIO));
    assert!(Scrub::default().step(&faulty, dir(), 1000).is_err());
}
