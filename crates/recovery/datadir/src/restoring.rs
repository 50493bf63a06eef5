//! Recognizes a data dir in which a restore began and did not finish.

use anyhow::{Result, ensure};

use crate::place::DataDir;

/// The directory inside a data dir that exists from the beginning of a restore to its end.
pub const RESTORE_DIR: &str = ".restoring";
/// The file in [`RESTORE_DIR`] that says that the restore has begun to write `member` and the WAL.
pub const RESTORE_MARKER: &str = "writing";

impl DataDir {
    /// Fails if a member would start without data, or with a part of it, because a restore has not finished.
    pub fn check_restore_finished(&self) -> Result<()> {
        let scratch = self.root().join(RESTORE_DIR);
        // Without the marker, a member is not that of the restore: earlier releases ran next to the directory.
        let is_marked = scratch.join(RESTORE_MARKER).try_exists().unwrap_or(true);
        ensure!(
            !scratch.exists() || (self.snap().exists() && !is_marked),
            "a restore into {} began and has not finished: if it is no longer running, run the same \
             etcdutl command again, and then start the member",
            self.root().display()
        );
        Ok(())
    }
}
