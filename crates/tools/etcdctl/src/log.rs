//! Lines about what goes wrong on the way, on standard error, in the JSON form of etcdctl's log.

use std::{
    fmt::{Debug, Write as _},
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

/// The name that the client's lines bear.
const CLIENT: &str = "etcd-client";

/// Writes one line.
pub(crate) fn line(level: &str, message: &str, fields: &[(&str, &str)]) {
    let mut text = String::new();
    json::object(&mut text, |o| {
        o.text_always("level", level);
        o.text_always("ts", &timestamp(SystemTime::now()));
        o.text_always("msg", message);
        for (name, value) in fields {
            o.text_always(name, value);
        }
    });
    text.push('\n');
    logging::to_stderr(&text);
}

/// Sends what the client library logs to standard error: `ETCD_CLIENT_DEBUG` names the level, else
/// notices and worse are shown.
pub(crate) fn install(debug: bool) {
    let level = match std::env::var("ETCD_CLIENT_DEBUG").as_deref() {
        Ok("debug") => Level::DEBUG,
        Ok("warn") => Level::WARN,
        Ok("error") => Level::ERROR,
        _ if debug => Level::DEBUG,
        _ => Level::INFO,
    };
    // A second command line in one process keeps the first one's level.
    let _ = tracing::subscriber::set_global_default(Lines { level });
}

/// Writes each event as a line.
struct Lines {
    level: Level,
}

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.level && metadata.target().starts_with("client")
    }

    fn event(&self, event: &Event<'_>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let mut text = String::new();
        json::object(&mut text, |o| {
            o.text_always("level", &event.metadata().level().as_str().to_lowercase());
            o.text_always("ts", &timestamp(SystemTime::now()));
            o.text_always("logger", CLIENT);
            o.text_always("msg", &fields.message);
            fields.others.iter().for_each(|(name, value)| value.write(o, name));
        });
        text.push('\n');
        logging::to_stderr(&text);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

enum Value {
    Text(String),
    Number(String),
}

impl Value {
    fn write(&self, o: &mut Object<'_>, name: &str) {
        match self {
            Value::Text(text) => o.text_always(name, text),
            Value::Number(number) => o.number_always(name, number),
        }
    }
}

#[derive(Default)]
struct Fields {
    message: String,
    others: Vec<(&'static str, Value)>,
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.others.push((field.name(), Value::Text(value.to_owned())));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.others.push((field.name(), Value::Number(value.to_string())));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.others.push((field.name(), Value::Number(value.to_string())));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let mut text = String::new();
        write!(text, "{value:?}").expect("a String takes everything");
        match field.name() {
            "message" => self.message = text,
            name => self.others.push((name, Value::Text(text))),
        }
    }
}

/// `2026-11-21T08:25:35.364551Z`.
pub(crate) fn timestamp(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = i64::try_from(since.as_secs()).unwrap_or_default();
    rfc3339(seconds, Some(since.subsec_micros())).unwrap_or_default()
}
