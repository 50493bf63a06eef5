//! JSON strings and times as Go writes them.

use go_text::{
    json::{self, Escapes},
    moment,
};

/// A second, in the unit of all times here.
pub const SECOND_NS: i64 = 1_000_000_000;

/// Appends a JSON string.
pub fn push_string(out: &mut String, text: &str) {
    json::string(out, text, Escapes::V2_STORE);
}

/// Bytes as text: each byte that is no part of a character becomes U+FFFD, as in Go's JSON.
pub fn from_bytes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    text
}

/// A time in UTC, given in nanoseconds since 1970.
pub fn time(unix_ns: i64) -> String {
    moment::format(unix_ns)
}

/// Reads a time, in nanoseconds since 1970. `None` for anything else, and for what 64 bits of nanoseconds do not reach, such as
/// Go's year 1.
pub fn parse_time(text: &str) -> Option<i64> {
    i64::try_from(moment::parse(text)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_no_character_are_replaced() {
        assert_eq!(from_bytes(b"a\xff\xfe\xc3b"), "a\u{fffd}\u{fffd}\u{fffd}b");
    }

    #[test]
    fn times_beyond_64_bits_are_none() {
        assert_eq!(parse_time("2000-02-29T00:00:00.5Z"), Some(951_782_400_500_000_000));
        assert_eq!(parse_time("0001-01-01T00:00:00Z"), None);
    }
}
