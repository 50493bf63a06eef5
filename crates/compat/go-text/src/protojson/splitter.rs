//! Finds the ends of the JSON values in a byte stream, by counting brackets outside of strings.
//!
//! `serde_json` cannot resume a value when more bytes arrive, and parsing it again for each piece
//! would take quadratic time.

use bytes::{Buf, Bytes, BytesMut};
use serde::de::IgnoredAny;

use super::Error;

/// The maximum nesting of arrays and objects, as in Go.
const DEPTH_MAX: usize = 10_000;

/// How many bytes of an unfinished value may be parsed in all, beyond twice its length.
const PARSED_BYTES_FREE: usize = 64 << 10;

/// Takes bytes and returns JSON values. A value may be malformed, which its decoder reports. What
/// follows such a value has no meaning.
#[derive(Debug, Default)]
pub struct Splitter {
    buffer: BytesMut,
    scan: Scan,
}

/// What is known of the first value in the buffer.
#[derive(Debug, Default)]
struct Scan {
    /// The position of the next byte to look at.
    at: usize,
    depth: usize,
    is_in_string: bool,
    /// The bytes that [`Splitter::is_hopeless`] has parsed in all.
    parsed: usize,
}

impl Splitter {
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the number of buffered bytes.
    pub fn pending(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the next value if it is complete or known to be malformed.
    pub fn next_value(&mut self) -> Result<Option<Bytes>, Error> {
        let blanks = self.buffer.iter().take_while(|byte| b" \t\r\n".contains(byte)).count();
        self.buffer.advance(blanks);

        let length = match self.find_end()? {
            Some(length) => length,
            None if !self.buffer.is_empty() && self.is_hopeless() => self.buffer.len(),
            None => return Ok(None),
        };
        self.scan = Scan::default();
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    /// Returns the unfinished value at the end of the stream, once [`Self::next_value`] has none.
    pub fn finish(&mut self) -> Option<Bytes> {
        self.scan = Scan::default();
        Some(self.buffer.split().freeze()).filter(|rest| !rest.is_empty())
    }

    /// Returns the length of the first value if it has ended. A request is an object or `null`.
    fn find_end(&mut self) -> Result<Option<usize>, Error> {
        if self.buffer.starts_with(b"null") {
            return Ok(Some("null".len()));
        }
        let scan = &mut self.scan;
        while let Some([byte, rest @ ..]) = self.buffer.get(scan.at..) {
            scan.at += 1;
            match byte {
                b'"' => scan.is_in_string = !scan.is_in_string,
                b'\\' => scan.at += 1,
                _ if scan.is_in_string => {
                    scan.at += memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len());
                }
                b'{' | b'[' if scan.depth == DEPTH_MAX => {
                    return Err(Error("exceeded max depth".to_owned()));
                }
                b'{' | b'[' => scan.depth += 1,
                b'}' | b']' if scan.depth <= 1 => return Ok(Some(scan.at)),
                b'}' | b']' => scan.depth -= 1,
                _ => {}
            }
        }
        Ok(None)
    }

    /// Returns whether no further bytes can make a request of the unfinished value. A client that
    /// keeps its stream open would otherwise wait for its error forever. To take linear time, this
    /// skips some of the checks of a value that arrives in many pieces.
    fn is_hopeless(&mut self) -> bool {
        if self.scan.parsed > 2 * self.buffer.len() + PARSED_BYTES_FREE {
            return false;
        }
        self.scan.parsed += self.buffer.len();

        let is_unfinished =
            |json: &[u8]| serde_json::from_slice::<IgnoredAny>(json).is_err_and(|it| it.is_eof());
        // `serde_json` calls a number such as `1e` invalid even at the end of its input.
        !is_unfinished(&self.buffer) && !is_unfinished(&[&self.buffer[..], b"0"].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the values of a stream that arrives a byte at a time and stays open.
    fn split(text: &str) -> Result<Vec<Bytes>, Error> {
        let mut splitter = Splitter::default();
        let mut values = Vec::new();
        for byte in text.as_bytes() {
            splitter.push(&[*byte]);
            values.extend(splitter.next_value()?);
        }
        Ok(values)
    }

    #[test]
    fn a_value_is_returned_with_its_last_byte() {
        let values = [r#"{"a":[true,-0.5e+3, {}]}"#, "null", "{}", r#"{"}\"":"\u00e9é\\"}"#];
        for separator in ["", " \r\n\t"] {
            assert_eq!(split(&values.join(separator)).unwrap(), values);
        }
    }

    #[test]
    fn a_malformed_value_is_returned_with_its_first_wrong_byte() {
        for text in ["{b", r#"{"a":1 2"#, "{\"a\n", r#"{"a":[}"#, r#"{"a":e"#, "}", "1", "\"\""] {
            assert_eq!(split(text).unwrap(), [text]);
        }
    }

    #[test]
    fn only_an_unfinished_value_is_left_at_the_end() {
        for (text, left) in [("{} \n", None), ("{} {\"a\":", Some("{\"a\":"))] {
            let mut splitter = Splitter::default();
            splitter.push(text.as_bytes());
            while splitter.next_value().unwrap().is_some() {}
            assert_eq!(splitter.finish(), left.map(Bytes::from));
        }
    }

    #[test]
    fn the_nesting_is_limited() {
        assert_eq!(split(&"[".repeat(DEPTH_MAX)), Ok(vec![]));
        assert_eq!(split(&"[".repeat(DEPTH_MAX + 1)), Err(Error("exceeded max depth".into())));
    }

    #[test]
    fn a_value_in_many_pieces_is_parsed_only_a_few_times() {
        let text = format!("{{\"a\":[{}", "{},".repeat(100_000));
        let mut splitter = Splitter::default();
        for byte in text.as_bytes() {
            splitter.push(&[*byte]);
            assert_eq!(splitter.next_value(), Ok(None));
        }
        assert!(splitter.scan.parsed <= 3 * text.len() + PARSED_BYTES_FREE);
    }
}
