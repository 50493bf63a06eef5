//! Tests torn writes and corruption at every byte of the last record.

use super::*;
use vfs::fault::{Fault, FaultFs, Operation};

/// How etcd classifies the last record. `verdict` computes this independently of the reader.
#[derive(Debug, PartialEq)]
enum Verdict {
    Absent,
    Whole,
    Torn,
    Corrupt,
}

fn verdict(bytes: &[u8], before: &[u8], start: usize) -> Verdict {
    if bytes == before {
        return Verdict::Whole;
    }
    if bytes.len() == start {
        return Verdict::Absent;
    }
    let Some(word) = bytes.get(start..start + 8) else { return Verdict::Torn };
    if word.iter().all(|byte| *byte == 0) {
        return Verdict::Absent;
    }
    let size = (0..7).fold(0, |sum, place| sum | (word[place] as usize) << (8 * place));
    let padding = if word[7] >= 0x80 { (word[7] & 7) as usize } else { 0 };
    let body = start + 8;
    if body + size + padding > bytes.len() {
        return Verdict::Torn;
    }
    let sectors: std::collections::BTreeSet<usize> =
        (body..body + size + padding).map(|at| at / 512).collect();
    let lost = |sector: &usize| {
        (body..body + size + padding).filter(|at| at / 512 == *sector).all(|at| bytes[at] == 0)
    };
    if sectors.iter().any(lost) { Verdict::Torn } else { Verdict::Corrupt }
}

/// Writes a WAL whose last record is entry 2. Returns its segment without trailing zeros, and the
/// offset of that record.
fn log(first: usize, size: usize) -> (MemFs, PathBuf, Vec<u8>, usize) {
    let fs = disk();
    let mut wal = create(&fs, 16384);
    wal.save(None, &[entry(1, 1, first)]).unwrap();
    let start = wal.offset as usize;
    wal.save(None, &[entry(2, 1, size)]).unwrap();
    let end = wal.offset as usize;
    drop(wal);
    let path = dir().join(&names(&fs)[0]);
    let mut bytes = fs.read(&path).unwrap();
    bytes.truncate(end);
    (fs, path, bytes, start)
}

/// Opens a WAL with these bytes, checks the result against the verdict, and appends to it.
#[track_caller]
fn check(fs: &MemFs, path: &Path, bytes: &[u8], wanted: &Verdict, start: usize) {
    let fs = fs.crash_clone(0);
    fs.open(path, OpenMode::Truncate).unwrap().write_at(bytes, 0).unwrap();
    let entries = if *wanted == Verdict::Whole { 2 } else { 1 };
    if *wanted != Verdict::Corrupt {
        let read = Wal::read_only(&fs, dir(), &snapshot(0, 0)).unwrap();
        assert_eq!(read.entries.len(), entries);
    }
    match open(&fs, &snapshot(0, 0)) {
        Ok((mut wal, recovered)) => {
            assert_ne!(*wanted, Verdict::Corrupt);
            assert_eq!(recovered.entries.len(), entries);
            assert_eq!(recovered.repaired.is_some(), *wanted == Verdict::Torn);
            if let Some(repaired) = recovered.repaired {
                assert_eq!((repaired.tail.start, &*repaired.tail.file), (start as u64, path));
                assert_eq!(fs.read(&repaired.broken.unwrap()).unwrap(), bytes);
            }
            wal.save(None, &[entry(entries as u64 + 1, 2, 100)]).unwrap();
            drop(wal);
            let (_, again) = open(&fs, &snapshot(0, 0)).unwrap();
            assert_eq!(again.entries.len(), entries + 1);
            assert_eq!(again.repaired, None);
        }
        Err(error) => {
            assert_eq!(*wanted, Verdict::Corrupt, "{error}");
            let is_corrupt =
                matches!(error, Error::CrcMismatch { .. } | Error::InvalidRecord { .. });
            assert!(is_corrupt, "{error}");
            assert_eq!(fs.list(dir()).unwrap().len(), 1, "a corrupt WAL is not repaired");
        }
    }
}

/// Sizes that put the last record in one sector, across two, and across many.
const SHAPES: [(usize, usize); 4] = [(10, 30), (350, 40), (300, 300), (100, 1700)];

#[test]
fn cut_short_at_any_byte() {
    for (first, size) in SHAPES {
        let (fs, path, whole, start) = log(first, size);
        for length in start..=whole.len() {
            let bytes = &whole[..length];
            let wanted = verdict(bytes, &whole, start);
            let clear = if length == start { Verdict::Absent } else { Verdict::Torn };
            assert_eq!(wanted, if length == whole.len() { Verdict::Whole } else { clear });
            check(&fs, &path, bytes, &wanted, start);
        }
    }
}

#[test]
fn zeros_from_any_byte_on() {
    let mut seen = [0; 4];
    for (first, size) in SHAPES {
        let (fs, path, whole, start) = log(first, size);
        for from in start..=whole.len() {
            let mut bytes = whole.clone();
            bytes[from..].fill(0);
            let wanted = verdict(&bytes, &whole, start);
            if from % 512 == 0 {
                assert!(matches!(wanted, Verdict::Absent | Verdict::Torn), "a lost sector");
            }
            bytes.resize(4096, 0);
            check(&fs, &path, &bytes, &wanted, start);
            seen[wanted as usize] += 1;
        }
    }
    assert!(seen.iter().all(|count| *count >= SHAPES.len()), "{seen:?}");
}

#[test]
fn a_lost_sector_is_torn_and_a_flipped_bit_is_corruption() {
    let (fs, path, whole, start) = log(100, 1700);
    for sector in start / 512 + 1..whole.len() / 512 {
        let mut bytes = whole.clone();
        bytes[sector * 512..(sector + 1) * 512].fill(0);
        check(&fs, &path, &bytes, &Verdict::Torn, start);
        let mut bytes = whole.clone();
        bytes[sector * 512 + 100] ^= 4;
        check(&fs, &path, &bytes, &Verdict::Corrupt, start);
    }
}

/// Only the last segment can be torn.
#[test]
fn a_lost_sector_of_a_full_segment_is_corruption() {
    let fs = disk();
    let mut wal = create(&fs, 4096);
    for index in 1..=12 {
        wal.save(None, &[entry(index, 1, 1500)]).unwrap();
    }
    drop(wal);
    let path = dir().join(&names(&fs)[0]);
    let length = fs.len(&path).unwrap();
    fs.open(&path, OpenMode::Write).unwrap().zero(1024, 1536).unwrap();
    let error = open(&fs, &snapshot(0, 0)).map(drop).unwrap_err().to_string();
    assert!(error.starts_with("walpb: crc mismatch: expected: "), "{error}");
    fs.open(&path, OpenMode::Write).unwrap().truncate(length - 3).unwrap();
    fs.open(&path, OpenMode::Write).unwrap().write_at(&[0x81; 512], 1024).unwrap();
    let error = open(&fs, &snapshot(0, 0)).map(drop).unwrap_err();
    assert!(matches!(error, Error::UnexpectedEof { .. }), "{error}");
    assert!(names(&fs).iter().all(|name| !name.ends_with(".broken")));
    let read = Wal::read_only(&fs, dir(), &snapshot(0, 0));
    assert!(matches!(read, Err(Error::UnexpectedEof { .. })));
    assert!(matches!(Wal::valid_snapshots(&fs, dir()), Err(Error::UnexpectedEof { .. })));
}

/// Sectors of an unfinished save can follow a hole. They must not be read once new records fill it.
#[test]
fn sectors_after_a_hole_are_cleared() {
    let (fs, path, whole, start) = log(100, 3000);
    let mut bytes = whole.clone();
    bytes[start..1024].fill(0);
    fs.open(&path, OpenMode::Truncate).unwrap().write_at(&bytes, 0).unwrap();
    let (mut wal, recovered) = open(&fs, &snapshot(0, 0)).unwrap();
    assert_eq!(recovered.entries.len(), 1);
    assert_eq!(fs.read(&recovered.repaired.unwrap().broken.unwrap()).unwrap(), bytes);
    // They are durably zeroed.
    for seed in 0..20 {
        let bytes = fs.crash_clone(seed).read(&path).unwrap();
        assert!(bytes[start..].iter().all(|byte| *byte == 0));
    }
    for index in 2..20 {
        wal.save(None, &[entry(index, 2, 7)]).unwrap();
    }
    drop(wal);
    assert_eq!(open(&fs, &snapshot(0, 0)).unwrap().1.entries.len(), 19);
}

#[test]
fn the_owner_of_a_corrupt_wal_can_be_read() {
    let fs = disk();
    let mut wal = create(&fs, 16384);
    for index in 1..60 {
        wal.save(None, &[entry(index, 1, 1000)]).unwrap();
    }
    drop(wal);
    let paths: Vec<_> = names(&fs).iter().map(|name| dir().join(name)).collect();
    assert!(paths.len() > 2);
    let flip = |path: &Path, at: u64| {
        let file = fs.open(path, OpenMode::Write).unwrap();
        let mut byte = [0];
        file.read_at(&mut byte, at).unwrap();
        file.write_at(&[byte[0] ^ 4], at).unwrap();
    };
    // Corrupts an entry, and then the metadata of the first two segments.
    for (path, at) in [(&paths[0], 5000), (&paths[0], 36), (&paths[1], 36)] {
        flip(path, at);
        assert!(Wal::valid_snapshots(&fs, dir()).is_err());
        assert_eq!(Wal::owner(&fs, dir()).unwrap(), METADATA);
    }
    for path in &paths[2..] {
        flip(path, 36);
    }
    assert!(Wal::owner(&fs, dir()).is_err());
}

/// Length words have no checksum. A flipped bit must not drop records, even if it makes the word
/// zero or points past the end.
#[test]
fn any_flipped_bit_of_a_length_word_is_corrected() {
    let fs = disk();
    let mut wal = create(&fs, 4096);
    for index in 1..=14 {
        // A hard state record has 16 bytes, so its length word is one bit from zero.
        let state = state(1, index - 1);
        wal.save(Some(&state), &[entry(index, 1, 300 + index as usize)]).unwrap();
    }
    drop(wal);
    let wanted = open(&fs, &snapshot(0, 0)).unwrap().1;
    let files = names(&fs);
    assert_eq!((wanted.entries.len(), files.len()), (14, 2));
    let mut one_from_zero = 0;
    for name in &files {
        let path = dir().join(name);
        let whole = fs.read(&path).unwrap();
        for (at, word) in words(&whole) {
            one_from_zero += u64::from(word.is_power_of_two());
            for bit in 0..64 {
                let fs = fs.crash_clone(0);
                let flipped = (word ^ 1 << bit).to_le_bytes();
                fs.open(&path, OpenMode::Write).unwrap().write_at(&flipped, at as u64).unwrap();
                let read = Wal::read_only(&fs, dir(), &snapshot(0, 0)).unwrap();
                assert_eq!(read.entries, wanted.entries, "bit {bit} at {at} of {name}");
                let (_, opened) = open(&fs, &snapshot(0, 0)).unwrap();
                assert_eq!(opened.flipped, [(PathBuf::from(name), at as u64)]);
                assert_eq!(opened.repaired, None);
                assert_eq!((opened.entries, opened.hard_state), (read.entries, wanted.hard_state));
                let durable = fs.crash_clone(1).read(&path).unwrap();
                assert!(durable == whole, "bit {bit} at {at} of {name} is as it was");
                assert_eq!(open(&fs, &snapshot(0, 0)).unwrap().1.flipped, []);
            }
        }
    }
    assert!(one_from_zero > 5, "{one_from_zero}");
}

/// If only the length word is zeroed, the record is recovered if that is a single flipped bit, and
/// is otherwise torn.
#[test]
fn a_record_without_its_length_word() {
    for size in 0..40 {
        let (fs, path, whole, start) = log(100, size);
        let word = u64::from_le_bytes(whole[start..start + 8].try_into().unwrap());
        let mut bytes = whole.clone();
        bytes[start..start + 8].fill(0);
        let wanted = if word.is_power_of_two() { Verdict::Whole } else { Verdict::Torn };
        check(&fs, &path, &bytes, &wanted, start);
    }
}

#[test]
fn only_a_full_disk_lets_a_repair_try_its_copy_again() {
    for code in [libc::ENOSPC, libc::EDQUOT, libc::EIO] {
        // The segment is opened before its copy is created.
        for (operation, nth) in [(Operation::Open, 2), (Operation::Write, 1), (Operation::Sync, 1)]
        {
            let (disk, path, _, start) = log(100, 1000);
            disk.open(&path, OpenMode::Write).unwrap().truncate(start as u64 + 100).unwrap();
            let fs = FaultFs::new(Arc::new(disk.clone()));
            fs.fail(Operation::Preallocate, 1, Fault::Error(libc::ENOSPC));
            fs.fail(operation, nth, Fault::Error(code));
            let opened = Wal::open(Arc::new(fs), dir(), &snapshot(0, 0), options(4096));
            if code == libc::EIO {
                assert!(opened.is_err());
                assert_eq!(disk.len(&path).unwrap(), start as u64 + 100);
                continue;
            }
            let (mut wal, recovered) = opened.unwrap();
            assert_eq!((recovered.entries.len(), names(&disk).len()), (1, 2));
            assert!(recovered.repaired.unwrap().broken.is_ok());
            wal.save(None, &[entry(2, 2, 100)]).unwrap();
        }
    }
}

#[test]
fn a_flipped_bit_that_exchanges_an_entry_and_a_hard_state_is_corruption() {
    let fs = disk();
    let mut wal = create(&fs, 4096);
    wal.save(Some(&state(1, 1)), &[entry(1, 1, 20)]).unwrap();
    wal.save(Some(&state(2, 2)), &[entry(2, 2, 0)]).unwrap();
    drop(wal);
    let path = dir().join(&names(&fs)[0]);
    let whole = fs.read(&path).unwrap();
    // The type follows the length word and the tag of its field.
    let types = words(&whole).into_iter().map(|(at, _)| at + 9);
    let types: Vec<usize> = types.filter(|at| matches!(whole[*at], 2 | 3)).collect();
    assert!(types.len() >= 4);
    for at in types {
        let fs = fs.crash_clone(0);
        fs.open(&path, OpenMode::Write).unwrap().write_at(&[whole[at] ^ 1], at as u64).unwrap();
        let opened = open(&fs, &snapshot(0, 0)).map(drop);
        assert!(matches!(opened, Err(Error::UnexpectedBlockType(_))), "at {at}: {opened:?}");
    }
}
