//! Reserves the space of a segment before it is needed.
//!
//! The file waits under the name `0.tmp`. If the current segment fills up before it is ready, the
//! WAL creates the next one itself, as `1.tmp`.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use vfs::{File, Fs, OpenMode};

use crate::{
    Error, Options,
    error::{Attempt, is_full},
    segment,
};

/// The name of a segment that is prepared in advance.
pub(crate) const AHEAD: &str = "0.tmp";

/// The name of a segment that is created when it is needed.
pub(crate) const ON_DEMAND: &str = "1.tmp";

/// The task of preparing a segment, which can run on another thread. See
/// [`crate::Wal::preparation`].
pub struct Preparation {
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) dir: PathBuf,
    pub(crate) options: Options,
    pub(crate) token: Arc<()>,
}

/// A segment that is ready to be passed to [`crate::Wal::prepared`].
pub struct Prepared {
    pub(crate) path: PathBuf,
    pub(crate) file: Box<dyn File>,
    /// Identifies the WAL, which holds a weak reference to see whether a preparation is in
    /// progress.
    pub(crate) token: Arc<()>,
}

impl Preparation {
    pub fn run(self) -> Result<Prepared, Error> {
        let path = self.dir.join(AHEAD);
        let file = allocate(&*self.fs, &path, &self.options)?;
        Ok(Prepared { path, file, token: self.token })
    }
}

/// Creates a segment now. If the disk has no space for a whole one, it grows as it is written.
pub(crate) fn on_demand(
    fs: &dyn Fs,
    dir: &Path,
    options: &Options,
) -> Result<(PathBuf, Box<dyn File>), Error> {
    let path = dir.join(ON_DEMAND);
    let file = match allocate(fs, &path, options) {
        Err(Error::Io { source, .. }) if is_full(&source) => {
            segment::open_locked(fs, &path, OpenMode::Create)?
        }
        allocated => allocated?,
    };
    Ok((path, file))
}

/// Creates an empty, locked file with the size of a segment. An existing file is emptied.
pub(crate) fn allocate(
    fs: &dyn Fs,
    path: &Path,
    options: &Options,
) -> Result<Box<dyn File>, Error> {
    let file = segment::open_locked(fs, path, OpenMode::Create)?;
    file.truncate(0).attempt("truncate", path)?;
    if let Err(error) = file.preallocate(options.segment_bytes) {
        // Frees whatever part was reserved.
        file.truncate(0).attempt("truncate", path)?;
        return Err(error).attempt("preallocate", path);
    }
    Ok(file)
}
