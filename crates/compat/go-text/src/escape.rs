//! Percent-encoding of URLs, like Go's `net/url`.

use super::quote::quote;

/// The part of a URL, which determines the characters that are escaped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// A user name or password.
    User,
    /// A host, with its port.
    Host,
    /// The zone of an IPv6 address.
    Zone,
    Path,
    /// A name or value in a query or form. A space is written as `+`.
    Query,
    Fragment,
}

fn must_escape(byte: u8, part: Part) -> bool {
    if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) {
        return false;
    }
    match part {
        Part::Host | Part::Zone => !b"!$&'()*+,;=:[]<>\"".contains(&byte),
        Part::Path => !b"$&+,/:;=@".contains(&byte),
        Part::Query => true,
        Part::User => !b"$&+,;=".contains(&byte),
        Part::Fragment => !b"$&+,/:;=?@!()*".contains(&byte),
    }
}

pub fn escape(text: impl AsRef<[u8]>, part: Part) -> String {
    let mut out = String::with_capacity(text.as_ref().len());
    for &byte in text.as_ref() {
        match byte {
            b' ' if part == Part::Query => out.push('+'),
            byte if must_escape(byte, part) => out.push_str(&format!("%{byte:02X}")),
            byte => out.push(char::from(byte)),
        }
    }
    out
}

/// Decodes a percent-encoded part, with Go's error texts.
pub fn unescape(text: impl AsRef<[u8]>, part: Part) -> Result<Vec<u8>, String> {
    let in_host = matches!(part, Part::Host | Part::Zone);
    let mut out = Vec::with_capacity(text.as_ref().len());
    let mut left = text.as_ref();
    while let Some((&byte, rest)) = left.split_first() {
        left = rest;
        match byte {
            b'%' => {
                let triple = [&b"%"[..], &rest[..rest.len().min(2)]].concat();
                let value = hex_pair(rest).filter(|value| may_be_escaped(*value, part));
                let bad = || format!("invalid URL escape {}", quote(&triple));
                out.push(value.ok_or_else(bad)?);
                left = &rest[2..];
            }
            b'+' if part == Part::Query => out.push(b' '),
            byte if in_host && byte.is_ascii() && must_escape(byte, part) => {
                return Err(format!("invalid character {} in host name", quote([byte])));
            }
            byte => out.push(byte),
        }
    }
    Ok(out)
}

/// Returns whether a byte may be percent-encoded. In a host, only non-ASCII bytes and the `%`
/// before a zone may be.
fn may_be_escaped(byte: u8, part: Part) -> bool {
    match part {
        Part::Host => byte >= 0x80 || byte == b'%',
        Part::Zone => byte == b'%' || byte == b' ' || !must_escape(byte, Part::Host),
        _ => true,
    }
}

fn hex_pair(text: &[u8]) -> Option<u8> {
    let digit = |at: usize| char::from(*text.get(at)?).to_digit(16);
    u8::try_from(digit(0)? * 16 + digit(1)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_has_its_own_escapes() {
        let text = "a b/c?d=e&f+g%é";
        for (part, expected) in [
            (Part::User, "a%20b%2Fc%3Fd=e&f+g%25%C3%A9"),
            (Part::Path, "a%20b/c%3Fd=e&f+g%25%C3%A9"),
            (Part::Query, "a+b%2Fc%3Fd%3De%26f%2Bg%25%C3%A9"),
            (Part::Fragment, "a%20b/c?d=e&f+g%25%C3%A9"),
        ] {
            assert_eq!(escape(text, part), expected);
            assert_eq!(unescape(expected, part), Ok(text.into()));
        }
        assert_eq!(escape([0xff], Part::Path), "%FF");
    }

    #[test]
    fn errors_match_go() {
        for (text, part, error) in [
            ("a%", Part::Path, "invalid URL escape \"%\""),
            ("a%2", Part::Path, "invalid URL escape \"%2\""),
            ("%zzz", Part::Query, "invalid URL escape \"%zz\""),
            ("a%41", Part::Host, "invalid URL escape \"%41\""),
            ("a b", Part::Host, "invalid character \" \" in host name"),
        ] {
            assert_eq!(unescape(text, part), Err(error.to_owned()));
        }
        assert_eq!(unescape("a%25%c3%a9", Part::Host), Ok("a%é".into()));
    }
}
