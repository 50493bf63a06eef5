//! The mark of an unfinished `etcdutl` restore, which keeps a member from starting empty.

use anyhow::{Result, ensure};

use crate::place::{DataDir, quoted};

/// The directory inside a data dir that exists from the beginning of a restore to its end.
pub const RESTORE_DIR: &str = ".restoring";
/// The file in [`RESTORE_DIR`] that marks an interrupted restore which was writing `member` in
/// place. It is only read, because a restore is staged.
pub const RESTORE_MARKER: &str = "writing";

impl DataDir {
    /// Fails if a member would start without data, or with a part of it, because a restore has not
    /// finished.
    pub fn check_restore_finished(&self) -> Result<()> {
        let scratch = self.root().join(RESTORE_DIR);
        // Without the marker, `member` is complete: it was renamed into place, or has been put
        // back.
        let is_marked = scratch.join(RESTORE_MARKER).try_exists().unwrap_or(true);
        let doubt = match is_marked && self.member().exists() {
            true => ". Its member directory may be incomplete, unless you have put that there",
            false => "",
        };
        ensure!(
            !scratch.exists() || (self.snap().exists() && !is_marked),
            "a restore into {} began and has not finished{doubt}. If it is no longer running, run the \
             same etcdutl command again. To abandon it instead, put the old member directory and any \
             separate WAL directory back, and run `rm -r {}`",
            self.root().display(),
            quoted(&scratch)
        );
        Ok(())
    }
}
