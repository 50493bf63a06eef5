//! An open log: what decides whether a line is written, in which form, and where.

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use go_text::quote::quote;

use super::encode::{Format, Head, Line};
use super::notice::{Notice, Severity, Value};
use super::output::Outputs;
use super::queue::Entry;
use super::rotate_options::Options;
use super::sample::Sampler;
use crate::settings::LogConfig;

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
    /// Opens the outputs. The error is etcd's.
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

    /// The log from before the configuration is known: JSON from level info on stderr.
    pub fn stderr() -> Logger {
        Logger(Arc::new(Core {
            lowest: Severity::Info,
            format: Format::Json,
            outputs: Outputs::stderr(),
            sampler: Sampler::new(),
        }))
    }

    /// Writes one line.
    pub fn write(&self, notice: &Notice) {
        if notice.severity < self.0.lowest {
            return;
        }
        let mut line = Line::new(self.0.format);
        for (name, value) in &notice.fields {
            match value {
                Value::Text(text) => line.text(name, text),
                Value::Texts(texts) => line.texts(name, texts),
                Value::Number(number) => line.raw(name, number),
            }
        }
        let Notice { severity, message, caller, .. } = notice;
        let caller = Some((caller.file(), caller.line()));
        let at = SystemTime::now();
        self.0.finish(&Head { severity: *severity, at, logger: "", caller, message }, line);
    }

    /// Waits until every line is written, but not beyond `deadline`.
    pub fn wait_written(&self, deadline: Instant) {
        self.0.outputs.wait_written(deadline);
    }
}

impl Core {
    /// Writes a line, unless too many have said the same.
    pub(super) fn finish(&self, head: &Head<'_>, line: Line) {
        if self.sampler.admits(head.severity, head.message, head.at) {
            let file = head.caller.map(|(file, _)| file);
            self.outputs.write(Entry::new(head.severity, file, line.finish(head)), self.format);
        }
    }
}
