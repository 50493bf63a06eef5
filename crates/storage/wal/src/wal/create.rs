//! Creates a WAL atomically.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use api::walpb::{self, Metadata};
use mutants::{Mutant, is_on};
use vfs::Fs;

use super::{Options, Wal};
use crate::{
    Error,
    error::Attempt,
    prepare, record,
    segment::{Name, Segment},
};

impl Wal {
    /// Creates a WAL with its metadata and a snapshot record of index 0. It is built in `dir` +
    /// `.tmp` and then renamed, so a crash leaves either a complete WAL or none. If `dir` exists,
    /// it may be a mount point, which cannot be replaced. The segment is then built in it, and only
    /// that is renamed. The parent of `dir` is created if necessary, but the caller must make that
    /// durable.
    pub fn create(
        fs: Arc<dyn Fs>,
        dir: &Path,
        metadata: &Metadata,
        options: Options,
    ) -> Result<Wal, Error> {
        if Wal::exists(&*fs, dir)? {
            return Err(Error::Exists);
        }

        let temporary = temporary_dir(dir);
        let name = Name { sequence: 0, first_index: 0 };
        let is_in_place = fs.exists(dir).attempt("look for", dir)?;
        let path = if is_in_place {
            replace_if_empty(&*fs, dir, &temporary);
            dir.join(prepare::ON_DEMAND)
        } else {
            fs.remove_dir_all(&temporary).attempt("remove", &temporary)?;
            fs.create_dir_all(&temporary).attempt("create", &temporary)?;
            temporary.join(name.to_string())
        };

        let file = prepare::allocate(&*fs, &path, &options)?;
        let mut wal =
            Wal::new(fs, dir, options, encode(metadata).into(), vec![Segment { name, file }]);
        wal.write_header();
        wal.encoder.snapshot(&walpb::Snapshot::default());
        wal.flush()?;
        wal.sync_tail()?;

        if is_in_place {
            wal.rename_tail(&path, &dir.join(name.to_string()))?;
            wal.fs.sync_dir(dir).attempt("sync", dir)?;
        } else {
            wal.fs.sync_dir(&temporary).attempt("sync", &temporary)?;
            wal.rename_tail(&temporary, dir)?;
        }
        let parent = dir.parent().unwrap_or(Path::new(""));
        if !is_on(Mutant::LogDirNotSynced) {
            wal.fs.sync_dir(parent).attempt("sync", parent)?;
        }

        wal.begin_zeroing_ahead();
        Ok(wal)
    }
}

fn temporary_dir(dir: &Path) -> PathBuf {
    // A trailing slash would put the temporary directory inside `dir`.
    let mut temporary = dir.components().as_path().as_os_str().to_owned();
    temporary.push(".tmp");
    temporary.into()
}

/// Replaces an empty directory with a private one, whatever its owner and mode, as etcd does. That
/// fails for a mount point, a link or a read-only parent, and `dir` is then used as it is.
fn replace_if_empty(fs: &dyn Fs, dir: &Path, temporary: &Path) {
    if !fs.list(dir).is_ok_and(|names| names.is_empty()) {
        return;
    }

    let made = fs.remove_dir_all(temporary).and_then(|()| fs.create_dir_all(temporary));
    if made.and_then(|()| fs.rename(temporary, dir)).is_err() {
        let _ = fs.remove_dir_all(temporary);
    }
}

fn encode(metadata: &Metadata) -> Vec<u8> {
    let mut raw = Vec::new();
    record::field(&mut raw, 1, metadata.node_id);
    record::field(&mut raw, 2, metadata.cluster_id);
    raw
}
