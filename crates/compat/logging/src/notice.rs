//! Log levels, and log lines that are held until the logger has been opened.

use std::panic::Location;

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
    Number(u64),
}

/// A line that is logged later, once the logger is open. Parsing the configuration produces these.
#[derive(Clone, Debug, PartialEq)]
pub struct Notice {
    pub severity: Severity,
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
        let caller = Location::caller();
        Notice { severity, message: message.into(), fields: Vec::new(), caller, early: false }
    }

    pub fn text(mut self, name: &'static str, value: impl Into<String>) -> Notice {
        self.fields.push((name, Value::Text(value.into())));
        self
    }

    pub fn texts(mut self, name: &'static str, values: Vec<String>) -> Notice {
        self.fields.push((name, Value::Texts(values)));
        self
    }

    pub fn number(mut self, name: &'static str, value: u64) -> Notice {
        self.fields.push((name, Value::Number(value)));
        self
    }

    pub fn early(mut self) -> Notice {
        self.early = true;
        self
    }
}
