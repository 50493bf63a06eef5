//! A file, pipe or terminal that takes whole lines, also after one that it took half of.

use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::time::Duration;

/// Rest before an output that does not let its writers wait is tried again. Another process that has
/// it open may have made it so.
const AGAIN: Duration = Duration::from_millis(5);

pub(crate) struct LineFile {
    file: File,
    /// Whether it ends in the middle of a line.
    torn: bool,
}

impl LineFile {
    pub(crate) fn new(file: File) -> LineFile {
        LineFile { file, torn: false }
    }

    pub(crate) fn metadata(&self) -> io::Result<std::fs::Metadata> {
        self.file.metadata()
    }

    /// Writes whole lines; returns how many bytes the file took.
    pub(crate) fn write(&mut self, lines: &[u8]) -> (usize, io::Result<()>) {
        if self.torn
            && let (_, Err(error)) = self.write_some(b"\n")
        {
            return (0, Err(error));
        }
        self.write_some(lines)
    }

    fn write_some(&mut self, text: &[u8]) -> (usize, io::Result<()>) {
        let mut taken = 0;
        while taken < text.len() {
            match self.file.write(&text[taken..]) {
                Ok(0) => return (taken, Err(ErrorKind::WriteZero.into())),
                Ok(bytes) => {
                    taken += bytes;
                    self.torn = text[taken - 1] != b'\n';
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(AGAIN),
                Err(error) => return (taken, Err(error)),
            }
        }
        (taken, Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_after_half_a_one_begins_anew() {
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
    }
}
