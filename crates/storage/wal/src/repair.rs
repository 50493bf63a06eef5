//! Truncates a torn last record, and corrects flipped bits in length words.
//!
//! A crash during a save leaves only some of its sectors on disk. Those records were never
//! acknowledged, so the WAL can be truncated after its last valid record.

use std::path::{Path, PathBuf};

use vfs::{File, Fs, OpenMode};

use crate::{
    Error,
    error::{Attempt, is_full},
    reader::{FlippedBit, Reader},
    segment::{self, Segment},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repaired {
    /// The segment that was truncated.
    pub file: PathBuf,
    /// A copy of the segment from before the repair, or the error if the disk had no space for it.
    pub broken: Result<PathBuf, String>,
    /// The segment's new length.
    pub length: u64,
    pub length_before: u64,
}

/// Repairs the last segment. Returns `None` if it is not torn.
pub(crate) fn repair(fs: &dyn Fs, dir: &Path) -> Result<Option<Repaired>, Error> {
    let name = *segment::list(fs, dir)?.last().expect("a list of segments is not empty");
    let path = dir.join(name.to_string());
    let file = segment::open_locked(fs, &path, OpenMode::Write)?;
    let segments = [Segment { name, file }];

    let mut reader = Reader::new(&segments);
    loop {
        match reader.next() {
            Ok(Some(_)) => {}
            Ok(None) => return Ok(None),
            Err(Error::UnexpectedEof { .. }) => break,
            Err(error) => return Err(error),
        }
    }
    let length = reader.offset;
    let [Segment { file, .. }] = segments;

    let broken = dir.join(format!("{name}.broken"));
    let length_before = file.len().attempt("measure", &path)?;
    let broken = match copy(fs, &*file, length_before, &broken) {
        // The copy is only for diagnosis, so the member starts without it.
        Err(Error::Io { source, .. }) if is_full(&source) => {
            let _may_not_exist = fs.remove(&broken);
            Err(source.to_string())
        }
        copied => Ok(copied.map(|()| broken)?),
    };

    // The copy is durable before the original loses anything.
    fs.sync_dir(dir).attempt("sync", dir)?;
    file.truncate(length).attempt("truncate", &path)?;
    file.sync_all().attempt("sync", &path)?;
    Ok(Some(Repaired { file: path, broken, length, length_before }))
}

/// Durably writes the corrected length words. A word lies within one sector, so each write is
/// atomic.
pub(crate) fn correct_length_words(
    segments: &[Segment],
    dir: &Path,
    flipped: &[FlippedBit],
) -> Result<(), Error> {
    for bit in flipped {
        let segment = segments.iter().find(|segment| segment.name == bit.segment);
        let segment = segment.expect("a bit is of a segment that was read");
        let path = dir.join(segment.name.to_string());
        segment.file.write_at(&bit.word.to_le_bytes(), bit.position).attempt("write", &path)?;
        segment.file.sync_data().attempt("sync", &path)?;
    }
    Ok(())
}

/// Copies an open file to a new one, durably.
fn copy(fs: &dyn Fs, from: &dyn File, length: u64, to: &Path) -> Result<(), Error> {
    let copy = fs.open(to, OpenMode::Truncate).attempt("create", to)?;
    let mut part = vec![0; 1 << 20];
    let mut at = 0;
    while at < length {
        let read = from.read_at(&mut part, at).attempt("read for a copy to", to)?;
        if read == 0 {
            break;
        }
        copy.write_at(&part[..read], at).attempt("write", to)?;
        at += read as u64;
    }
    copy.sync_all().attempt("sync", to)
}
