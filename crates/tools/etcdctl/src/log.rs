//! Writes log messages to standard error, in the JSON format of etcd's etcdctl.

use std::{
    fmt::Debug,
    time::{SystemTime, UNIX_EPOCH},
};

use go_text::{
    json::{self, Object},
    time::rfc3339,
};
use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    span,
};

/// The logger name in the client library's messages.
const CLIENT: &str = "etcd-client";

/// Writes a line that starts with the level and the time, followed by what `rest` adds.
fn write(level: &str, rest: impl FnOnce(&mut Object<'_>)) {
    let mut text = String::new();
    json::object(&mut text, |o| {
        o.text_always("level", level);
        o.text_always("ts", &timestamp(SystemTime::now()));
        rest(o);
    });
    text.push('\n');
    logging::to_stderr(&text);
}

pub(crate) fn line(level: &str, message: &str, fields: &[(&str, &str)]) {
    write(level, |o| {
        o.text_always("msg", message);
        fields.iter().for_each(|(name, value)| o.text_always(name, value));
    });
}

/// Sends the client library's log messages to standard error. `ETCD_CLIENT_DEBUG` sets the level,
/// which defaults to info.
pub(crate) fn install(debug: bool) {
    let level = match std::env::var("ETCD_CLIENT_DEBUG").as_deref() {
        Ok("debug") => Level::DEBUG,
        Ok("warn") => Level::WARN,
        Ok("error") => Level::ERROR,
        _ if debug => Level::DEBUG,
        _ => Level::INFO,
    };
    // If a process runs several command lines, the first one determines the level.
    let _ = tracing::subscriber::set_global_default(Lines { level });
}

/// Writes each event as a line of JSON.
struct Lines {
    level: Level,
}

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.level && metadata.target().starts_with("client")
    }

    fn event(&self, event: &Event<'_>) {
        write(&event.metadata().level().as_str().to_lowercase(), |o| {
            o.text_always("logger", CLIENT);
            event.record(&mut Fields(o));
        });
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// Adds the fields of an event to a line. The macros of `tracing` record the message first.
struct Fields<'a, 'b>(&'a mut Object<'b>);

impl Visit for Fields<'_, '_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.text_always(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.number_always(field.name(), value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.number_always(field.name(), value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let name = if field.name() == "message" { "msg" } else { field.name() };
        self.0.text_always(name, &format!("{value:?}"));
    }
}

/// Formats a time as in `2026-11-21T08:25:35.364551Z`.
pub(crate) fn timestamp(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = i64::try_from(since.as_secs()).unwrap_or_default();
    rfc3339(seconds, Some(since.subsec_micros())).unwrap_or_default()
}
