//! Flushes the log before the process exits or after a panic. The wait is bounded, so that a
//! blocked output cannot keep the process alive.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::PanicHookInfo;
use std::sync::OnceLock;
use std::time::Instant;

use super::encode::Format;
use super::logger::Logger;
use super::notice::Severity;
use super::output::stderr;
use super::queue::{Entry, PATIENCE};

static INSTALLED: OnceLock<Logger> = OnceLock::new();

/// Waits up to a second until all lines logged so far are written. Call it before the process
/// exits.
pub fn written() {
    let deadline = Instant::now() + PATIENCE;
    if let Some(logger) = INSTALLED.get() {
        logger.wait_written(deadline);
    }
    // Stderr is flushed last, because lines that the journal rejects are redirected there.
    stderr().wait_written(deadline);
}

/// Writes plain text to stderr after the queued log lines, and then waits like [`written`].
pub fn last_words(text: &str) {
    if !text.is_empty() {
        stderr().push(Entry::new(Severity::Fatal, None, text.to_owned()), Format::Json);
    }
    written();
}

/// Writes a line to stderr and waits like [`written`], which keeps it in order with a tool's other
/// output.
pub fn to_stderr(line: &str) {
    stderr().push(Entry::new(Severity::Info, None, line.to_owned()), Format::Json);
    written();
}

/// Registers the logger of the process, and routes panic messages through the stderr queue. The
/// default panic hook would block forever on a stalled stderr, and keep the failed process alive.
pub(super) fn install(logger: &Logger) {
    if INSTALLED.set(logger.clone()).is_ok() {
        std::panic::set_hook(Box::new(|info| last_words(&report(info))));
    }
}

/// Formats a panic like the default hook.
fn report(info: &PanicHookInfo<'_>) -> String {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("<unnamed>");
    let trace = Backtrace::capture();
    let trace = match trace.status() {
        BacktraceStatus::Captured => format!("stack backtrace:\n{trace}"),
        _ => "note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace".into(),
    };
    format!("\nthread '{name}' {info}\n{trace}\n")
}
