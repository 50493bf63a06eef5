//! A file, pipe or terminal that takes whole lines.
//!
//! When a write fails in the middle of a line, as on a full disk, that part is removed from the file. Where
//! that is impossible, or an earlier process has left such a part, the next line begins after a line break.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::{
    fd::{AsFd, AsRawFd as _, BorrowedFd},
    unix::fs::FileExt as _,
};
use std::time::Duration;

use rustix::fs::{self, FileType, SeekFrom, Stat};
use rustix::io::Errno;

/// Rest before an output that does not let its writers wait is tried again. Another process that has
/// it open may have made it so.
const AGAIN: Duration = Duration::from_millis(5);

pub(crate) struct LineFile {
    /// Written through its descriptor, which bypasses the lock and buffer of stdout and stderr.
    file: Box<dyn AsFd + Send + Sync>,
    /// Whether it ends in the middle of a line.
    torn: bool,
}

impl LineFile {
    pub(crate) fn new(file: impl AsFd + Send + Sync + 'static) -> LineFile {
        LineFile { torn: ends_within_line(file.as_fd()).unwrap_or(false), file: Box::new(file) }
    }

    pub(crate) fn stat(&self) -> io::Result<Stat> {
        Ok(fs::fstat(&self.file)?)
    }

    /// Writes whole lines; returns how many bytes the file took.
    pub(crate) fn write(&mut self, lines: &[u8]) -> (usize, io::Result<()>) {
        if self.torn
            && let (_, Err(error)) = self.write_some(b"\n")
        {
            return (0, Err(error));
        }
        let (taken, result) = self.write_some(lines);
        let whole = lines[..taken].iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        if result.is_err() && whole < taken && self.remove_last(taken - whole).is_ok() {
            self.torn = false;
            return (whole, result);
        }
        (taken, result)
    }

    /// Removes the bytes that were written last, unless another process has written after them.
    fn remove_last(&mut self, bytes: usize) -> io::Result<()> {
        let (end, length) = (fs::tell(&self.file)?, self.stat()?.st_size as u64);
        let start = end.checked_sub(bytes as u64).filter(|_| end == length);
        let start = start.ok_or(ErrorKind::Unsupported)?;
        rustix::io::retry_on_intr(|| fs::ftruncate(&self.file, start))?;
        fs::seek(&self.file, SeekFrom::Start(start))?;
        Ok(())
    }

    fn write_some(&mut self, text: &[u8]) -> (usize, io::Result<()>) {
        let mut taken = 0;
        while taken < text.len() {
            match rustix::io::write(&self.file, &text[taken..]) {
                Ok(0) => return (taken, Err(ErrorKind::WriteZero.into())),
                Ok(bytes) => {
                    taken += bytes;
                    self.torn = text[taken - 1] != b'\n';
                }
                Err(Errno::INTR) => {}
                Err(Errno::WOULDBLOCK) => std::thread::sleep(AGAIN),
                Err(error) => return (taken, Err(error.into())),
            }
        }
        (taken, Ok(()))
    }
}

/// Returns whether a regular file ends in the middle of a line.
fn ends_within_line(file: BorrowedFd<'_>) -> io::Result<bool> {
    let found = fs::fstat(file)?;
    let mut last = [b'\n'];
    if FileType::from_raw_mode(found.st_mode).is_file() && found.st_size > 0 {
        // The file itself is open only for writing.
        let readable = File::open(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
        readable.read_exact_at(&mut last, found.st_size as u64 - 1)?;
    }
    Ok(last != [b'\n'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_not_joined_to_half_of_another() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("log");
        let mut file = LineFile::new(File::create(&path).expect("a file"));
        for text in ["whole\n", "half of one", "next\n", "last\n"] {
            let (taken, result) = file.write(text.as_bytes());
            result.expect("room");
            assert_eq!(taken, text.len());
        }
        let text = std::fs::read_to_string(&path).expect("the log");
        assert_eq!(text, "whole\nhalf of one\nnext\nlast\n");
        std::fs::write(&path, "half").expect("a file");
        let mut file = LineFile::new(File::options().append(true).open(&path).expect("a file"));
        file.write(b"next\n").1.expect("free space");
        assert_eq!(std::fs::read_to_string(&path).expect("the log"), "half\nnext\n");
    }
}
