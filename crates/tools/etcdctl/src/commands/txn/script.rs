//! Parses the three parts of a transaction.
//!
//! A script is first parsed exactly as etcd's etcdctl does. If that fails, it is parsed again with
//! looser rules, which allow missing final empty lines, comments, quoted strings of several lines,
//! `delete` for `del`, and `mod(k)=0` for `mod("k") = "0"`.

use std::io::{self, BufRead};

use api::etcdserverpb::TxnRequest;
use go_flags::exit::{Code, Failure, Outcome};
use go_text::{encoding::as_utf8, words};

use super::{comparison, request};

/// The prompt for each part.
const TITLES: [&str; 3] =
    ["compares:", "success requests (get, put, del):", "failure requests (get, put, del):"];

/// Reads a transaction, and calls `prompt` before each part. If the script is `typed` at a
/// terminal, each line is validated at once, and the end of the input cancels the transaction.
pub(super) fn read(
    input: Box<dyn BufRead + '_>,
    typed: bool,
    prompt: &dyn Fn(&str) -> Outcome,
) -> Result<TxnRequest, Failure> {
    let mut script = Script { input, typed, prompt, lines: Vec::new(), at: 0, prompted: 0 };
    match script.transaction(Syntax::Exact) {
        // Without a line, the input could not be read or decoded.
        Err(_) if !script.lines.is_empty() => {
            script.at = 0;
            script.transaction(Syntax::Loose)
        }
        read => read,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Syntax {
    /// The syntax of etcd's etcdctl.
    Exact,
    /// Also accepts variants whose meaning is unambiguous.
    Loose,
}

/// The input, which is buffered so that it can be parsed twice.
struct Script<'a> {
    input: Box<dyn BufRead + 'a>,
    typed: bool,
    prompt: &'a dyn Fn(&str) -> Outcome,
    /// The lines read so far, with their newlines. An empty one marks the end of the input.
    lines: Vec<Vec<u8>>,
    /// The index of the next line.
    at: usize,
    /// The number of parts whose prompt has been shown.
    prompted: usize,
}

impl Script<'_> {
    fn transaction(&mut self, syntax: Syntax) -> Result<TxnRequest, Failure> {
        let loose = syntax == Syntax::Loose;
        let compare = self.part(0, syntax, |line, _| match loose {
            true => comparison::read_loosely(line),
            false => comparison::read(line),
        })?;
        let request = |line: &[u8], is_new: bool| match request::read_renamed(line, is_new) {
            Some(read) if loose => read,
            _ => request::read(line, is_new),
        };
        let success = self.part(1, syntax, request)?;
        let failure = self.part(2, syntax, request)?;
        let transaction = TxnRequest { compare, success, failure };
        if loose && transaction == TxnRequest::default() {
            return Err(end_of_input());
        }
        Ok(transaction)
    }

    /// Parses lines up to an empty one. The second argument of `item` is true the first time that a
    /// line is parsed.
    fn part<T>(
        &mut self,
        number: usize,
        syntax: Syntax,
        item: impl Fn(&[u8], bool) -> Result<T, Failure>,
    ) -> Result<Vec<T>, Failure> {
        if self.prompted == number {
            self.prompted += 1;
            (self.prompt)(TITLES[number])?;
        }
        let mut items = Vec::new();
        loop {
            let is_new = self.at == self.lines.len();
            let line = self.next()?;
            let has_ended = line.last() != Some(&b'\n');
            if has_ended && (syntax == Syntax::Exact || self.typed) {
                return Err(end_of_input());
            }
            match line.trim_ascii() {
                b"" => return Ok(items),
                line if syntax == Syntax::Exact => items.push(item(line, is_new)?),
                [b'#', ..] => {}
                _ => {
                    let (text, is_open) = self.with_lines_in_quotes(line)?;
                    items.push(item(text.trim_ascii(), is_new)?);
                    if is_open {
                        let text = String::from_utf8_lossy(text.trim_ascii()).into_owned();
                        let why = format!("unterminated quote: {text}");
                        return Err(Failure::new(Code::InvalidInput, why));
                    }
                }
            }
        }
    }

    /// Returns the next line with its newline, or an empty vector at the end of the input.
    fn next(&mut self) -> Result<Vec<u8>, Failure> {
        if self.at == self.lines.len() {
            let line = self.read_line();
            self.lines.push(line.map_err(|error| Failure::new(Code::InvalidInput, error))?);
        }
        let line = self.lines[self.at].clone();
        self.at += usize::from(!line.is_empty());
        Ok(line)
    }

    fn read_line(&mut self) -> io::Result<Vec<u8>> {
        if self.lines.is_empty() {
            let input = std::mem::replace(&mut self.input, Box::new(io::empty()));
            self.input = as_utf8(input)?;
        }
        let mut line = Vec::new();
        self.input.read_until(b'\n', &mut line)?;
        Ok(line)
    }

    /// Appends lines until a quoted string is closed. If it never is, returns only `first`, and
    /// true.
    fn with_lines_in_quotes(&mut self, first: Vec<u8>) -> Result<(Vec<u8>, bool), Failure> {
        let after = self.at;
        let mut text = first.clone();
        while !self.typed && words::has_open_quote(&text) {
            let line = self.next()?;
            if line.is_empty() {
                self.at = after;
                return Ok((first, true));
            }
            // Line breaks inside the string are always LF, even if the file uses CRLF.
            text.truncate(without_end(&text).len());
            text.push(b'\n');
            text.extend(line);
        }
        Ok((text, false))
    }
}

fn without_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

fn end_of_input() -> Failure {
    Failure::new(Code::InvalidInput, "EOF")
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    fn read_as(text: &str, typed: bool) -> Result<TxnRequest, Failure> {
        read(Box::new(text.as_bytes()), typed, &|_| Ok(()))
    }

    const EXACT: &str = "mod(\"k\") = \"0\"\n\nput k \"a\\n\\nb c\"\n\ndel k\n\n";

    #[test]
    fn scripts_are_read_as_people_write_them() {
        let expected = read_as(EXACT, false).unwrap();
        assert_eq!((expected.compare.len(), expected.success.len()), (1, 1));
        for script in [
            "mod(\"k\") = \"0\"\n\nput k \"a\\n\\nb c\"\n\ndel k",
            "\u{feff}mod(\"k\") = \"0\"\r\n\r\nput k \"a\r\n\r\nb c\"\r\n\r\ndelete k\r\n\r\n",
            "# Only if it is new\nmod(k)=0\n\n  put k 'a\n\nb c'\n# or else\n\ndel k\n",
        ] {
            assert_eq!(read_as(script, false).as_ref(), Ok(&expected), "{script}");
        }
        let without_failure = read_as("mod(k)=0\n\nput k 'a\n\nb c'", false).unwrap();
        assert_eq!(without_failure, TxnRequest { failure: Vec::new(), ..expected });
    }

    #[test]
    fn a_script_that_cannot_be_decoded_names_the_cause() {
        let failure = read_as("\n\0p\0u\0t\0", false).unwrap_err();
        assert!(failure.message.contains("UTF-16 without a byte order mark"), "{failure}");
    }

    #[test]
    fn a_script_that_etcd_accepts_keeps_its_meaning() {
        // An unterminated quote is ignored.
        let script = "\nput k \"a\nput l b\"\n\n\n";
        assert_eq!(read_as(script, false).unwrap().success.len(), 2);
    }

    #[test]
    fn an_invalid_script_reports_its_error() {
        for (script, code, message) in [
            ("", 3, "EOF"),
            ("\n\n", 3, "EOF"),
            ("# nothing", 3, "EOF"),
            ("mod(k)=0\nnonsense\n", 3, "malformed comparison: nonsense"),
            (
                "mod(\"k\") = \"0\" put k v",
                3,
                "malformed comparison: mod(\"k\") = \"0\" put k v (unexpected text after the value)",
            ),
            ("\nput k \"a\n\nmore", 3, "unterminated quote: put k \"a"),
            ("\ndelete\n", 3, "invalid txn compare request: delete"),
            (
                "\nput k '\n\n",
                128,
                "put command needs 1 argument and input from stdin or 2 arguments",
            ),
        ] {
            let failure = read_as(script, false).unwrap_err();
            assert_eq!((failure.code, failure.message.as_str()), (code, message));
        }
    }

    #[test]
    fn a_terminal_validates_each_line_and_eof_cancels() {
        assert!(read_as(EXACT, true).is_ok());
        assert!(read_as(EXACT.trim_end(), true).is_err());
        assert!(read_as("mod(k)=0\n\nput k \"a\n\n\n", true).is_ok());
        let prompts = RefCell::new(Vec::new());
        let prompt = |title: &str| {
            prompts.borrow_mut().push(title.to_owned());
            Ok(())
        };
        read(Box::new(&b"mod(k)=0\n\nput k v\n\n\n"[..]), true, &prompt).unwrap();
        assert_eq!(prompts.into_inner(), TITLES);
    }
}
