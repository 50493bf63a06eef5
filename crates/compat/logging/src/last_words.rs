//! The last lines of a process: they are written before it ends, for as long as that takes a
//! reasonable time. An output that takes nothing must not keep a process that is to end.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::PanicHookInfo;
use std::sync::OnceLock;
use std::time::Instant;

use super::encode::Format;
use super::logger::Logger;
use super::notice::Severity;
use super::output::stderr;
use super::queue::{Entry, PATIENCE};

/// The log of the process.
static INSTALLED: OnceLock<Logger> = OnceLock::new();

/// Waits until every line logged so far is written, or an output takes none for a second. To be
/// called before the process ends.
pub fn written() {
    let deadline = Instant::now() + PATIENCE;
    if let Some(logger) = INSTALLED.get() {
        logger.wait_written(deadline);
    }
    // Last: the journal's lines go there if the journal is gone.
    stderr().wait_written(deadline);
}

/// Writes a text that is no line of the log to stderr, behind the log's, and waits as [`written`]
/// does.
pub fn last_words(text: &str) {
    if !text.is_empty() {
        stderr().push(Entry::new(Severity::Fatal, None, text.to_owned()), Format::Json);
    }
    written();
}

/// Writes a line to stderr and waits as [`written`] does: for tools, whose lines stand between other
/// output.
pub fn to_stderr(line: &str) {
    stderr().push(Entry::new(Severity::Info, None, line.to_owned()), Format::Json);
    written();
}

/// Notes the log of the process. Panics go the same way as its lines from now on: the standard
/// library would wait for stderr for ever, and the process, which is of no use any more, with it.
pub(super) fn install(logger: &Logger) {
    if INSTALLED.set(logger.clone()).is_ok() {
        std::panic::set_hook(Box::new(|info| last_words(&report(info))));
    }
}

/// What the standard library says of a panic.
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
