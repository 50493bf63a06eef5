//! The work on `.snap` files and old segments that no write has to wait for.
//!
//! Only one chore runs at a time, because two purges could leave a gap between segments in a crash.

use std::{error::Error, path::PathBuf, sync::Arc};

use api::{raftpb::Snapshot, walpb};
use mutants::{Mutant, is_on};
use vfs::Fs;

use super::record_of;

/// A task from [`super::WalWriter::chore`], which can run on another thread.
#[derive(Clone)]
pub struct Chore {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) snap_dir: PathBuf,
    pub(super) work: Work,
}

#[derive(Clone)]
pub(super) enum Work {
    WriteSnapshot(Box<Snapshot>),
    /// Each kind of file is `None` if all of them are kept.
    Purge {
        /// The name of the newest `.snap` file that the WAL records, and the number to keep.
        snapshots: Option<(String, usize)>,
        segments: Option<wal::Purge>,
    },
}

/// The result of a [`Chore`].
pub enum Done {
    /// The record of a local snapshot, and whether its file is durable.
    SnapshotFile(Box<walpb::Snapshot>, Result<(), wal::snap::Error>),
    Purged(Purged),
}

/// The old files that were deleted.
#[derive(Default)]
pub struct Purged {
    pub segments: usize,
    pub snapshots: usize,
    /// The error that stopped the purge. It is tried again after the next snapshot.
    pub error: Option<Box<dyn Error + Send + Sync>>,
}

impl Chore {
    pub fn run(self) -> Done {
        self.run_gradually(&|| false)
    }

    /// Works like [`Chore::run`], with a [gradual](wal::Purge::run_gradually) purge.
    pub fn run_gradually(self, may_wait: &dyn Fn() -> bool) -> Done {
        match &self.work {
            Work::WriteSnapshot(snapshot) => {
                let saved = wal::snap::save(&*self.fs, &self.snap_dir, snapshot);
                Done::SnapshotFile(Box::new(record_of(snapshot)), saved)
            }
            Work::Purge { snapshots, segments } => {
                let mut purged = Purged::default();
                let ended = self.purge(snapshots.as_ref(), segments.clone(), may_wait, &mut purged);
                purged.error = ended.err();
                Done::Purged(purged)
            }
        }
    }

    fn purge(
        &self,
        snapshots: Option<&(String, usize)>,
        segments: Option<wal::Purge>,
        may_wait: &dyn Fn() -> bool,
        purged: &mut Purged,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        if let Some((recorded, keep)) = snapshots {
            // A newer file may never get its record, so it must not displace the recorded one.
            let mut names = wal::snap::list(&*self.fs, &self.snap_dir)?;
            names.retain(|name| name <= recorded || is_on(Mutant::UnrecordedSnapshotKept));
            for name in names.iter().skip(*keep) {
                self.fs.remove(&self.snap_dir.join(name))?;
                purged.snapshots += 1;
            }
            // After a power loss, a deleted file could return with blocks that were reused.
            if purged.snapshots > 0 {
                self.fs.sync_dir(&self.snap_dir)?;
            }
        }
        if let Some(segments) = segments {
            purged.segments = segments.run_gradually(may_wait)?;
        }
        Ok(())
    }
}
