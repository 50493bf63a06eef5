//! A line to be logged: its level, message and fields.

use std::panic::Location;

/// The level of a line, in etcd's order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Details for developers.
    Debug,
    /// Normal operation.
    Info,
    /// Something to look at.
    Warn,
    /// Something failed.
    Error,
    /// A panic in development.
    DPanic,
    /// The program panics.
    Panic,
    /// The program ends.
    Fatal,
}

impl Severity {
    /// Reads `--log-level`; the empty text is `info`.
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

    /// The word in a line.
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

/// A field's value in a [`Notice`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A text.
    Text(String),
    /// A list of texts.
    Texts(Vec<String>),
    /// A number.
    Number(u64),
}

/// A line to be logged once the log is open: what parsing the configuration has to say.
#[derive(Clone, Debug, PartialEq)]
pub struct Notice {
    /// The level.
    pub severity: Severity,
    /// The message.
    pub message: String,
    /// Names and values, in order.
    pub fields: Vec<(&'static str, Value)>,
    /// Where it was said.
    pub caller: &'static Location<'static>,
    /// Whether etcd says it before its log is configured: such a line goes to stderr as JSON.
    pub early: bool,
}

impl Notice {
    /// A line without fields, said here.
    #[track_caller]
    pub fn new(severity: Severity, message: impl Into<String>) -> Notice {
        let caller = Location::caller();
        Notice { severity, message: message.into(), fields: Vec::new(), caller, early: false }
    }

    /// Adds a text field.
    pub fn text(mut self, name: &'static str, value: impl Into<String>) -> Notice {
        self.fields.push((name, Value::Text(value.into())));
        self
    }

    /// Adds a field with a list of texts.
    pub fn texts(mut self, name: &'static str, values: Vec<String>) -> Notice {
        self.fields.push((name, Value::Texts(values)));
        self
    }

    /// Adds a field with a number.
    pub fn number(mut self, name: &'static str, value: u64) -> Notice {
        self.fields.push((name, Value::Number(value)));
        self
    }

    /// Marks the line as one from before the log is configured.
    pub fn early(mut self) -> Notice {
        self.early = true;
        self
    }
}
