//! Log levels, and log lines that are built without `tracing`.

use std::{panic::Location, time::SystemTime};

use crate::{
    encode::{Format, Head, Line},
    redact,
};

/// A log level. The levels and their order are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Debug,
    Info,
    Warn,
    Error,
    /// zap's level that panics only in development builds.
    DPanic,
    Panic,
    Fatal,
}

impl Severity {
    /// Parses `--log-level`. An empty string means `info`.
    pub fn parse(text: &str) -> Option<Severity> {
        Some(match text.to_ascii_lowercase().as_str() {
            "debug" => Severity::Debug,
            "" | "info" => Severity::Info,
            "warn" | "warning" => Severity::Warn,
            "error" => Severity::Error,
            "dpanic" => Severity::DPanic,
            "panic" => Severity::Panic,
            "fatal" => Severity::Fatal,
            _ => return None,
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Severity::Debug => "debug",
            Severity::Info => "info",
            Severity::Warn => "warn",
            Severity::Error => "error",
            Severity::DPanic => "dpanic",
            Severity::Panic => "panic",
            Severity::Fatal => "fatal",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Text(String),
    Texts(Vec<String>),
    /// A number or a boolean, which has no quotes.
    Plain(String),
}

/// How much a warning about the configuration matters to an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concern {
    /// Every setting is in effect. The warning is about a default or a deliberate choice.
    Advice,
    /// A setting has no effect, which is probably harmless.
    Ignored,
    /// Something that the user evidently wanted, and that matters, is not in effect. A healthy
    /// setup never has one.
    Mistake,
}

/// The fields that may quote the value of any setting.
const QUOTING: [&str; 5] = ["args", "error", "taken-as", "value", "variable-value"];

/// A line that a tool prints, or one about the configuration, which waits until the logger is open.
#[derive(Clone, Debug, PartialEq)]
pub struct Notice {
    pub severity: Severity,
    pub concern: Concern,
    /// A fixed text. It may name a setting, but its value belongs in a field.
    pub message: String,
    pub fields: Vec<(&'static str, Value)>,
    pub caller: &'static Location<'static>,
    /// Whether etcd logs this line before it configures its logger. It then goes to stderr as JSON.
    pub early: bool,
}

impl Notice {
    /// Creates a notice without fields, attributed to the caller.
    #[track_caller]
    pub fn new(severity: Severity, message: impl Into<String>) -> Notice {
        Notice {
            severity,
            concern: Concern::Advice,
            message: message.into(),
            fields: Vec::new(),
            caller: Location::caller(),
            early: false,
        }
    }

    #[track_caller]
    pub fn info(message: impl Into<String>) -> Notice {
        Notice::new(Severity::Info, message)
    }

    /// Creates a notice at the level `warn`.
    #[track_caller]
    pub fn warning(concern: Concern, message: impl Into<String>) -> Notice {
        Notice { concern, ..Notice::new(Severity::Warn, message) }
    }

    /// Formats the fields as `name=value, name=value`, for a report that may be published. Fields
    /// that could hold a secret are left out.
    pub fn evidence(&self) -> String {
        let shown = self.fields.iter().filter(|(name, _)| !QUOTING.contains(name));
        let pairs = shown.map(|(name, value)| {
            let text = match value {
                Value::Text(text) => redact::for_report(name, text),
                Value::Texts(texts) => redact::for_report(name, &texts.join(",")),
                Value::Plain(text) => text.clone(),
            };
            format!("{name}={text}")
        });
        pairs.collect::<Vec<_>>().join(", ")
    }

    pub fn text(mut self, name: &'static str, value: impl Into<String>) -> Notice {
        self.fields.push((name, Value::Text(value.into())));
        self
    }

    pub fn texts(mut self, name: &'static str, values: Vec<String>) -> Notice {
        self.fields.push((name, Value::Texts(values)));
        self
    }

    pub fn plain(mut self, name: &'static str, value: impl ToString) -> Notice {
        self.fields.push((name, Value::Plain(value.to_string())));
        self
    }

    pub fn early(mut self) -> Notice {
        self.early = true;
        self
    }

    pub(crate) fn head(&self) -> Head<'_> {
        let Notice { severity, message, caller, .. } = self;
        let caller = Some((caller.file(), caller.line()));
        Head { severity: *severity, at: SystemTime::now(), logger: "", caller, message }
    }

    pub(crate) fn line(&self, format: Format) -> Line {
        let mut line = Line::new(format);
        for (name, value) in &self.fields {
            match value {
                Value::Text(text) => line.text(name, text),
                Value::Texts(texts) => line.texts(name, texts),
                Value::Plain(text) => line.raw(name, text),
            }
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evidence_has_the_fields_without_values_and_credentials() {
        let notice = Notice::warning(Concern::Ignored, "text")
            .text("key", "a.b")
            .text("value", "hunter2")
            .texts("args", vec!["hunter2".into()])
            .texts("entry", vec!["x".into(), "http://u:hunter2@h".into()])
            .plain("line", 3);
        assert_eq!(notice.evidence(), "key=a.b, entry=x,http://[redacted]@h, line=3");
        assert_eq!((notice.severity, notice.caller.file()), (Severity::Warn, file!()));
    }
}
