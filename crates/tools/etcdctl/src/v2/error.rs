//! The errors of the v2 client, with the messages and exit codes of etcdctl 3.4.

use std::{io::Write, process::ExitCode};

pub(crate) type Outcome = Result<(), Exit>;

/// The exit code and message of a failed command.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Exit {
    code: u8,
    /// The text for standard error, including newlines.
    message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Code {
    BadArgs = 1,
    /// No member can be reached.
    BadConnection = 2,
    /// The cluster rejected the request, or sent an invalid response.
    Server = 4,
    /// `cluster-health` found a member that is not healthy.
    NotHealthy = 5,
}

impl Exit {
    pub(crate) fn new(code: u8, message: String) -> Exit {
        Exit { code, message }
    }

    /// Prints the message, and returns the exit code.
    pub(crate) fn exit(self) -> ExitCode {
        // A failure to write to standard error cannot be reported.
        let _ = std::io::stderr().write_all(self.message.as_bytes());
        ExitCode::from(self.code)
    }

    /// Formats `Error:  why`, followed by the error of each member.
    pub(crate) fn error(code: Code, why: &Error) -> Exit {
        let mut message = format!("Error:  {why}\n");
        if let Error::Cluster(errors) = why {
            message += &format!("{}\n", details(errors));
        }
        Exit { code: code as u8, message }
    }

    /// Returns the failure for a missing argument.
    pub(crate) fn missing(what: &str) -> Exit {
        Exit { code: Code::BadArgs as u8, message: format!("Error:  {what}\n") }
    }

    /// Returns a failure with a one-line message and exit code 1.
    pub(crate) fn line(line: impl std::fmt::Display) -> Exit {
        Exit { code: 1, message: format!("{line}\n") }
    }
}

/// Converts an error from standard output. If the reader of a pipe has closed it, etcdctl exits
/// silently.
impl From<std::io::Error> for Exit {
    fn from(error: std::io::Error) -> Exit {
        match error.kind() {
            // The code that a shell reports for a process that SIGPIPE killed.
            std::io::ErrorKind::BrokenPipe => Exit { code: 141, message: String::new() },
            _ => Exit::line(format!("write to standard output: {error}")),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    /// `--total-timeout` has expired.
    #[error("context deadline exceeded")]
    Deadline,
    /// A connection could not be opened, or broke.
    #[error("{0}")]
    Connection(String),
    /// A member did not start its response within `--timeout`.
    #[error("exceeded header timeout")]
    HeaderTimeout,
    #[error("{0}")]
    Other(String),
    /// Every member that was tried failed.
    #[error("client: etcd cluster is unavailable or misconfigured{}", marked(.0))]
    Cluster(Vec<Error>),
    /// No member has published a client URL.
    #[error("client: no endpoints available")]
    NoEndpoints,
    /// A watch response ended without an event.
    #[error("client: response body is empty")]
    EmptyBody,
}

impl Error {
    pub(crate) fn other(text: impl Into<String>) -> Error {
        Error::Other(text.into())
    }

    /// Returns whether no member could be reached.
    pub(crate) fn is_connection(&self) -> bool {
        match self {
            Error::Deadline | Error::Connection(_) => true,
            Error::Cluster(errors) => errors.iter().all(Error::is_connection),
            _ => false,
        }
    }
}

fn details(errors: &[Error]) -> String {
    errors.iter().zip(0..).map(|(error, at)| format!("error #{at}: {error}\n")).collect()
}

fn marked(errors: &[Error]) -> String {
    errors.iter().zip(0..).map(|(error, at)| format!("; error #{at}: {error}\n")).collect()
}

/// Describes a JSON decoding error, approximately as Go does.
pub(crate) fn json_error(body: &[u8], error: &serde_json::Error) -> String {
    let body = String::from_utf8_lossy(body);
    let first = body.trim_start_matches([' ', '\t', '\r', '\n']).chars().next();
    match first {
        None => "unexpected end of JSON input".to_owned(),
        Some(c) if !("{[\"-tfn".contains(c) || c.is_ascii_digit()) => {
            format!("invalid character '{c}' looking for beginning of value")
        }
        _ if error.is_eof() => "unexpected end of JSON input".to_owned(),
        _ => format!("json: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_members_are_listed() {
        let refused = Error::Connection("dial tcp a: refused".to_owned());
        let cluster = Error::Cluster(vec![refused.clone(), Error::other("no")]);
        let text = "client: etcd cluster is unavailable or misconfigured; error #0: dial tcp a: \
                    refused\n; error #1: no\n";
        assert_eq!(cluster.to_string(), text);
        let failure = Exit::error(Code::Server, &cluster);
        let details = "error #0: dial tcp a: refused\nerror #1: no\n\n";
        assert_eq!(failure, Exit { code: 4, message: format!("Error:  {text}\n{details}") });
        assert!(!cluster.is_connection() && Error::Cluster(vec![refused]).is_connection());
    }

    #[test]
    fn invalid_json_gets_gos_error_messages() {
        for (body, text) in [
            ("", "unexpected end of JSON input"),
            (" page", "invalid character 'p' looking for beginning of value"),
            ("{", "unexpected end of JSON input"),
        ] {
            let error = serde_json::from_str::<serde_json::Value>(body).unwrap_err();
            assert_eq!(json_error(body.as_bytes(), &error), text);
        }
    }
}
