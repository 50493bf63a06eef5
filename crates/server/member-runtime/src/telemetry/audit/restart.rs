//! Carries the number of lost audit records across a restart.
//!
//! At shutdown, a member writes a note to its data directory with the number of records that it
//! could not write, and the next start removes it. A missing note therefore means that records may
//! be missing: after a crash, a full disk, a restore, or a run without an audit log.

use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use vfs::{Fs, OpenMode, os::OsFs};

use super::writer::Gap;

pub(super) struct Note(PathBuf);

impl Note {
    pub(super) fn of(snap_dir: &Path) -> Note {
        Note(snap_dir.with_file_name("oxetcd.audit"))
    }

    /// Removes the note durably, and returns its number.
    pub(super) fn take(&self) -> io::Result<Option<u64>> {
        let text = match fs::read(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        OsFs.remove(&self.0)?;
        OsFs.sync_dir(&self.0.with_file_name("."))?;
        Ok(String::from_utf8_lossy(&text).strip_suffix('\n').and_then(|it| it.parse().ok()))
    }

    /// Syncs the log, and then writes the note unless the number of lost records is unknown.
    pub(super) fn leave(&self, log: &Path, lost: Gap) -> io::Result<()> {
        if lost.is_lower_bound {
            return Ok(());
        }
        if log.is_file() {
            OpenOptions::new().append(true).open(log)?.sync_data()?;
        }
        OsFs.open(&self.0, OpenMode::Truncate)?.append(format!("{}\n", lost.records).as_bytes())
    }
}

/// Removes a partial record that a crash has left at the end of the log. Returns whether there was
/// one.
pub(super) fn remove_partial_record(log: &Path) -> io::Result<bool> {
    // A link such as /dev/stdout may name a file that other programs write to.
    if !fs::symlink_metadata(log).is_ok_and(|found| found.is_file()) {
        return Ok(false);
    }

    let file = OpenOptions::new().read(true).write(true).open(log)?;
    let length = file.metadata()?.len();
    let mut whole = length;
    let mut block = [0; 4096];
    while whole > 0 {
        let block = &mut block[..whole.min(4096) as usize];
        whole -= block.len() as u64;
        file.read_exact_at(block, whole)?;
        if let Some(at) = block.iter().rposition(|byte| *byte == b'\n') {
            whole += at as u64 + 1;
            break;
        }
    }

    // Other text is kept, in case the flag names the wrong file. A power loss can leave zeros.
    let start = &mut block[..(length - whole).min(9) as usize];
    file.read_exact_at(start, whole)?;
    let is_record = b"{\"time\":\"".starts_with(start) || start.iter().all(|byte| *byte == 0);
    if whole < length && is_record {
        file.set_len(whole)?;
    }
    Ok(whole < length)
}
