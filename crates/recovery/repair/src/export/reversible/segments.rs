//! Verifies the WAL as etcd would at its start, and removes corrupt segments once they are obsolete.

use mutants::{Mutant, is_on};
use wal::{CorruptSegment, Scrub, Scrubbed};

use super::{
    Status,
    verification::{PAUSE_MS, STEP_BYTES},
};
use crate::export::{Error, Files, remove_corrupt_segments};

#[derive(Default)]
pub(super) struct Segments {
    scrub: Scrub,
    start_at_ms: u64,
    /// A corrupt segment that the WAL still needs.
    corrupt: Option<CorruptSegment>,
    /// A segment that was removed with all earlier ones, until that is reported.
    pub(super) removed: Option<CorruptSegment>,
}

impl Segments {
    /// Verifies the segments that the start has not read.
    pub(super) fn open(files: &Files, status: &mut Status) -> Segments {
        if status.wal_start.0.0 == 0 || is_on(Mutant::OldSegmentsUnverified) {
            return Segments::default();
        }
        let removed = remove_corrupt_segments(files);
        status.wal_error = removed.as_ref().err().map(Error::to_string);
        Segments { removed: removed.ok().flatten(), ..Segments::default() }
    }

    /// Reads the next part of the WAL if that is due. After an error, the pass begins again.
    pub(super) fn step(&mut self, files: &Files, status: &mut Status, now_ms: u64) {
        let Files { fs, wal_dir, .. } = files;
        if let Some(segment) = self.corrupt {
            if segment.remove(&**fs, wal_dir).unwrap_or(false) {
                self.removed = self.corrupt.take();
            }
            return;
        }
        if now_ms < self.start_at_ms {
            return;
        }
        match self.scrub.step(&**fs, wal_dir, STEP_BYTES) {
            Ok(Scrubbed::Unfinished) | Err(_) => {}
            Ok(Scrubbed::Intact) => {
                status.wal_error = None;
                self.start_at_ms = now_ms + PAUSE_MS;
            }
            Ok(Scrubbed::Corrupt(segment)) => {
                status.wal_error = Some(format!("the WAL segment {segment} is corrupt"));
                self.corrupt = Some(segment);
                // The snapshot record of the next renewal makes the segment obsolete.
                status.activity.add_change();
            }
        }
    }
}
