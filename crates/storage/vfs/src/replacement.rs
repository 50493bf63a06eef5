//! Replaces a small file, so that a crash or a full disk leaves its old content or the new one.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use crate::{Fs, OpenMode};

/// The new content of a file, durable under a temporary name. Dropping it removes that file.
#[must_use = "nothing is replaced before `rename`"]
pub struct Replacement<'a> {
    fs: &'a dyn Fs,
    temporary: PathBuf,
    is_renamed: bool,
}

impl<'a> Replacement<'a> {
    /// Writes `content` to a new file. `mode` is [`OpenMode::CreateNew`] or
    /// [`OpenMode::CreateReadable`]. A leftover of that name is removed instead of overwritten,
    /// because it may be a link or have other permissions.
    pub fn write(
        fs: &'a dyn Fs,
        temporary: PathBuf,
        mode: OpenMode,
        content: &[u8],
    ) -> io::Result<Replacement<'a>> {
        let file = match fs.open(&temporary, mode) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                fs.remove(&temporary)?;
                fs.open(&temporary, mode)?
            }
            file => file?,
        };
        let written = file.write_at(content, 0).and_then(|()| file.sync_all());
        drop(file);
        let replacement = Replacement { fs, temporary, is_renamed: false };
        written.map(|()| replacement)
    }

    /// Puts the file at `path`. That is durable once the directory has been synced.
    pub fn rename(mut self, path: &Path) -> io::Result<()> {
        self.fs.rename(&self.temporary, path)?;
        self.is_renamed = true;
        Ok(())
    }
}

impl Drop for Replacement<'_> {
    fn drop(&mut self) {
        if !self.is_renamed {
            let _an_earlier_error_matters_more = self.fs.remove(&self.temporary);
        }
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the real file system")]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt, sync::Arc};

    use super::*;
    use crate::{
        fault::{Fault, FaultFs, Operation},
        os::OsFs,
    };

    fn replace(fs: &dyn Fs, path: &Path, content: &[u8]) -> io::Result<()> {
        Replacement::write(fs, path.with_extension("tmp"), OpenMode::CreateNew, content)?
            .rename(path)
    }

    #[test]
    fn a_failed_step_leaves_the_old_content_and_no_other_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        replace(&OsFs, &path, b"old").unwrap();
        for step in [Operation::Open, Operation::Write, Operation::Sync, Operation::Rename] {
            let faulty = FaultFs::new(Arc::new(OsFs));
            faulty.fail(step, 1, Fault::Error(libc::ENOSPC));
            let error = replace(&faulty, &path, b"new").unwrap_err();
            assert_eq!(error.kind(), ErrorKind::StorageFull, "{step:?}");
            assert_eq!(fs::read(&path).unwrap(), b"old");
            assert_eq!(OsFs.list(dir.path()).unwrap(), ["a"]);
        }
    }

    #[test]
    fn a_leftover_link_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let [path, other] = ["a", "other"].map(|name| dir.path().join(name));
        fs::write(&other, "other").unwrap();
        std::os::unix::fs::symlink(&other, path.with_extension("tmp")).unwrap();

        replace(&OsFs, &path, b"new").unwrap();
        assert_eq!(fs::read(&other).unwrap(), b"other");
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::symlink_metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
