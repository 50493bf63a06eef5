//! Verifies the WAL as etcd would at its start, and removes corrupt segments once they are
//! obsolete.

use std::io::ErrorKind;

use mutants::{Mutant, is_on};
use wal::{CorruptSegment, Scrub, Scrubbed, Wal};

use super::{
    Facts, Status,
    verification::{PAUSE_MS, STEP_BYTES},
};
use crate::Files;

#[derive(Default)]
pub(super) struct Segments {
    scrub: Scrub,
    start_at_ms: u64,
    /// A corrupt segment that has not been removed yet.
    corrupt: Option<CorruptSegment>,
}

impl Segments {
    /// Verifies the segments that the start has not read.
    pub(super) fn open(files: &Files, status: &mut Status) -> Segments {
        let mut segments = Segments::default();
        if status.wal_start.0.0 > 0 && !is_on(Mutant::OldSegmentsUnverified) {
            match Wal::last_corrupt_segment(&*files.fs, &files.wal_dir) {
                Ok(None) => {}
                Ok(Some(segment)) => segments.report(segment, status),
                Err(error) => status.wal_error = Some(unreadable(&error)),
            }
        }
        segments
    }

    fn report(&mut self, segment: CorruptSegment, status: &mut Status) {
        status.wal_error = Some(format!("the WAL segment {segment} is corrupt"));
        self.corrupt = Some(segment);
    }

    /// Reads the next part of the WAL if that is due, or removes the corrupt segment and returns
    /// it.
    pub(super) fn step(
        &mut self,
        files: &Files,
        status: &mut Status,
        facts: Facts,
    ) -> Option<CorruptSegment> {
        let Files { fs, wal_dir, .. } = files;
        if let Some(segment) = self.corrupt {
            let is_removed = segment.remove(&**fs, wal_dir, facts.log_held_from).unwrap_or(false);
            return self.corrupt.take_if(|_| is_removed);
        }

        if facts.now_ms < self.start_at_ms {
            return None;
        }
        match self.scrub.step(&**fs, wal_dir, STEP_BYTES) {
            Ok(Scrubbed::Unfinished) => {}
            Ok(Scrubbed::Intact) => {
                status.wal_error = None;
                self.start_at_ms = facts.now_ms + PAUSE_MS;
            }
            Ok(Scrubbed::Corrupt(segment)) => {
                self.report(segment, status);
                // The snapshot record of the next renewal makes the segment obsolete.
                status.activity.add_change();
            }
            // A purge has removed the segment.
            Err(wal::Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {}
            Err(error) => {
                status.wal_error = Some(unreadable(&error));
                self.start_at_ms = facts.now_ms + status.limits.retry_ms;
            }
        }
        None
    }
}

fn unreadable(error: &wal::Error) -> String {
    format!("the WAL cannot be verified: {error}")
}
