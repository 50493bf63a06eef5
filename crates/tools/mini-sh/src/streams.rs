//! The standard input, output and error of one command.

use std::{
    fs::File,
    io::{self, Write},
    os::fd::{AsFd, OwnedFd},
    path::Path,
    process::Command,
};

use crate::{syntax::Redirection, variables::os};

/// The files for descriptors 0, 1 and 2.
pub(crate) struct Streams([File; 3]);

impl Streams {
    /// Duplicates the streams of this process.
    pub(crate) fn of_process() -> io::Result<Streams> {
        Streams::copies([&io::stdin(), &io::stdout(), &io::stderr()])
    }

    pub(crate) fn try_clone(&self) -> io::Result<Streams> {
        Streams::copies([&self.0[0], &self.0[1], &self.0[2]])
    }

    fn copies(files: [&dyn AsFd; 3]) -> io::Result<Streams> {
        let [input, output, error] = files.map(|file| file.as_fd().try_clone_to_owned());
        Ok(Streams([input?, output?, error?].map(File::from)))
    }

    pub(crate) fn set(&mut self, number: usize, file: impl Into<OwnedFd>) {
        self.0[number] = File::from(file.into());
    }

    /// Opens the target of a redirection, relative to `dir`.
    pub(crate) fn open(&self, how: Redirection, dir: &Path, word: &[u8]) -> io::Result<File> {
        let path = dir.join(os(word));
        match (how, word) {
            // Opening these paths would give the shell's streams instead of the command's.
            (_, b"/dev/stdin") => self.0[0].try_clone(),
            (Redirection::Copy, b"1") | (_, b"/dev/stdout") => self.0[1].try_clone(),
            (Redirection::Copy, b"2") | (_, b"/dev/stderr") => self.0[2].try_clone(),
            (Redirection::Copy, _) => {
                Err(io::Error::new(io::ErrorKind::Unsupported, ">& supports only 1 and 2"))
            }
            (Redirection::Read, _) => File::open(path),
            (Redirection::Write, _) => File::create(path),
            (Redirection::Append, _) => File::options().append(true).create(true).open(path),
        }
    }

    pub(crate) fn print_error(&self, line: &str) {
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(&self.0[2], "{line}");
    }

    /// Sets the standard streams of a program.
    pub(crate) fn give_to(&self, command: &mut Command) -> io::Result<()> {
        let Streams([input, output, error]) = self.try_clone()?;
        command.stdin(input).stdout(output).stderr(error);
        Ok(())
    }
}
