//! Decodes the bytes of a configuration file into text for the YAML parser.

/// Decodes UTF-8 or UTF-16. A byte order mark is removed, because it would count as indentation of
/// the first line.
pub(super) fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = go_text::encoding::decode(bytes)?;
    Ok(if text.trim_start().starts_with('{') { join_surrogates(&text) } else { text })
}

/// Replaces JSON's escaped surrogate pairs, such as `\ud83d\ude00`, by their characters, because
/// YAML does not support them.
fn join_surrogates(text: &str) -> String {
    let half = |text: &str| {
        let digits = text.strip_prefix("\\u")?.get(..4)?;
        u16::from_str_radix(digits, 16).ok().filter(|half| (0xd800..0xe000).contains(half))
    };
    let mut whole = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        whole.push_str(&rest[..at]);
        rest = &rest[at..];
        let halves = half(rest).zip(rest.get(6..).and_then(half));
        let character = halves.and_then(|(high, low)| String::from_utf16(&[high, low]).ok());
        // Copy any other escape as a unit, so that `\\u` is not misread.
        let taken = match &character {
            Some(_) => 12,
            None => 1 + rest[1..].chars().next().map_or(0, char::len_utf8),
        };
        whole.push_str(character.as_deref().unwrap_or(&rest[..taken]));
        rest = &rest[taken..];
    }
    whole + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_of_an_editor_gives_the_same_text() {
        for text in ["name: m\r\ndata-dir: /größe\n", "# 😀\nname: m", "n", ""] {
            let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            let marked = |mark: &[u8], bytes: &[u8]| [mark, bytes].concat();
            for bytes in [
                text.as_bytes().to_vec(),
                marked(b"\xef\xbb\xbf", text.as_bytes()),
                marked(b"\xff\xfe", &little),
                marked(b"\xfe\xff", &big),
            ] {
                assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
            }
        }
    }

    #[test]
    fn surrogate_pairs_are_joined_only_in_json() {
        let decoded = |text: &str| decode(text.as_bytes()).expect("a text");
        assert_eq!(decoded(r#"{"name": "a\ud83d\uDE00b\"\\"}"#), r#"{"name": "a😀b\"\\"}"#);
        for same in [
            r#"{"name": "\\ud83d\\ude00 \ud83d \ud83dx \ude00\ud83d \u00e9 \"#,
            r"name: '\ud83d\ude00'",
        ] {
            assert_eq!(decoded(same), same);
        }
    }

    #[test]
    fn an_invalid_encoding_is_reported_with_its_line() {
        let error = decode(b"name: m\n# Gr\xf6\xdfe\n").expect_err("Latin-1");
        assert_eq!(error, "line 2: invalid UTF-8: save the file as UTF-8");
    }
}
