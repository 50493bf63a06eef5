//! Finds out what follows the last readable record of a WAL.
//!
//! A disk stores the sectors of an unsynced write in any order, so a power loss can leave a hole
//! with data behind it. So does a disk that loses a block later. The records behind the hole can
//! tell these apart, but only if the writer has used syncs, which the WAL does not record.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    slice,
};

use vfs::{File, Fs};

use crate::{
    Error, Wal,
    error::Attempt,
    reader::{Position, Reader},
    record::Kind,
    segment::{self, Segment},
};

/// The part of the last segment that is neither readable nor unused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    pub file: PathBuf,
    /// The end of the last readable record.
    pub start: u64,
    /// The offset from which the file has only zeros.
    pub end: u64,
    /// Whether later writes show that the unreadable part had been synced. A power loss then
    /// explains it only if syncs were turned off or ignored.
    pub was_synced: bool,
}

impl fmt::Display for TornTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.was_synced {
            true => "that part had been written completely, so acknowledged writes may be lost",
            false => "a power loss during a write can cause this",
        };
        write!(
            f,
            "{} is unreadable from position {}, and the {} bytes that follow are not used; {cause}",
            self.file.display(),
            self.start,
            self.end - self.start
        )
    }
}

impl TornTail {
    /// Examines the last segment, whose readable records end at `at`.
    pub(crate) fn find(dir: &Path, last: &Segment, at: &Position) -> Result<Option<Self>, Error> {
        let file = dir.join(last.name.to_string());
        let start = at.offset;
        let end = nonzero_end(&*last.file, start).attempt("read", &file)?;
        let reader = || Reader::resume(slice::from_ref(last), at);
        let is_clean = match reader().next() {
            Ok(None) => end == start && start > 0,
            // A running member has appended a record in the meantime.
            Ok(Some(_)) => true,
            Err(Error::UnexpectedEof { .. }) => false,
            Err(error) => return Err(error),
        };
        if is_clean {
            return Ok(None);
        }

        // A segment gets its name only after its header has been synced.
        let was_synced = start == 0 || has_second_save(reader(), end)?;
        Ok(Some(TornTail { file, start, end, was_synced }))
    }
}

impl Wal {
    /// Returns what reading a WAL ignores and opening it cuts off. It changes nothing.
    pub fn torn_tail(fs: &dyn Fs, dir: &Path) -> Result<Option<TornTail>, Error> {
        let names = segment::list(fs, dir)?;
        let last = segment::open_for_read(fs, dir, &names[names.len() - 1..])?;
        let mut reader = Reader::new(&last);
        while reader.next_until_torn()?.is_some() {}
        TornTail::find(dir, &last[0], &reader.record_end())
    }
}

/// Returns whether intact entries of two saves lie before `end`. The entries of one save are
/// adjacent, and the next save begins only after they and everything before them have been synced.
fn has_second_save(mut reader: Reader<'_>, end: u64) -> Result<bool, Error> {
    let mut has_entry = false;
    let mut has_whole_save = false;
    loop {
        match reader.next() {
            Ok(Some((Kind::Entry, _))) if has_whole_save => return Ok(true),
            Ok(Some((Kind::Entry, _))) => has_entry = true,
            Ok(Some(_)) => has_whole_save = has_entry,
            Err(error @ Error::Io { .. }) => return Err(error),
            Ok(None) | Err(_) => {
                if !reader.skip_unreadable(end)? {
                    return Ok(false);
                }
            }
        }
    }
}

/// Returns the first offset at or after `from` that only zeros follow.
pub(crate) fn nonzero_end(file: &dyn File, from: u64) -> io::Result<u64> {
    let mut part = vec![0; file.len()?.saturating_sub(from).min(256 << 10) as usize];
    let zeros = vec![0; part.len()];
    let mut at = from;
    let mut end = from;
    loop {
        let read = file.read_full_at(&mut part, at)?;
        if read == 0 {
            return Ok(end);
        }
        // The comparison is much faster than the search.
        if part[..read] != zeros[..read]
            && let Some(last) = part[..read].iter().rposition(|byte| *byte != 0)
        {
            end = at + last as u64 + 1;
        }
        at += read as u64;
    }
}
