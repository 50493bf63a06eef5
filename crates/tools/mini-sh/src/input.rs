//! The input of a built-in utility: the files that it names, or standard input.

use std::{
    fs::File,
    io::{self, BufRead, BufReader},
};

use go_flags::exit::{Failure, Outcome};

use crate::variables::{os, shown};

/// Returns the failure for an I/O error on a file.
pub(crate) fn failed(file: &[u8], error: &io::Error) -> Failure {
    Failure::error(format!("{}: {}", shown(file), go_text::error::system(error)))
}

/// Calls `visit` for each line, including its newline, until it returns false.
pub(crate) fn each_line(
    files: &[Vec<u8>],
    mut visit: impl FnMut(&[u8]) -> io::Result<bool>,
) -> Outcome {
    let standard = [b"-".to_vec()];
    for file in if files.is_empty() { &standard } else { files } {
        let failed = |error| failed(file, &error);
        let mut input: Box<dyn BufRead> = match &file[..] {
            b"-" => Box::new(io::stdin().lock()),
            path => Box::new(BufReader::new(File::open(os(path)).map_err(failed)?)),
        };
        let mut line = Vec::new();
        while input.read_until(b'\n', &mut line).map_err(failed)? > 0 {
            if !visit(&line)? {
                return Ok(());
            }
            line.clear();
        }
    }
    Ok(())
}
