//! Formats JSON strings and times as Go does.

use go_text::{
    json::{self, Escapes},
    moment,
};

pub const SECOND_NS: i64 = 1_000_000_000;

/// Appends a JSON string.
pub fn push_string(out: &mut String, text: &str) {
    json::string(out, text, Escapes::V2_STORE);
}

/// Converts bytes to a string. Each invalid byte becomes U+FFFD, as in Go's JSON.
pub fn from_bytes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    text
}

/// Formats nanoseconds since 1970 as a UTC time.
pub fn time(unix_ns: i64) -> String {
    moment::format(unix_ns)
}

/// Parses a time into nanoseconds since 1970. Returns `None` if it is invalid or does not fit in 64
/// bits, like Go's zero time.
pub fn parse_time(text: &str) -> Option<i64> {
    i64::try_from(moment::parse(text)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_utf8_is_replaced_byte_by_byte() {
        assert_eq!(from_bytes(b"a\xff\xfe\xc3b"), "a\u{fffd}\u{fffd}\u{fffd}b");
    }

    #[test]
    fn times_beyond_64_bits_are_none() {
        assert_eq!(parse_time("2000-02-29T00:00:00.5Z"), Some(951_782_400_500_000_000));
        assert_eq!(parse_time("0001-01-01T00:00:00Z"), None);
    }
}
