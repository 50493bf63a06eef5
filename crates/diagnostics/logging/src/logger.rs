//! The logger, which filters lines by level, formats them and passes them to its outputs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use go_text::quote::quote;

use super::encode::{Format, Head, Line};
use super::notice::{Notice, Severity};
use super::output::Outputs;
use super::queue::Entry;
use super::rotate_options::Options;
use super::sample::Sampler;
use crate::settings::LogConfig;

static LOGGED: AtomicU64 = AtomicU64::new(0);

/// Returns the number of lines that the loggers of this process have passed to their outputs.
pub fn lines_logged() -> u64 {
    LOGGED.load(Ordering::Relaxed)
}

/// An open log. Clones write to the same outputs.
#[derive(Clone)]
pub struct Logger(pub(super) Arc<Core>);

pub(super) struct Core {
    pub(super) lowest: Severity,
    pub(super) format: Format,
    outputs: Outputs,
    sampler: Sampler,
}

impl Logger {
    /// Opens the configured outputs. Errors have etcd's texts.
    pub fn open(config: &LogConfig) -> Result<Logger, String> {
        let lowest = Severity::parse(&config.level)
            .ok_or_else(|| format!("unrecognized level: {}", quote(&config.level)))?;
        let format = Format::parse(&config.format)?;
        let rotation = match config.rotation {
            true => Some(Options::parse(&config.rotation_json)?),
            false => None,
        };
        let outputs = Outputs::open(&config.outputs, rotation.as_ref())?;
        Ok(Logger(Arc::new(Core { lowest, format, outputs, sampler: Sampler::new() })))
    }

    /// Returns the logger that is used until the configuration is loaded: JSON on stderr, at level
    /// `info`.
    pub fn stderr() -> Logger {
        Logger(Arc::new(Core {
            lowest: Severity::Info,
            format: Format::Json,
            outputs: Outputs::stderr(),
            sampler: Sampler::new(),
        }))
    }

    pub fn write(&self, notice: &Notice) {
        if notice.severity >= self.0.lowest {
            self.0.finish(&notice.head(), notice.line(self.0.format));
        }
    }

    /// Waits until every queued line is written, or until `deadline`.
    pub fn wait_written(&self, deadline: Instant) {
        self.0.outputs.wait_written(deadline);
    }
}

impl Core {
    /// Queues a line for all outputs, unless sampling drops it.
    pub(super) fn finish(&self, head: &Head<'_>, line: Line) {
        if self.sampler.admits(head.severity, head.message, head.at) {
            let file = head.caller.map(|(file, _)| file);
            self.outputs.write(Entry::new(head.severity, file, line.finish(head)), self.format);
            LOGGED.fetch_add(1, Ordering::Relaxed);
        }
    }
}
