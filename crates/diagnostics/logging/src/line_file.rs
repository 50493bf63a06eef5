//! Writes whole lines to a file, pipe or terminal.
//!
//! When a write fails in the middle of a line, as on a full disk, the partial line is truncated. If
//! that is impossible, or an earlier process left a partial line, the next write starts with a
//! newline.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::{
    fd::{AsFd, AsRawFd as _, BorrowedFd},
    unix::fs::FileExt as _,
};
use std::time::Duration;

use rustix::fs::{self, FileType, SeekFrom, Stat};
use rustix::io::Errno;

/// The pause before retrying a write that would block. Another process that shares the descriptor
/// may have made it non-blocking.
const RETRY_DELAY: Duration = Duration::from_millis(5);

pub(crate) struct LineFile {
    /// Written through its descriptor, which bypasses the lock and buffer of stdout and stderr.
    file: Box<dyn AsFd + Send + Sync>,
    /// Whether the file ends with a partial line.
    torn: bool,
}

impl LineFile {
    pub(crate) fn new(file: impl AsFd + Send + Sync + 'static) -> LineFile {
        LineFile { torn: ends_within_line(file.as_fd()).unwrap_or(false), file: Box::new(file) }
    }

    pub(crate) fn stat(&self) -> io::Result<Stat> {
        Ok(fs::fstat(&self.file)?)
    }

    /// Writes whole lines, and returns the number of bytes written even if there was an error.
    pub(crate) fn write(&mut self, lines: &[u8]) -> (usize, io::Result<()>) {
        if self.torn
            && let (_, Err(error)) = self.write_some(b"\n")
        {
            return (0, Err(error));
        }
        let (written, result) = self.write_some(lines);
        let whole = lines[..written].iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        if result.is_err() && whole < written && self.remove_last(written - whole).is_ok() {
            self.torn = false;
            return (whole, result);
        }
        (written, result)
    }

    /// Removes the bytes that were written last, unless another process has written after them.
    fn remove_last(&mut self, bytes: usize) -> io::Result<()> {
        let end = fs::tell(&self.file)?;
        let length = self.stat()?.st_size as u64;
        let start = end.checked_sub(bytes as u64).filter(|_| end == length);
        let start = start.ok_or(ErrorKind::Unsupported)?;
        rustix::io::retry_on_intr(|| fs::ftruncate(&self.file, start))?;
        fs::seek(&self.file, SeekFrom::Start(start))?;
        Ok(())
    }

    fn write_some(&mut self, text: &[u8]) -> (usize, io::Result<()>) {
        let mut written = 0;
        while written < text.len() {
            match rustix::io::write(&self.file, &text[written..]) {
                Ok(0) => return (written, Err(ErrorKind::WriteZero.into())),
                Ok(bytes) => {
                    written += bytes;
                    self.torn = text[written - 1] != b'\n';
                }
                Err(Errno::INTR) => {}
                Err(Errno::WOULDBLOCK) => std::thread::sleep(RETRY_DELAY),
                Err(error) => return (written, Err(error.into())),
            }
        }
        (written, Ok(()))
    }
}

/// Returns whether a regular file ends in the middle of a line.
fn ends_within_line(file: BorrowedFd<'_>) -> io::Result<bool> {
    let found = fs::fstat(file)?;
    let mut last = *b"\n";
    if FileType::from_raw_mode(found.st_mode).is_file() && found.st_size > 0 {
        // The file itself is open only for writing.
        let readable = File::open(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
        readable.read_exact_at(&mut last, found.st_size as u64 - 1)?;
    }
    Ok(last != *b"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_not_appended_to_a_partial_line() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("log");
        let mut file = LineFile::new(File::create(&path).expect("a file"));
        for text in ["whole\n", "half of one", "next\n", "last\n"] {
            let (written, result) = file.write(text.as_bytes());
            result.expect("free space");
            assert_eq!(written, text.len());
        }
        let text = std::fs::read_to_string(&path).expect("the log");
        assert_eq!(text, "whole\nhalf of one\nnext\nlast\n");
        std::fs::write(&path, "half").expect("a file");
        let mut file = LineFile::new(File::options().append(true).open(&path).expect("a file"));
        file.write(b"next\n").1.expect("free space");
        assert_eq!(std::fs::read_to_string(&path).expect("the log"), "half\nnext\n");
    }
}
