//! Writes the program's `tracing` events in etcd's log format.
//!
//! A line has `level`, `ts`, `logger`, `caller` and `msg`, followed by the event's fields, in the
//! JSON or console format. These conventions express what `tracing` lacks:
//! - A target that starts with [`LOGGER_PREFIX`] names the logger: `target: "logger:raft"`.
//! - An error with the field `severity = "fatal"` (or `dpanic`, `panic`) is logged at that level.
//! - A list of strings is passed as `%logging::strings(&list)`.
//! - A duration in Go's format is a [`go_text::duration::GoDuration`] passed with `%`.
//!
//! Repeated lines are sampled: each second, the first 100 are written and then every 100th.
//!
//! Logging never blocks on an output ([`queue`]). Code that exits the process must therefore call
//! [`last_words`], [`written`] or [`fatal!`](crate::fatal), or the last lines may be lost.

#![forbid(unsafe_code)]

mod encode;
mod journal;
mod last_words;
mod layer;
mod line_file;
mod logger;
mod notice;
mod output;
mod queue;
pub mod redact;
mod rotate;
mod rotate_options;
mod sample;
mod settings;
mod timestamp;
mod tool;

use std::time::SystemTime;

pub use journal::JOURNAL;
pub use last_words::{last_words, to_stderr, written};
pub use layer::{LOGGER_PREFIX, LogLayer};
pub use logger::{Logger, lines_logged};
pub use notice::{Concern, Notice, Severity, Value};
pub use queue::{PATIENCE, lines_lost};
pub use rotate::Rotating;
pub use settings::LogConfig;
pub use timestamp::unknown_zone;
pub use tool::print_client_events;

/// Validates `--log-rotation-config-json`, with etcd's error texts.
pub fn check_rotation(json: &str) -> Result<(), String> {
    rotate_options::Options::parse(json).map(drop)
}

/// Like [`check_rotation`], but also refuses the unknown names and negative numbers that etcd
/// ignores.
pub fn check_rotation_strictly(json: &str) -> Result<(), String> {
    const NAMES: [&str; 5] = ["maxsize", "maxage", "maxbackups", "localtime", "compress"];
    check_rotation(json)?;
    let fields: serde_json::Map<_, _> = serde_json::from_str(json).unwrap_or_default();
    for (name, value) in &fields {
        if !NAMES.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            return Err(format!("unknown setting {name:?}: expected {}", NAMES.join(", ")));
        }
        if value.as_i64().is_some_and(i64::is_negative) {
            return Err(format!("{name} must not be negative"));
        }
    }
    Ok(())
}

/// Formats a time like the `ts` field of a log line.
pub fn timestamp(time: SystemTime) -> String {
    let mut text = String::new();
    timestamp::write_timestamp(&mut text, time);
    text
}

impl Logger {
    /// Returns a layer that writes `tracing` events to this log.
    pub fn layer(&self) -> LogLayer {
        LogLayer::new(self.clone())
    }

    /// Makes this the global logger, and installs a panic hook that cannot block forever. Does
    /// nothing if a logger is already installed.
    pub fn install(&self) {
        use tracing_subscriber::prelude::*;
        last_words::install(self);
        let subscriber = tracing_subscriber::registry().with(self.layer());
        let _already_installed = tracing::subscriber::set_global_default(subscriber);
    }
}

/// Formats strings so that the log writes them as a JSON list: `urls = %strings(&urls)`.
pub fn strings<T: AsRef<str>>(texts: &[T]) -> impl std::fmt::Display + use<T> {
    let texts: Vec<&str> = texts.iter().map(AsRef::as_ref).collect();
    let json = serde_json::to_string(&texts).expect("a list of texts is JSON");
    format!("{}{json}", encode::LIST_MARK)
}

/// Logs a line at level `fatal`, flushes the log and exits with status 1, as etcd does.
#[macro_export]
macro_rules! fatal {
    ($($arg:tt)+) => {{
        ::tracing::error!(severity = "fatal", $($arg)+);
        $crate::written();
        ::std::process::exit(1)
    }};
}

#[cfg(test)]
mod tests;
