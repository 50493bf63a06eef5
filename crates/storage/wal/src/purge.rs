//! Deletes the segments that a WAL has released.

use std::{path::PathBuf, sync::Arc};

use api::ids::RaftIndex;
use vfs::{Fs, OpenMode};

use crate::{
    Error,
    error::Attempt,
    segment::{self, Name},
};

/// The task of deleting old segments, which can run on another thread while the WAL is written. See
/// [`crate::Wal::purge`]. Only one may run at a time, and it must end before the WAL is closed.
#[must_use]
#[derive(Clone)]
pub struct Purge {
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) dir: PathBuf,
    pub(crate) keep: usize,
    pub(crate) oldest_locked: Name,
    pub(crate) held_from: Option<RaftIndex>,
}

impl Purge {
    /// Returns the number of deleted segments, whose space is free by then.
    pub fn run(self) -> Result<usize, Error> {
        let names = segment::list(&*self.fs, &self.dir)?;
        let mut surplus = names.len().saturating_sub(self.keep);
        if let Some(held) = self.held_from {
            let first = names.iter().rposition(|name| name.first_index <= held.0);
            surplus = surplus.min(first.unwrap_or(0));
        }

        let mut purged = 0;
        for name in names.into_iter().take(surplus).filter(|name| *name < self.oldest_locked) {
            let path = self.dir.join(name.to_string());
            let lock = self.fs.open(&path, OpenMode::Write).attempt("open", &path)?;
            if !lock.try_lock().attempt("lock", &path)? {
                break;
            }

            self.fs.remove(&path).attempt("remove", &path)?;
            // Each deletion is synced, so that a crash cannot leave a gap between segments.
            self.fs.sync_dir(&self.dir).attempt("sync", &self.dir)?;
            purged += 1;
        }
        Ok(purged)
    }
}
