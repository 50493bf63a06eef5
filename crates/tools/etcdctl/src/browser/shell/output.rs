//! The output of a shell command: standard output, or a pipe to a program that `sh` runs.

use std::{
    io::{self, BufWriter, Stdout, Write},
    process::{Child, ChildStdin, Command, Stdio},
};

use go_flags::exit::{Failure, Outcome};
use key_view::decode::paint::Screen;

pub(super) enum Output {
    Stdout(BufWriter<Stdout>),
    Program { child: Child, input: Option<BufWriter<ChildStdin>> },
}

impl Output {
    /// Starts the program, if the command has a pipe.
    pub(super) fn open(program: Option<&str>) -> Result<Output, Failure> {
        let Some(program) = program else {
            return Ok(Output::Stdout(BufWriter::new(io::stdout())));
        };
        let child = Command::new("sh").arg("-c").arg(program).stdin(Stdio::piped()).spawn();
        let mut child = child
            .map_err(|error| Failure::error(format!("cannot run sh for the pipe: {error}")))?;
        let input = child.stdin.take().map(BufWriter::new);
        Ok(Output::Program { child, input })
    }

    /// Returns `screen` for standard output, and plain formatting for a pipe.
    pub(super) fn screen(&self, screen: Screen) -> Screen {
        match self {
            Output::Stdout(_) => screen,
            Output::Program { .. } => Screen::PIPE,
        }
    }

    /// Takes the pipe for use as a child's standard output. Returns `None` if there is no pipe.
    pub(super) fn take(&mut self) -> Option<Stdio> {
        match self {
            Output::Stdout(_) => None,
            Output::Program { input, .. } => Some(input.take()?.into_inner().ok()?.into()),
        }
    }

    /// Flushes the output, and waits for the program to exit.
    pub(super) fn close(self) -> Outcome {
        match self {
            Output::Stdout(mut out) => Ok(out.flush()?),
            Output::Program { mut child, input } => {
                // A failed flush is ignored, because the program may exit before it has read
                // everything.
                drop(input);
                match child.wait()?.code() {
                    // `sh` has reported a missing program, which must not pass for success.
                    Some(127) => Err(Failure::silent(127)),
                    _ => Ok(()),
                }
            }
        }
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Output::Stdout(out) => out.write(bytes),
            Output::Program { input: Some(input), .. } => input.write(bytes),
            Output::Program { input: None, .. } => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Output::Stdout(out) => out.flush(),
            Output::Program { input, .. } => input.as_mut().map_or(Ok(()), Write::flush),
        }
    }
}
