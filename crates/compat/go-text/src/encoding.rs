//! Decodes text as editors and shells save it: in UTF-8, or in UTF-16 with a byte order mark.
//!
//! The decoders are those of the standard library. The ones of `encoding_rs` are variants of one
//! enum, so using any of them links the tables of all its legacy encodings.

use std::io::{self, BufRead, Cursor};

const MARK: &str = "\u{feff}";

/// Decodes a text, and removes its byte order mark. The error never quotes the text.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let wide = |_| "invalid UTF-16: save the file as UTF-8".to_owned();
    let nul = "found U+0000, as in UTF-16 without a byte order mark: save the file as UTF-8";
    let text = match bytes {
        [0xff, 0xfe, ..] => &String::from_utf16le(bytes).map_err(wide)?,
        [0xfe, 0xff, ..] => &String::from_utf16be(bytes).map_err(wide)?,
        _ if bytes.contains(&0) => return Err(nul.to_owned()),
        _ => str::from_utf8(bytes).map_err(|error| {
            let line = 1 + bytes[..error.valid_up_to()].iter().filter(|b| **b == b'\n').count();
            format!("line {line}: invalid UTF-8: save the file as UTF-8")
        })?,
    };
    if text.contains('\0') {
        return Err(nul.to_owned());
    }
    Ok(text.trim_start_matches(MARK).to_owned())
}

/// Like [`decode`] for a stream of commands, which may be typed and may have binary arguments.
/// Unless it begins like UTF-16, it is therefore neither read ahead nor validated.
pub fn as_utf8<'a>(mut input: Box<dyn BufRead + 'a>) -> io::Result<Box<dyn BufRead + 'a>> {
    let start = input.fill_buf()?;
    if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, ..] | [_, 0, ..] = start {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes)?;
        return Ok(Box::new(Cursor::new(decode(&bytes).map_err(io::Error::other)?)));
    }
    if start.starts_with(MARK.as_bytes()) {
        input.consume(MARK.len());
    }
    Ok(input)
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    const TEXT: &str = "put é \u{1f600}\r\n";

    fn utf_16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes].map(|it| text.encode_utf16().flat_map(it).collect())
    }

    fn stream(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        as_utf8(Box::new(bytes))?.read_to_end(&mut text)?;
        Ok(text)
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
        let marked = format!("{MARK}{TEXT}");
        let [little, big] = utf_16(&marked);
        for bytes in [TEXT.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).unwrap(), TEXT);
            assert_eq!(stream(bytes).unwrap(), TEXT.as_bytes());
        }
        assert_eq!(decode(format!("{MARK}{marked}").as_bytes()).unwrap(), TEXT);
    }

    #[test]
    fn other_encodings_are_refused_with_their_cause() {
        let [little, big] = utf_16("put k v\n");
        for (bytes, cause) in [
            (&little[..], "UTF-16 without a byte order mark"),
            (&big, "UTF-16 without a byte order mark"),
            (&utf_16(TEXT)[0], "UTF-16 without a byte order mark"),
            // UTF-32 begins with the mark of UTF-16.
            (b"\xff\xfe\0\0p\0\0\0", "U+0000"),
            (b"\xff\xfep\0u", "invalid UTF-16"),
            (b"\xff\xfe\x00\xd8", "invalid UTF-16"),
        ] {
            for why in [decode(bytes).unwrap_err(), stream(bytes).unwrap_err().to_string()] {
                assert!(why.contains(cause), "{bytes:?}: {why}");
            }
        }
    }

    #[test]
    fn binary_arguments_in_a_stream_are_unchanged() {
        let binary = b"put k \xff\xfe\x00\xef\xbb\xbf\n";
        assert_eq!(stream(binary).unwrap(), binary);
        assert_eq!(stream(&[MARK.as_bytes(), binary].concat()).unwrap(), binary);
    }
}
