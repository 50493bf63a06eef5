//! Formats bytes and times as text that is safe for a terminal.

use std::borrow::Cow;

use go_text::{
    quote::{is_printable, quote},
    time::rfc3339,
};

/// Returns whether the bytes are UTF-8 with only printable characters, tabs and newlines.
pub fn is_text(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| text.chars().all(is_text_char))
}

pub(super) fn is_text_char(c: char) -> bool {
    matches!(c, '\n' | '\t') || is_printable(c)
}

/// Formats a key for one line of a terminal. It is quoted with escapes unless it is printable.
pub fn key(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) if text.chars().all(is_printable) => Cow::Borrowed(text),
        _ => Cow::Owned(quote(bytes)),
    }
}

/// Encodes bytes in base64 with padding.
pub fn base64(bytes: &[u8]) -> String {
    let mut out = String::new();
    go_text::json::base64(&mut out, bytes);
    out
}

/// Formats a Unix time in RFC 3339. Returns `None` outside the years 0 to 9999.
pub(super) fn time(seconds: i64, nanos: i64, micros: bool) -> Option<String> {
    let fraction = u32::try_from(nanos).ok().filter(|nanos| *nanos < 1_000_000_000);
    match micros {
        true => rfc3339(seconds, Some(fraction? / 1000)),
        false => rfc3339(seconds, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_formatted_only_within_range() {
        for (seconds, text) in
            [(0, "1970-01-01T00:00:00Z"), (253_402_300_799, "9999-12-31T23:59:59Z")]
        {
            assert_eq!(time(seconds, 0, false).as_deref(), Some(text));
        }
        assert_eq!(time(1, 1500, true).as_deref(), Some("1970-01-01T00:00:01.000001Z"));
        assert_eq!(time(i64::MAX, 0, false), None);
        assert_eq!(time(i64::MIN, 0, false), None);
        assert_eq!(time(0, -1, true), None);
    }

    #[test]
    fn keys_stay_on_one_line() {
        assert_eq!(key(b"/registry/pods/a b"), "/registry/pods/a b");
        assert_eq!(key("/caf\u{e9}".as_bytes()), "/caf\u{e9}");
        assert_eq!(key(b"a\nb"), "\"a\\nb\"");
        assert_eq!(key(b"\x1b[2J"), "\"\\x1b[2J\"");
        assert_eq!(key(b"\xff"), "\"\\xff\"");
        assert_eq!(key("\u{202e}x".as_bytes()), "\"\\u202ex\"");
    }
}
