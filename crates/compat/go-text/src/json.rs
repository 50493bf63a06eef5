//! Writes JSON like Go's `encoding/json`: members keep their order, bytes are base64, and `<`, `>`
//! and `&` are escaped in strings.

use std::fmt::{Display, Write as _};

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::quote::{is_plain, is_printable, push_escaped};

/// A JSON object that is being written. Methods omit zero values, like `omitempty`, unless their
/// name ends in `_always`.
pub struct Object<'a> {
    out: &'a mut String,
    first: bool,
}

pub fn object(out: &mut String, fill: impl FnOnce(&mut Object<'_>)) {
    out.push('{');
    let mut object = Object { out, first: true };
    fill(&mut object);
    object.out.push('}');
}

pub fn array<T>(
    out: &mut String,
    items: impl IntoIterator<Item = T>,
    mut each: impl FnMut(&mut String, T),
) {
    out.push('[');
    for (at, item) in items.into_iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        each(out, item);
    }
    out.push(']');
}

/// The escapes of a JSON library, in addition to quotes, backslashes and control characters.
#[derive(Clone, Copy, Debug)]
pub struct Escapes {
    /// Write `\b` and `\f` instead of `\u0008` and `\u000c`.
    pub short: bool,
    /// Escape `<`, `>`, `&`, U+2028 and U+2029, which are unsafe in HTML and scripts.
    pub html: bool,
    /// Escape U+FFFD, which replaces invalid UTF-8.
    pub replacement: bool,
    /// Escape every character that is not printable.
    pub unprintable: bool,
}

impl Escapes {
    /// Like `encoding/json`.
    pub const JSON: Escapes = Escapes { short: true, html: true, ..Escapes::LOG };
    /// Like zap, etcd's logger.
    pub const LOG: Escapes =
        Escapes { short: false, html: false, replacement: false, unprintable: false };
    /// Like `encoding/json` before Go 1.22, which the v2 store imitates.
    pub const V2_STORE: Escapes = Escapes { html: true, replacement: true, ..Escapes::LOG };
    /// Like `encoding/json`, and safe for a terminal.
    pub const TERMINAL: Escapes = Escapes { unprintable: true, ..Escapes::JSON };
}

/// Whether a byte needs no escape in any library. Comparisons would be mispredicted in mixed text.
const IS_PLAIN: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = 0;
    while byte < 0x80 {
        table[byte as usize] = is_plain(byte) && !matches!(byte, b'<' | b'>' | b'&');
        byte += 1;
    }
    table
};

/// Appends a quoted string with the given escapes.
pub fn string(out: &mut String, text: &str, escapes: Escapes) {
    out.reserve(text.len() + 2);
    out.push('"');
    push_escaped(out, text, |byte| IS_PLAIN[usize::from(byte)], |out, c| push(out, c, escapes));
    out.push('"');
}

fn push(out: &mut String, c: char, escapes: Escapes) {
    match c {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\u{8}' if escapes.short => out.push_str("\\b"),
        '\u{c}' if escapes.short => out.push_str("\\f"),
        '\0'..='\u{1f}' => push_code(out, c),
        '<' | '>' | '&' | '\u{2028}' | '\u{2029}' if escapes.html => push_code(out, c),
        char::REPLACEMENT_CHARACTER if escapes.replacement => push_code(out, c),
        c if escapes.unprintable && !is_printable(c) => push_code(out, c),
        c => out.push(c),
    }
}

/// Appends a character as `\uNNNN`, or as a surrogate pair.
fn push_code(out: &mut String, c: char) {
    for unit in c.encode_utf16(&mut [0; 2]) {
        write!(out, "\\u{unit:04x}").expect("writing to a String cannot fail");
    }
}

/// Appends a quoted string with the escapes of `encoding/json`.
pub fn text(out: &mut String, text: &str) {
    string(out, text, Escapes::JSON);
}

/// Appends bytes as a quoted base64 string.
pub fn bytes(out: &mut String, bytes: &[u8]) {
    out.push('"');
    base64(out, bytes);
    out.push('"');
}

/// Appends `bytes` in base 64 with padding (RFC 4648).
pub fn base64(out: &mut String, bytes: &[u8]) {
    STANDARD.encode_string(bytes, out);
}

impl Object<'_> {
    fn name(&mut self, name: &str) -> &mut String {
        if !std::mem::take(&mut self.first) {
            self.out.push(',');
        }
        text(self.out, name);
        self.out.push(':');
        self.out
    }

    pub fn number<N: Display + Default + PartialEq>(&mut self, name: &str, value: N) {
        if value != N::default() {
            self.number_always(name, value);
        }
    }

    pub fn number_always(&mut self, name: &str, value: impl Display) {
        write!(self.name(name), "{value}").expect("writing to a String cannot fail");
    }

    pub fn flag(&mut self, name: &str, value: bool) {
        if value {
            self.flag_always(name, value);
        }
    }

    pub fn flag_always(&mut self, name: &str, value: bool) {
        self.name(name).push_str(if value { "true" } else { "false" });
    }

    pub fn text(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.text_always(name, value);
        }
    }

    pub fn text_always(&mut self, name: &str, value: &str) {
        text(self.name(name), value);
    }

    pub fn bytes(&mut self, name: &str, value: &[u8]) {
        if !value.is_empty() {
            bytes(self.name(name), value);
        }
    }

    pub fn object(&mut self, name: &str, fill: impl FnOnce(&mut Object<'_>)) {
        object(self.name(name), fill);
    }

    pub fn null(&mut self, name: &str) {
        self.name(name).push_str("null");
    }

    pub fn list<T>(&mut self, name: &str, items: &[T], each: impl FnMut(&mut String, &T)) {
        if !items.is_empty() {
            self.list_always(name, items, each);
        }
    }

    pub fn list_always<T>(&mut self, name: &str, items: &[T], each: impl FnMut(&mut String, &T)) {
        array(self.name(name), items, each);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_values_are_left_out_and_texts_escaped() {
        let mut out = String::new();
        object(&mut out, |object| {
            object.number("zero", 0_i64);
            object.number("n", -5_i64);
            object.number_always("always", 0_u64);
            object.text("s", "a<b>&\"\u{1}é");
            object.text("empty", "");
            object.flag("no", false);
            object.object("o", |_| {});
            object.list("l", &["x", "y"], |out, item| text(out, item));
            object.null("none");
        });
        let expected = r#"{"n":-5,"always":0,"s":"a\u003cb\u003e\u0026\"\u0001é","o":{},"l":["x","y"],"none":null}"#;
        assert_eq!(out, expected);
    }

    #[test]
    fn each_library_has_its_escapes() {
        let text = "a\"b\\c\n\r\t\u{1}\u{8}\u{c}\u{7f}é<&>\u{2028}\u{fffd}z";
        for (escapes, expected) in [
            (Escapes::LOG, "\\u0001\\u0008\\u000c\u{7f}é<&>\u{2028}\u{fffd}z"),
            (Escapes::JSON, "\\u0001\\b\\f\u{7f}é\\u003c\\u0026\\u003e\\u2028\u{fffd}z"),
            (Escapes::TERMINAL, "\\u0001\\b\\f\\u007fé\\u003c\\u0026\\u003e\\u2028\u{fffd}z"),
            (Escapes::V2_STORE, "\\u0001\\u0008\\u000c\u{7f}é\\u003c\\u0026\\u003e\\u2028\\ufffdz"),
        ] {
            let mut out = String::new();
            string(&mut out, text, escapes);
            assert_eq!(out, format!(r#""a\"b\\c\n\r\t{expected}""#));
        }
    }

    #[test]
    fn base64_of_every_remainder() {
        for (plain, encoded) in
            [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg==")]
        {
            let mut out = String::new();
            base64(&mut out, plain.as_bytes());
            assert_eq!(out, encoded);
        }
    }
}
