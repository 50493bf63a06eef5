//! How a command ends: exit codes, and what is said on standard error.

use std::{error::Error, fmt, io, process::ExitCode};

/// How a command ended.
pub type Outcome = Result<(), Failure>;

/// Exit codes of etcdctl and etcdutl.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Code {
    /// Any failure without a code of its own.
    Error = 1,
    /// No usable connection.
    BadConnection = 2,
    /// Unusable standard input of `txn` and `watch`.
    InvalidInput = 3,
    /// A known flag with a value that is not supported.
    BadFeature = 4,
    /// The command was stopped.
    Interrupted = 5,
    /// Unusable arguments.
    BadArgs = 128,
}

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    code: u8,
    message: String,
}

impl Failure {
    /// A failure with this code and message.
    pub fn new(code: Code, message: impl ToString) -> Failure {
        Failure { code: code as u8, message: message.to_string() }
    }

    /// A failure without a code of its own.
    pub fn error(message: impl ToString) -> Failure {
        Failure::new(Code::Error, message)
    }

    /// A failure about which all was said.
    pub fn silent(code: u8) -> Failure {
        Failure { code, message: String::new() }
    }

    /// Unusable arguments.
    pub fn bad_args(message: impl ToString) -> Failure {
        Failure::new(Code::BadArgs, message)
    }

    /// A value that is not supported.
    pub fn bad_feature(message: impl ToString) -> Failure {
        Failure::new(Code::BadFeature, message)
    }

    /// Says what is left to say on standard error; the exit code of the process.
    pub fn exit(&self) -> ExitCode {
        if !self.message.is_empty() {
            eprintln!("Error: {self}");
        }
        ExitCode::from(self.code)
    }

    /// The failure with another exit code.
    pub fn with_code(self, code: u8) -> Failure {
        Failure { code, ..self }
    }

    /// The exit code.
    pub fn code(&self) -> u8 {
        self.code
    }

    /// The text after `Error: `; empty when all was said.
    pub fn message(&self) -> &str {
        &self.message
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Any error is a failure. One of standard output is taken for what it is: when a pipe's reader goes,
/// the tool ends quietly.
impl<E: Error + 'static> From<E> for Failure {
    fn from(error: E) -> Failure {
        match (&error as &dyn Error).downcast_ref::<io::Error>() {
            // What a shell reports of a process that SIGPIPE ended.
            Some(error) if error.kind() == io::ErrorKind::BrokenPipe => Failure::silent(141),
            Some(error) => Failure::error(format!("write to standard output: {error}")),
            None => Failure::error(error),
        }
    }
}
