//! etcd's log lines, written by whatever the program says through `tracing`.
//!
//! A line has `level`, `ts`, `logger`, `caller`, `msg` and then the fields, as JSON or in the
//! console form. What `tracing` has no word for:
//! - a target that starts with [`LOGGER_PREFIX`] names the logger: `target: "logger:raft"`;
//! - an error with the field `severity = "fatal"` (or `dpanic`, `panic`) has that level;
//! - a list of texts is given as `%logging::strings(&list)`;
//! - a duration in Go's form is a [`go_text::duration::GoDuration`] given with `%`.
//!
//! Of equal lines, the first hundred of a second are written and then every hundredth.
//!
//! Who logs never waits for an output ([`queue`]). What ends the process ends it through
//! [`last_words`], [`written`] or [`fatal!`](crate::fatal), so that the last lines are not lost.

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

use std::time::SystemTime;

pub use journal::JOURNAL;
pub use last_words::{last_words, to_stderr, written};
pub use layer::{LOGGER_PREFIX, LogLayer};
pub use logger::Logger;
pub use notice::{Notice, Severity, Value};
pub use queue::{PATIENCE, lines_lost};
pub use rotate::Rotating;
pub use settings::LogConfig;

/// Checks a value of `--log-rotation-config-json`. The error is etcd's.
pub fn check_rotation(json: &str) -> Result<(), String> {
    rotate_options::Options::parse(json).map(drop)
}

/// Like [`check_rotation`], but also refuses the unknown names and negative numbers that etcd ignores.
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

/// A time as the log writes it.
pub fn timestamp(time: SystemTime) -> String {
    let mut text = String::new();
    timestamp::write_timestamp(&mut text, time);
    text
}

impl Logger {
    /// A layer that writes `tracing` events to this log.
    pub fn layer(&self) -> LogLayer {
        LogLayer::new(self.clone())
    }

    /// Makes this log the one of the whole process, and has panics told without waiting for ever.
    /// Does nothing when there is one already.
    pub fn install(&self) {
        use tracing_subscriber::prelude::*;
        last_words::install(self);
        let subscriber = tracing_subscriber::registry().with(self.layer());
        let _already_installed = tracing::subscriber::set_global_default(subscriber);
    }
}

/// Shows a list of texts so that the log writes it as a list: `urls = %strings(&urls)`.
pub fn strings<T: AsRef<str>>(texts: &[T]) -> impl std::fmt::Display + use<T> {
    let texts: Vec<&str> = texts.iter().map(AsRef::as_ref).collect();
    let json = serde_json::to_string(&texts).expect("a list of texts is JSON");
    format!("{}{json}", encode::LIST_MARK)
}

/// Logs a line of level fatal and ends the process with status 1, as etcd does where it cannot go
/// on.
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
