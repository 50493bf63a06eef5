//! Records in the data directory which timeline the member's Raft log belongs to.
//!
//! Normally the WAL shows that. If the WAL was purged while the backup was unreachable or disabled, only this file
//! tells such a gap from a data directory that was replaced. Without it the member reports a conflict, so losing
//! the file is safe.

use std::{fs, path::PathBuf};

use ::backup::names::History;

use crate::handle::Handle;

/// The file `member/backup-timeline`.
pub(super) struct TimelineFile {
    path: PathBuf,
    pub(super) timeline: Option<History>,
}

impl TimelineFile {
    pub(super) fn open(handle: &Handle) -> TimelineFile {
        let path = handle.snap_dir().with_file_name("backup-timeline");
        let timeline = fs::read_to_string(&path).ok().and_then(|text| History::parse(text.trim()));
        TimelineFile { path, timeline }
    }

    pub(super) fn record(&mut self, timeline: Option<History>) {
        let Some(timeline) = timeline.filter(|new| self.timeline != Some(*new)) else { return };
        self.timeline = Some(timeline);
        tracing::info!(%timeline, "using a backup timeline");
        if let Err(error) = fs::write(&self.path, format!("{timeline}\n")) {
            tracing::warn!(path = %self.path.display(), %error, "failed to record the backup timeline");
        }
    }
}
