//! Renames on file systems that refuse them for open files, such as SMB shares and Windows drives.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::Path,
    time::Duration,
};

use super::under_claim;

const RETRIES: usize = 50;
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Renames, and waits a little for a reader that has the replaced file open. Linux's SMB client has
/// by then marked that file for deletion, so giving up at once would leave neither version.
pub(super) fn patiently(from: &Path, to: &Path) -> io::Result<()> {
    let replaces = to.is_file();
    let Err(error) = fs::rename(from, to) else { return Ok(()) };
    // A file that is marked for deletion is reported in several ways.
    let may_be_open = matches!(
        error.kind(),
        ErrorKind::PermissionDenied
            | ErrorKind::ResourceBusy
            | ErrorKind::ExecutableFileBusy
            | ErrorKind::AlreadyExists
            | ErrorKind::NotFound
    );
    let retry = |_| {
        std::thread::sleep(RETRY_PAUSE);
        fs::rename(from, to).is_ok()
    };
    if replaces && may_be_open && from.exists() && (0..RETRIES).any(retry) {
        Ok(())
    } else {
        Err(error)
    }
}

/// Tests with two empty files whether an open file in `dir` can replace another, with both handles
/// staying valid. Returns false if the test itself fails, because closing files first always works.
pub fn renames_open_files(dir: &Path) -> bool {
    let [from, to] = ["tmp-rename-from", "tmp-rename-to"].map(|name| dir.join(name));
    let remove = || [&from, &to].into_iter().for_each(|path| drop(fs::remove_file(path)));
    let test = || -> io::Result<()> {
        let files = [File::create_new(&from)?, File::create_new(&to)?];
        fs::rename(&from, &to)?;
        files.iter().try_for_each(|file| file.metadata().map(drop))
    };
    let tested = under_claim(&[&from, &to], || {
        remove();
        let tested = test();
        remove();
        tested
    });
    tested.is_ok()
}
