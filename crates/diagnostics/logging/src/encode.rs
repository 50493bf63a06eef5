//! Encodes a log line in etcd's JSON format, or in its console format, which ends with the fields
//! as JSON.

use std::fmt::Write as _;
use std::time::SystemTime;

use go_text::json::{self, Escapes};

use super::notice::Severity;
use super::timestamp::{write_rfc3339, write_timestamp};

/// Marks a string field whose remainder is a JSON list of strings. See [`crate::strings`].
pub(crate) const LIST_MARK: char = '\u{1}';

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Json,
    Console,
    /// The console format of etcdutl, whose times have whole seconds.
    Utility,
}

impl Format {
    /// Parses `--log-format`, with etcd's error text.
    pub(crate) fn parse(text: &str) -> Result<Format, String> {
        match text {
            "" | "json" => Ok(Format::Json),
            "console" => Ok(Format::Console),
            _ => Err(format!("unknown log format: {text}, supported values json, console")),
        }
    }
}

/// The parts of a line that precede its fields.
pub(crate) struct Head<'a> {
    pub(crate) severity: Severity,
    pub(crate) at: SystemTime,
    /// Empty for the root logger.
    pub(crate) logger: &'a str,
    pub(crate) caller: Option<(&'static str, u32)>,
    pub(crate) message: &'a str,
}

/// The encoded fields of a line that is being built.
pub(crate) struct Line {
    format: Format,
    fields: String,
}

impl Line {
    pub(crate) fn new(format: Format) -> Line {
        Line { format, fields: String::new() }
    }

    /// Adds a string field, or a list if the string starts with [`LIST_MARK`].
    pub(crate) fn text(&mut self, name: &str, text: &str) {
        let list = text.strip_prefix(LIST_MARK);
        match list.and_then(|json| serde_json::from_str::<Vec<String>>(json).ok()) {
            Some(texts) => self.texts(name, &texts),
            None => {
                self.key(name);
                write_quoted(&mut self.fields, text);
            }
        }
    }

    pub(crate) fn texts(&mut self, name: &str, texts: &[String]) {
        self.key(name);
        self.fields.push('[');
        for (at, text) in texts.iter().enumerate() {
            if at > 0 {
                self.fields.push_str(self.separator());
            }
            write_quoted(&mut self.fields, text);
        }
        self.fields.push(']');
    }

    /// Adds a number or a boolean, without quotes.
    pub(crate) fn raw(&mut self, name: &str, value: impl std::fmt::Display) {
        self.key(name);
        write!(self.fields, "{value}").expect("writing to a String cannot fail");
    }

    /// Adds a float. NaN and the infinities are written as strings, because JSON lacks them.
    pub(crate) fn float(&mut self, name: &str, value: f64) {
        if value.is_finite() {
            return self.raw(name, value);
        }
        let text = match value {
            v if v.is_nan() => "NaN",
            v if v > 0.0 => "+Inf",
            _ => "-Inf",
        };
        self.text(name, text);
    }

    /// Returns the complete line, including the newline.
    pub(crate) fn finish(self, head: &Head<'_>) -> String {
        let mut out = String::with_capacity(160 + self.fields.len());
        match self.format {
            Format::Json => self.finish_json(&mut out, head),
            Format::Console | Format::Utility => self.finish_console(&mut out, head),
        }
        out.push('\n');
        out
    }

    fn finish_json(&self, out: &mut String, head: &Head<'_>) {
        out.push_str("{\"level\":\"");
        out.push_str(head.severity.name());
        out.push_str("\",\"ts\":\"");
        write_timestamp(out, head.at);
        out.push('"');
        if !head.logger.is_empty() {
            out.push_str(",\"logger\":");
            write_quoted(out, head.logger);
        }
        if let Some((file, line)) = head.caller {
            out.push_str(",\"caller\":");
            write_quoted(out, &format!("{}:{line}", short_file(file)));
        }
        out.push_str(",\"msg\":");
        write_quoted(out, head.message);
        if !self.fields.is_empty() {
            out.push(',');
            out.push_str(&self.fields);
        }
        out.push('}');
    }

    fn finish_console(&self, out: &mut String, head: &Head<'_>) {
        let write_time =
            if self.format == Format::Utility { write_rfc3339 } else { write_timestamp };
        write_time(out, head.at);
        out.push('\t');
        out.push_str(head.severity.name());
        if !head.logger.is_empty() {
            out.push('\t');
            out.push_str(head.logger);
        }
        if let Some((file, line)) = head.caller {
            write!(out, "\t{}:{line}", short_file(file)).expect("writing to a String cannot fail");
        }
        out.push('\t');
        out.push_str(head.message);
        if !self.fields.is_empty() {
            write!(out, "\t{{{}}}", self.fields).expect("writing to a String cannot fail");
        }
    }

    fn key(&mut self, name: &str) {
        if !self.fields.is_empty() {
            self.fields.push_str(self.separator());
        }
        write_quoted(&mut self.fields, name);
        self.fields.push_str(if self.format == Format::Json { ":" } else { ": " });
    }

    fn separator(&self) -> &'static str {
        if self.format == Format::Json { "," } else { ", " }
    }
}

/// Shortens a source path to `directory/file`. The crate's directory is used instead of `src`.
pub(crate) fn short_file(path: &str) -> String {
    let mut parts = path.rsplit(['/', '\\']);
    let file = parts.next().unwrap_or_default();
    match parts.find(|part| *part != "src") {
        Some(dir) => format!("{dir}/{file}"),
        None => file.to_string(),
    }
}

fn write_quoted(out: &mut String, text: &str) {
    json::string(out, text, Escapes::LOG);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_is_shortened_to_its_directory_and_file() {
        assert_eq!(
            short_file("crates/server/member-runtime/src/threads/apply_loop.rs"),
            "threads/apply_loop.rs"
        );
        assert_eq!(short_file("crates/server/config/src/env.rs"), "config/env.rs");
        assert_eq!(short_file("main.rs"), "main.rs");
    }
}
