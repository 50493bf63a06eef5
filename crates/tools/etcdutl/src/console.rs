//! Writes log lines to standard error in the console format of etcd's etcdutl: time, level, caller,
//! message and fields.

use std::time::{SystemTime, UNIX_EPOCH};

use go_text::time::rfc3339;
use serde_json::Value;

/// `place` is the source file that is shown as the caller.
pub(crate) fn info(place: &str, message: &str, fields: &[(&str, Value)]) {
    line("info", place, message, fields);
}

pub(crate) fn warn(place: &str, message: &str, fields: &[(&str, Value)]) {
    line("warn", place, message, fields);
}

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

/// Formats JSON with a space after each comma in a list.
fn spaced(value: &Value) -> String {
    match value {
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(spaced).collect();
            format!("[{}]", items.join(", "))
        }
        other => other.to_string(),
    }
}
