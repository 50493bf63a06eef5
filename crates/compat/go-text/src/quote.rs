//! Quotes and unquotes strings like Go's `%q` and `strconv.Unquote`.

use std::{borrow::Cow, fmt::Write};

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory as _};

/// Quotes `bytes`. Invalid UTF-8 is written as `\xNN`.
pub fn quote(bytes: impl AsRef<[u8]>) -> String {
    quoted(bytes.as_ref())
}

/// Is not generic, so that it is not compiled with a caller that is optimized for size.
fn quoted(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() + bytes.len() / 4 + 2);
    out.push('"');
    for chunk in bytes.utf8_chunks() {
        push_escaped(&mut out, chunk.valid(), is_plain, push);
        for byte in chunk.invalid() {
            out.extend(hex_escape(*byte).map(char::from));
        }
    }
    out.push('"');
    out
}

/// Returns whether a byte is printable ASCII other than a double quote or a backslash.
pub const fn is_plain(byte: u8) -> bool {
    matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\')
}

/// Appends a text. Runs of plain bytes are copied, and `push` appends each other character. Only
/// ASCII bytes may be plain.
pub fn push_escaped(
    out: &mut String,
    mut text: &str,
    is_plain: impl Fn(u8) -> bool,
    push: impl Fn(&mut String, char),
) {
    while let Some(at) = text.bytes().position(|byte| !is_plain(byte)) {
        let (plain, rest) = text.split_at(at);
        let mut chars = rest.chars();
        out.push_str(plain);
        push(out, chars.next().expect("a character begins here"));
        text = chars.as_str();
    }
    out.push_str(text);
}

/// Returns `\xNN`.
pub fn hex_escape(byte: u8) -> [u8; 4] {
    let digit = |value: u8| value + if value < 10 { b'0' } else { b'a' - 10 };
    [b'\\', b'x', digit(byte >> 4), digit(byte & 0xf)]
}

/// Returns `bytes` as printable text: like [`quote`], but without the surrounding quotes and
/// without escaping quotes. Different bytes give different texts.
pub fn escape(bytes: &[u8]) -> Cow<'_, str> {
    let is_plain = bytes.iter().all(|byte| (b' '..=b'~').contains(byte) && *byte != b'\\');
    match std::str::from_utf8(bytes) {
        Ok(text) if is_plain => text.into(),
        _ => {
            let quoted = quote(bytes);
            quoted[1..quoted.len() - 1].replace("\\\"", "\"").into()
        }
    }
}

/// Quotes a word for a POSIX shell, unless it needs no quotes.
pub fn shell_word(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:,=@%+".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Formats a list as `%q` formats a slice: `["a" "b"]`.
pub fn quote_list<T: AsRef<[u8]>>(texts: &[T]) -> String {
    let quoted: Vec<_> = texts.iter().map(quote).collect();
    format!("[{}]", quoted.join(" "))
}

/// Returns whether the bytes are valid UTF-8 with only printable characters.
pub fn is_printable_text(bytes: impl AsRef<[u8]>) -> bool {
    std::str::from_utf8(bytes.as_ref()).is_ok_and(|text| text.chars().all(is_printable))
}

fn push(out: &mut String, c: char) {
    match c {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\x07' => out.push_str("\\a"),
        '\x08' => out.push_str("\\b"),
        '\x0c' => out.push_str("\\f"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\x0b' => out.push_str("\\v"),
        c if is_printable(c) => out.push(c),
        c if c.is_ascii() => out.extend(hex_escape(c as u8).map(char::from)),
        c if u32::from(c) < 0x10000 => {
            write!(out, "\\u{:04x}", u32::from(c)).expect("writing to a String cannot fail");
        }
        c => write!(out, "\\U{:08x}", u32::from(c)).expect("writing to a String cannot fail"),
    }
}

/// Returns whether a character is printable: a letter, mark, number, punctuation, symbol or the
/// ASCII space. Control characters, including those that change the text direction, are not.
#[inline]
pub fn is_printable(c: char) -> bool {
    if c.is_ascii() {
        return (' '..='~').contains(&c);
    }
    !matches!(
        c.general_category_group(),
        GeneralCategoryGroup::Other | GeneralCategoryGroup::Separator
    )
}

/// Decodes a literal that is enclosed in double quotes or backquotes.
pub fn unquote(literal: &str) -> Option<Vec<u8>> {
    if let Some(raw) = literal.strip_prefix('`') {
        let raw = raw.strip_suffix('`')?;
        return (!raw.contains('`')).then(|| raw.replace('\r', "").into_bytes());
    }
    let body = literal.strip_prefix('"')?.strip_suffix('"')?;
    let mut out = Vec::new();
    let mut chars = body.chars();
    while let Some(c) = chars.next() {
        match c {
            '"' | '\n' => return None,
            '\\' => unescape(&mut chars, &mut out)?,
            c => out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Some(out)
}

/// Like [`unquote`], but the literal may contain newlines.
pub fn unquote_lines(literal: &str) -> Option<Vec<u8>> {
    match literal.starts_with('"') {
        true => unquote(&literal.replace('\n', "\\n")),
        false => unquote(literal),
    }
}

/// Decodes the escape sequence after a backslash.
fn unescape(chars: &mut std::str::Chars<'_>, out: &mut Vec<u8>) -> Option<()> {
    let c = chars.next()?;
    let simple = match c {
        'a' => 0x07,
        'b' => 0x08,
        'f' => 0x0c,
        'n' => b'\n',
        'r' => b'\r',
        't' => b'\t',
        'v' => 0x0b,
        '\\' => b'\\',
        '"' => b'"',
        'x' => u8::try_from(digits(chars, 2, 16)?).ok()?,
        '0'..='7' => {
            let rest = digits(chars, 2, 8)?;
            u8::try_from(c.to_digit(8)? * 64 + rest).ok()?
        }
        'u' | 'U' => {
            let code = digits(chars, if c == 'u' { 4 } else { 8 }, 16)?;
            let c = char::from_u32(code)?;
            out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            return Some(());
        }
        _ => return None,
    };
    out.push(simple);
    Some(())
}

fn digits(chars: &mut std::str::Chars<'_>, count: usize, radix: u32) -> Option<u32> {
    (0..count).try_fold(0_u32, |value, _| {
        value.checked_mul(radix)?.checked_add(chars.next()?.to_digit(radix)?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_text_has_no_control_characters() {
        assert_eq!(escape(b"/a/\"b\""), "/a/\"b\"");
        assert_eq!(escape(b"\x1b[2J\n\xff\\\"\\"), r#"\x1b[2J\n\xff\\"\\"#);
        assert_eq!(escape("é\u{9b}\u{202e}".as_bytes()), r"é\u009b\u202e");
    }

    #[test]
    fn quoting_matches_go() {
        for (bytes, quoted) in [
            (&b"plain"[..], r#""plain""#),
            (b"a\"b\\c\n\t\x00\x7f", r#""a\"b\\c\n\t\x00\x7f""#),
            (b"\xff\xc3", r#""\xff\xc3""#),
            ("é世\u{301}".as_bytes(), "\"é世\u{301}\""),
            ("\u{200b}\u{a0}\u{10ffff}".as_bytes(), r#""\u200b\u00a0\U0010ffff""#),
        ] {
            assert_eq!(quote(bytes), quoted);
            assert_eq!(unquote(quoted).unwrap(), bytes);
        }
        assert_eq!(quote_list(&["a", "b c"]), r#"["a" "b c"]"#);
    }

    #[test]
    fn every_byte_has_its_hex_escape() {
        for byte in 0..=u8::MAX {
            assert_eq!(hex_escape(byte), format!("\\x{byte:02x}").as_bytes());
        }
    }

    #[test]
    fn literals_are_read_or_refused() {
        assert_eq!(unquote(r#""\101\u00e9\a""#).unwrap(), "A\u{e9}\u{7}".as_bytes());
        assert_eq!(unquote("`a\\n\"b`").unwrap(), b"a\\n\"b");
        for bad in ["", "\"", "a", r#""\q""#, r#""\x1""#, r#""\ud800""#, "\"a\nb\"", r#""\'""#] {
            assert_eq!(unquote(bad), None, "{bad}");
        }
    }
}
