//! Reads input that has a byte order mark, as some editors and shells write it.

use std::io::{self, BufRead, Cursor};

const UTF_8: &[u8] = b"\xef\xbb\xbf";
const LITTLE: &[u8] = b"\xff\xfe";
const BIG: &[u8] = b"\xfe\xff";

/// Strips a byte order mark, and converts UTF-16 to UTF-8. Input without a mark is returned
/// unchanged.
pub fn as_utf8<'a>(mut input: Box<dyn BufRead + 'a>) -> io::Result<Box<dyn BufRead + 'a>> {
    let start = input.fill_buf()?;
    if start.starts_with(UTF_8) {
        input.consume(UTF_8.len());
        return Ok(input);
    }
    let unit = if start.starts_with(LITTLE) {
        u16::from_le_bytes
    } else if start.starts_with(BIG) {
        u16::from_be_bytes
    } else {
        return Ok(input);
    };
    let mut bytes = Vec::new();
    input.read_to_end(&mut bytes)?;
    let units = bytes[LITTLE.len()..].as_chunks().0.iter().map(|&pair| unit(pair));
    let text: Result<String, _> = char::decode_utf16(units).collect();
    let text = text.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(Box::new(Cursor::new(text.into_bytes())))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[track_caller]
    fn read(bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        as_utf8(Box::new(Cursor::new(bytes)))?.read_to_end(&mut text)?;
        Ok(text)
    }

    #[test]
    fn byte_order_marks_are_stripped_and_utf_16_is_converted() {
        let text = "put é \u{1f600}\r\n";
        let units = |order: fn(u16) -> [u8; 2]| -> Vec<u8> {
            "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(order).collect()
        };
        for bytes in [
            text.as_bytes().to_vec(),
            [UTF_8, text.as_bytes()].concat(),
            units(u16::to_le_bytes),
            units(u16::to_be_bytes),
        ] {
            assert_eq!(read(bytes).unwrap(), text.as_bytes());
        }
        // Input without a mark is not validated.
        assert_eq!(read(b"\xff\x00\xfe".to_vec()).unwrap(), b"\xff\x00\xfe");
        assert!(read(b"\xff\xfe\x00\xd8".to_vec()).is_err());
    }
}
