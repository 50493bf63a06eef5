//! Parses numbers and booleans like Go's `strconv`, with the same errors.

use super::quote::quote;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NumberError {
    #[error("invalid syntax")]
    Syntax,
    #[error("value out of range")]
    Range,
}

impl NumberError {
    /// Returns the text that Go's `flag` package uses. `Display` gives that of `strconv`.
    pub fn flag_text(self) -> &'static str {
        match self {
            NumberError::Syntax => "parse error",
            NumberError::Range => "value out of range",
        }
    }
}

/// Parses an integer like Go's `ParseInt`. If `base` is 0, a prefix such as `0x` selects the base.
pub fn parse_int(text: &str, base: u32) -> Result<i64, String> {
    int(text, base).map_err(|why| failure("ParseInt", text, why))
}

/// Parses an unsigned integer of at most `max`, like Go's `ParseUint`.
pub fn parse_uint(text: &str, base: u32, max: u64) -> Result<u64, String> {
    uint(text, base, max).map_err(|why| failure("ParseUint", text, why))
}

/// Like [`parse_int`], but returns a typed error.
pub fn int(text: &str, base: u32) -> Result<i64, NumberError> {
    let (negative, digits) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    let limit = if negative { 1 << 63 } else { i64::MAX as u64 };
    let magnitude = uint(digits, base, limit)?.cast_signed();
    Ok(if negative { magnitude.wrapping_neg() } else { magnitude })
}

/// Like [`parse_uint`], but returns a typed error. As in Go, an overflow is reported even if an
/// invalid character follows.
pub fn uint(text: &str, base: u32, max: u64) -> Result<u64, NumberError> {
    let (radix, digits) = if base == 0 { split_base(text) } else { (base, text) };
    if digits.is_empty() {
        return Err(NumberError::Syntax);
    }
    let mut value: u64 = 0;
    for c in digits.chars().filter(|c| base != 0 || *c != '_') {
        let digit = c.to_digit(radix).ok_or(NumberError::Syntax)?;
        let next = value.checked_mul(radix.into()).and_then(|v| v.checked_add(digit.into()));
        value = next.filter(|value| *value <= max).ok_or(NumberError::Range)?;
    }
    if digits.contains('_') && !underscores_separate_digits(digits, digits.len() < text.len()) {
        return Err(NumberError::Syntax);
    }
    Ok(value)
}

/// Splits off a prefix `0x`, `0o`, `0b` or `0`, and returns the base and the digits.
fn split_base(text: &str) -> (u32, &str) {
    match text.as_bytes() {
        [b'0', b'x' | b'X', _, ..] => (16, &text[2..]),
        [b'0', b'o' | b'O', _, ..] => (8, &text[2..]),
        [b'0', b'b' | b'B', _, ..] => (2, &text[2..]),
        [b'0', _, ..] => (8, &text[1..]),
        _ => (10, text),
    }
}

/// Underscores are allowed between digits, and between a prefix and the first digit.
fn underscores_separate_digits(digits: &str, has_prefix: bool) -> bool {
    let begins_well = has_prefix || !digits.starts_with('_');
    begins_well && !digits.ends_with('_') && !digits.contains("__")
}

/// Strips a leading `0x` and a trailing comma from a hexadecimal ID. Other tools print the former,
/// and `awk '{print $1}'` leaves the latter when it reads etcdctl's lists.
pub fn hex_digits(text: &str) -> &str {
    let text = text.strip_suffix(',').unwrap_or(text);
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
    digits.filter(|digits| digits.starts_with(|c: char| c.is_ascii_hexdigit())).unwrap_or(text)
}

/// Parses `1`, `t`, `T`, `true`, `TRUE`, `True` and their opposites, like Go's `ParseBool`.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    truth(text).ok_or_else(|| failure("ParseBool", text, NumberError::Syntax))
}

/// Like [`parse_bool`], but without an error text.
pub fn truth(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

fn failure(function: &str, text: &str, why: NumberError) -> String {
    format!("strconv.{function}: parsing {}: {why}", quote(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_may_be_written_with_0x() {
        for (text, digits) in [
            ("0x1f", "1f"),
            ("1f,", "1f"),
            ("0Xa", "a"),
            ("1f", "1f"),
            ("0x", "0x"),
            ("0x-1", "0x-1"),
        ] {
            assert_eq!(hex_digits(text), digits);
        }
    }

    #[test]
    fn a_prefix_chooses_the_base() {
        let cases: &[(&str, Result<u64, NumberError>)] = &[
            ("0", Ok(0)),
            ("10", Ok(10)),
            ("010", Ok(8)),
            ("0x1F", Ok(31)),
            ("0o17", Ok(15)),
            ("0b101", Ok(5)),
            ("1_000", Ok(1000)),
            ("0x_ff", Ok(255)),
            ("0_7", Ok(7)),
            ("1__0", Err(NumberError::Syntax)),
            ("_1", Err(NumberError::Syntax)),
            ("1_", Err(NumberError::Syntax)),
            ("", Err(NumberError::Syntax)),
            ("0x", Err(NumberError::Syntax)),
            ("+5", Err(NumberError::Syntax)),
            ("-1", Err(NumberError::Syntax)),
            ("08", Err(NumberError::Syntax)),
            (" 1", Err(NumberError::Syntax)),
            ("1.0", Err(NumberError::Syntax)),
            ("18446744073709551615", Ok(u64::MAX)),
            ("18446744073709551616", Err(NumberError::Range)),
        ];
        for (text, want) in cases {
            assert_eq!(uint(text, 0, u64::MAX), *want, "{text:?}");
        }
        assert_eq!(uint("4294967296", 0, u64::from(u32::MAX)), Err(NumberError::Range));
    }

    #[test]
    fn integers_and_their_errors() {
        assert_eq!(parse_int("-9223372036854775808", 10), Ok(i64::MIN));
        assert_eq!(parse_int("7fffffffffffffff", 16), Ok(i64::MAX));
        assert_eq!(int("-9223372036854775809", 0), Err(NumberError::Range));
        assert_eq!(int("+7", 0), Ok(7));
        assert_eq!(
            parse_int("x", 10),
            Err("strconv.ParseInt: parsing \"x\": invalid syntax".to_owned())
        );
        assert_eq!(
            parse_int("9223372036854775808", 10),
            Err("strconv.ParseInt: parsing \"9223372036854775808\": value out of range".to_owned())
        );
        for bad in ["", "-", "1_0", "0x10", " 1", "é"] {
            assert!(parse_int(bad, 10).is_err(), "{bad}");
        }
        assert_eq!(parse_uint("ffffffffffffffff", 16, u64::MAX), Ok(u64::MAX));
        assert!(parse_uint("-1", 16, u64::MAX).unwrap_err().starts_with("strconv.ParseUint"));
    }

    #[test]
    fn truth() {
        assert_eq!(parse_bool("T"), Ok(true));
        assert_eq!(parse_bool("False"), Ok(false));
        assert_eq!(
            parse_bool("yes"),
            Err("strconv.ParseBool: parsing \"yes\": invalid syntax".to_owned())
        );
    }
}
