//! Log lines for a person to read: time, level, place, message and fields, on standard error.

use std::time::{SystemTime, UNIX_EPOCH};

use go_text::time::rfc3339;
use serde_json::Value;

/// Writes a line of level `info`. `place` is the file that speaks.
pub(crate) fn info(place: &str, message: &str, fields: &[(&str, Value)]) {
    line("info", place, message, fields);
}

/// Writes a line of level `warn`.
pub(crate) fn warn(place: &str, message: &str, fields: &[(&str, Value)]) {
    line("warn", place, message, fields);
}

/// Writes a line of level `error`.
pub(crate) fn error(place: &str, message: &str, fields: &[(&str, Value)]) {
    line("error", place, message, fields);
}

fn line(level: &str, place: &str, message: &str, fields: &[(&str, Value)]) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let now = rfc3339(now as i64, None).unwrap_or_default();
    let mut line = format!("{now}\t{level}\t{place}\t{message}");
    if !fields.is_empty() {
        let fields: Vec<String> =
            fields.iter().map(|(name, value)| format!("{name:?}: {}", spaced(value))).collect();
        line.push_str(&format!("\t{{{}}}", fields.join(", ")));
    }
    eprintln!("{line}");
}

/// JSON with a blank behind each comma of a list.
fn spaced(value: &Value) -> String {
    match value {
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(spaced).collect();
            format!("[{}]", items.join(", "))
        }
        other => other.to_string(),
    }
}
