//! The `tracing` layer that turns events into log lines.

use std::fmt::{self, Debug};
use std::time::SystemTime;

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use super::encode::{Format, Head, Line};
use super::logger::Logger;
use super::notice::Severity;

/// The prefix of a `tracing` target that names a logger, as in `logger:raft`.
pub const LOGGER_PREFIX: &str = "logger:";

/// Libraries whose events below the warning level describe their internals and are never logged.
const CHATTY: [&str; 8] =
    ["h2", "hyper", "hyper_util", "mio", "rustls", "tokio_util", "tonic", "tower"];

/// Logs every event at or above the configured level, and ignores spans.
pub struct LogLayer {
    logger: Logger,
}

impl LogLayer {
    pub(super) fn new(logger: Logger) -> LogLayer {
        LogLayer { logger }
    }
}

impl<S: Subscriber> Layer<S> for LogLayer {
    fn enabled(&self, metadata: &Metadata<'_>, _context: Context<'_, S>) -> bool {
        // An error event may have `severity = "fatal"`, which is known only once its fields are
        // visited.
        let lowest = self.logger.0.lowest.min(Severity::Error);
        let krate = metadata.target().split("::").next().unwrap_or_default();
        let severity = severity(metadata.level());
        metadata.is_event()
            && severity.is_some_and(|severity| {
                severity >= lowest && (severity >= Severity::Warn || !CHATTY.contains(&krate))
            })
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(match self.logger.0.lowest {
            Severity::Debug => LevelFilter::DEBUG,
            Severity::Info => LevelFilter::INFO,
            Severity::Warn => LevelFilter::WARN,
            _ => LevelFilter::ERROR,
        })
    }

    fn on_event(&self, event: &Event<'_>, _context: Context<'_, S>) {
        let metadata = event.metadata();
        let core = &self.logger.0;
        let fields = Fields::of(event, core.format).filter(|it| it.severity >= core.lowest);
        let Some(Fields { line, message, severity }) = fields else { return };
        let logger = metadata.target().strip_prefix(LOGGER_PREFIX).unwrap_or_default();
        let caller = metadata.file().zip(metadata.line());
        let at = SystemTime::now();
        core.finish(&Head { severity, at, logger, caller, message: &message }, line);
    }
}

/// Maps a `tracing` level to etcd's, which has no equivalent of `TRACE`.
fn severity(level: &Level) -> Option<Severity> {
    Some(match *level {
        Level::ERROR => Severity::Error,
        Level::WARN => Severity::Warn,
        Level::INFO => Severity::Info,
        Level::DEBUG => Severity::Debug,
        _ => return None,
    })
}

pub(super) struct Fields {
    pub(super) line: Line,
    pub(super) message: String,
    pub(super) severity: Severity,
}

impl Fields {
    /// Returns `None` for an event whose level etcd lacks.
    pub(super) fn of(event: &Event<'_>, format: Format) -> Option<Fields> {
        let severity = severity(event.metadata().level())?;
        let mut fields = Fields { line: Line::new(format), message: String::new(), severity };
        event.record(&mut fields);
        Some(fields)
    }
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.message = value.to_string(),
            "severity" if self.severity == Severity::Error => {
                self.severity = Severity::parse(value).unwrap_or(Severity::Error);
            }
            name => self.line.text(name, value),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        let mut text = value.to_string();
        let mut source = value.source();
        while let Some(cause) = source {
            text.push_str(&format!(": {cause}"));
            source = cause.source();
        }
        self.record_str(field, &text);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.line.raw(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.line.raw(field.name(), value);
    }

    fn record_i128(&mut self, field: &Field, value: i128) {
        self.line.raw(field.name(), value);
    }

    fn record_u128(&mut self, field: &Field, value: u128) {
        self.line.raw(field.name(), value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.line.raw(field.name(), value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.line.float(field.name(), value);
    }
}

impl fmt::Debug for LogLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogLayer").finish_non_exhaustive()
    }
}
