//! Splits lines of interactive input into words, and flag values into lists.
//!
//! The grammar is that of etcd's `txn` and `watch`, where a quote inside a word is literal. The key
//! browser and `sh` join quoted parts to one word, and differ from each other in their escapes and
//! expansions. Each therefore has its own splitter, and only Go's strings are shared.

use super::quote::unquote_lines;

/// Splits a line like etcdctl's interactive commands. Words are separated by whitespace. Single
/// quotes enclose literal text, and double quotes allow Go's escapes. A quote inside a bare word is
/// part of that word.
///
/// Returns `None` if an escape is malformed.
pub fn split(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    split_open(line).map(|(words, _)| words)
}

/// Returns whether the line has an unterminated quote, which [`split`] skips.
pub fn has_open_quote(line: &[u8]) -> bool {
    split_open(line).is_some_and(|(_, open)| open)
}

/// Returns the words, and whether an unterminated quote was skipped.
fn split_open(line: &[u8]) -> Option<(Vec<Vec<u8>>, bool)> {
    let mut words = Vec::new();
    let mut open = false;
    let mut at = 0;
    while at < line.len() {
        let rest = &line[at..];
        if let Some(end) = double_quoted(rest) {
            let literal = String::from_utf8_lossy(&rest[..end]);
            words.push(unquote_lines(&literal)?);
            at += end;
        } else if let Some(end) = single_quoted(rest) {
            words.push(rest[1..end - 1].to_vec());
            at += end;
        } else if let Some(end) = bare(rest) {
            words.push(rest[..end].to_vec());
            at += end;
        } else {
            open |= !rest[0].is_ascii_whitespace();
            at += 1;
        }
    }
    Some((words, open))
}

/// Returns the length of the double-quoted word at the start of `text`, including its quotes.
pub fn double_quoted(text: &[u8]) -> Option<usize> {
    if text.first() != Some(&b'"') {
        return None;
    }
    let mut at = 1;
    while at < text.len() {
        match text[at] {
            b'"' => return Some(at + 1),
            b'\\' if text.get(at + 1).is_none_or(|byte| *byte == b'\n') => return None,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    None
}

/// Returns the length of the single-quoted word at the start of `text`.
fn single_quoted(text: &[u8]) -> Option<usize> {
    if text.first() != Some(&b'\'') {
        return None;
    }
    text[1..].iter().position(|byte| *byte == b'\'').map(|at| at + 2)
}

/// Returns the length of the unquoted word at the start of `text`.
fn bare(text: &[u8]) -> Option<usize> {
    let blank = |byte: &u8| b"\t\n\x0c\r ".contains(byte);
    let quote = |byte: &u8| b"'\"".contains(byte);
    if text.first().is_none_or(|byte| blank(byte) || quote(byte)) {
        return None;
    }
    // etcd's regular expression is greedy, so it matches up to the next whitespace, including
    // quotes.
    let end = text.iter().position(blank).unwrap_or(text.len());
    Some(end)
}

/// Splits a comma-separated list. As in CSV, an element may be quoted, and `""` is a literal quote.
pub fn list(text: &str) -> Vec<String> {
    let mut elements = Vec::new();
    let mut element = String::new();
    let mut quoted = false;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' if quoted && chars.peek() == Some(&'"') => {
                chars.next();
                element.push('"');
            }
            '"' if quoted => quoted = false,
            '"' if element.is_empty() => quoted = true,
            ',' if !quoted => elements.push(std::mem::take(&mut element)),
            c => element.push(c),
        }
    }
    if !text.is_empty() {
        elements.push(element);
    }
    elements
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(line: &str, words: &[&str]) {
        let found = split(line.as_bytes()).unwrap();
        let found: Vec<_> = found.iter().map(|word| String::from_utf8_lossy(word)).collect();
        assert_eq!(found, words, "{line}");
    }

    #[test]
    fn words_of_a_line() {
        check("put a b", &["put", "a", "b"]);
        check("  put 'a b'  \"c\\td\" ", &["put", "a b", "c\td"]);
        check("put a'b c\"d", &["put", "a'b", "c\"d"]);
        check("get '' \"\"", &["get", "", ""]);
        check("watch k --prefix", &["watch", "k", "--prefix"]);
        check("a\"", &["a\""]);
        check("'open", &["open"]);
        assert_eq!(split(b"put \"\\q\""), None);
    }

    #[test]
    fn unterminated_quotes_are_detected() {
        for line in ["put a \"b", "put a 'b", "put a '", "put a \"b\\\""] {
            assert!(has_open_quote(line.as_bytes()), "{line}");
        }
        for line in ["put a b", "put a b\"c", "put a 'b' \"c\"", "put it's", " "] {
            assert!(!has_open_quote(line.as_bytes()), "{line}");
        }
        check("put a \"b\nc\" 'd\ne'", &["put", "a", "b\nc", "d\ne"]);
    }

    #[test]
    fn elements_of_a_list() {
        assert_eq!(list("a,b"), ["a", "b"]);
        assert_eq!(list("\"a,b\",c\"\""), ["a,b", "c\"\""]);
        assert_eq!(list("a,"), ["a", ""]);
        assert!(list("").is_empty());
    }
}
