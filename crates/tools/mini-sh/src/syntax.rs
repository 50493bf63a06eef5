//! Parses a script: pipelines of simple commands, joined by `;`, `&&` and `||`.

/// The maximum nesting of `$(...)` and `${...}`. Parsing and running are recursive.
const DEPTH_MAX: usize = 32;
/// Words that begin a compound command in a POSIX shell.
const RESERVED: [&str; 9] = ["if", "for", "while", "until", "case", "function", "{", "!", "[["];

/// Commands that are connected by `|`.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pub(crate) when: When,
    pub(crate) commands: Vec<Simple>,
}

/// The exit status of the previous pipeline for which a pipeline runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    Always,
    Succeeded,
    Failed,
}

/// A simple command with its variable assignments and redirections.
#[derive(Debug, Default)]
pub(crate) struct Simple {
    pub(crate) assignments: Vec<(Vec<u8>, Word)>,
    pub(crate) words: Vec<Word>,
    pub(crate) redirections: Vec<(usize, Redirection, Word)>,
}

/// The operators `<`, `>`, `>>` and `>&`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Redirection {
    Read,
    Write,
    Append,
    Copy,
}

/// A word before its expansion.
pub(crate) type Word = Vec<Part>;

/// A part of a word. Unquoted values are split at whitespace.
#[derive(Debug)]
pub(crate) enum Part {
    Text(Vec<u8>),
    Variable { name: Vec<u8>, default: Option<Word>, quoted: bool },
    Output { script: Vec<Pipeline>, quoted: bool },
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SyntaxError {
    /// The script is incomplete, and more lines could complete it.
    #[error("syntax error: unterminated quote or command")]
    Unfinished,
    #[error("syntax error at '{}'", .0.escape_ascii())]
    Unexpected(u8),
    /// The script uses POSIX syntax that this shell does not support.
    #[error("this shell does not support {0}; nothing was run (see sh --help)")]
    Unsupported(String),
}

fn unsupported<T>(what: &str) -> Result<T, SyntaxError> {
    Err(SyntaxError::Unsupported(what.to_owned()))
}

pub(crate) fn parse(text: &[u8]) -> Result<Vec<Pipeline>, SyntaxError> {
    Reader { rest: text, depth: 0 }.script(None)
}

/// Returns whether a line continues on the next one: it ends with a backslash or an operator, or
/// inside quotes.
pub fn is_unfinished(line: &str) -> bool {
    matches!(parse(line.as_bytes()), Err(SyntaxError::Unfinished))
}

/// Returns the length of the variable name at the start of `text`.
pub(crate) fn name_length(text: &[u8]) -> usize {
    if text.first().is_some_and(u8::is_ascii_digit) {
        return 0;
    }
    text.iter().take_while(|byte| byte.is_ascii_alphanumeric() || **byte == b'_').count()
}

fn ends_word(byte: u8) -> bool {
    b" \t\n;&|<>()".contains(&byte)
}

fn push(word: &mut Word, bytes: &[u8]) {
    match word.last_mut() {
        Some(Part::Text(text)) => text.extend_from_slice(bytes),
        _ => word.push(Part::Text(bytes.to_vec())),
    }
}

struct Reader<'a> {
    rest: &'a [u8],
    depth: usize,
}

impl<'a> Reader<'a> {
    fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
    }

    fn take(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    fn eat(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text.as_bytes()).map(|rest| self.rest = rest).is_some()
    }

    fn unexpected(&self) -> SyntaxError {
        self.peek().map_or(SyntaxError::Unfinished, SyntaxError::Unexpected)
    }

    /// Skips whitespace and comments, and with `lines` also newlines.
    fn skip(&mut self, lines: bool) {
        loop {
            if self.peek() == Some(b'#') {
                self.take(self.rest.iter().take_while(|byte| **byte != b'\n').count());
            }
            if !(self.eat(" ") || self.eat("\t") || self.eat("\\\n") || lines && self.eat("\n")) {
                return;
            }
        }
    }

    /// Parses pipelines up to the byte `end`, which is not consumed.
    fn script(&mut self, end: Option<u8>) -> Result<Vec<Pipeline>, SyntaxError> {
        let mut script = Vec::new();
        let mut when = When::Always;
        loop {
            self.skip(true);
            if self.peek() == end && when == When::Always {
                return Ok(script);
            }
            let mut commands = vec![self.simple()?];
            while !self.rest.starts_with(b"||") && self.eat("|") {
                self.skip(true);
                commands.push(self.simple()?);
            }
            script.push(Pipeline { when, commands });
            when = if self.eat("&&") {
                When::Succeeded
            } else if self.eat("||") {
                When::Failed
            } else if self.eat("&") {
                return unsupported("background jobs (&)");
            } else if self.eat(";") || self.eat("\n") || self.peek() == end {
                When::Always
            } else {
                return Err(self.unexpected());
            };
        }
    }

    fn simple(&mut self) -> Result<Simple, SyntaxError> {
        let first = self.rest.split(|byte| ends_word(*byte)).next().unwrap_or_default();
        if let Some(word) = RESERVED.iter().find(|word| word.as_bytes() == first) {
            return unsupported(&format!("`{word}`"));
        }
        let mut command = Simple::default();
        let length = self.rest.len();
        loop {
            self.skip(false);
            let name = name_length(self.rest);
            match self.rest {
                [b'(', ..] => return unsupported("subshells or functions"),
                [b'<' | b'>', ..] | [b'0'..=b'9', b'<' | b'>', ..] | [b'&', b'>', ..] => {
                    self.redirection(&mut command)?;
                }
                _ if self.peek().is_none_or(ends_word) => break,
                rest if command.words.is_empty() && name > 0 && rest.get(name) == Some(&b'=') => {
                    let name = self.take(name + 1)[..name].to_vec();
                    command.assignments.push((name, self.word(ends_word, false)?));
                }
                _ => command.words.push(self.word(ends_word, false)?),
            }
        }
        if self.rest.len() == length { Err(self.unexpected()) } else { Ok(command) }
    }

    fn redirection(&mut self, command: &mut Simple) -> Result<(), SyntaxError> {
        let both = self.eat("&");
        let number = ["0", "1", "2"].iter().position(|digit| self.eat(digit));
        if self.eat("<<") {
            return unsupported("here-documents (<<)");
        }
        let kinds = [
            ("<", 0, Redirection::Read),
            (">>", 1, Redirection::Append),
            (">&", 1, Redirection::Copy),
            (">", 1, Redirection::Write),
        ];
        let Some((_, usual, kind)) = kinds.into_iter().find(|(text, ..)| self.eat(text)) else {
            return unsupported("file descriptors above 2");
        };
        self.skip(false);
        if self.peek().is_none_or(ends_word) {
            return Err(self.unexpected());
        }
        command.redirections.push((number.unwrap_or(usual), kind, self.word(ends_word, false)?));
        if both {
            command.redirections.push((2, Redirection::Copy, vec![Part::Text(b"1".to_vec())]));
        }
        Ok(())
    }

    /// Parses a word up to a byte that `ends` accepts, which is not consumed. `quoted` is true
    /// inside double quotes.
    fn word(&mut self, ends: fn(u8) -> bool, quoted: bool) -> Result<Word, SyntaxError> {
        let mut word = Word::new();
        while let Some(byte) = self.peek().filter(|byte| !ends(*byte)) {
            self.take(1);
            match byte {
                b'\\' => match self.peek().ok_or(SyntaxError::Unfinished)? {
                    b'\n' => _ = self.take(1),
                    next if quoted && !b"$`\"\\".contains(&next) => push(&mut word, b"\\"),
                    _ => push(&mut word, self.take(1)),
                },
                b'\'' if !quoted => {
                    let length = self.rest.iter().take_while(|byte| **byte != b'\'').count();
                    push(&mut word, self.take(length));
                    self.close("'")?;
                }
                b'"' if self.eat("\"") => push(&mut word, b""),
                b'"' => {
                    word.extend(self.word(|byte| byte == b'"', true)?);
                    self.close("\"")?;
                }
                b'`' => return unsupported("backquotes (use $(...) instead)"),
                b'$' if self.depth == DEPTH_MAX => {
                    return unsupported("more than 32 levels of nesting");
                }
                b'$' => {
                    self.depth += 1;
                    word.push(self.dollar(quoted)?);
                    self.depth -= 1;
                }
                _ => push(&mut word, &[byte]),
            }
        }
        Ok(word)
    }

    fn close(&mut self, text: &str) -> Result<(), SyntaxError> {
        if self.eat(text) { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Parses the expansion after a `$`.
    fn dollar(&mut self, quoted: bool) -> Result<Part, SyntaxError> {
        if self.eat("((") {
            return unsupported("arithmetic");
        }
        if !quoted && self.eat("'") {
            return unsupported("quotes of the form $'...'");
        }
        if self.eat("(") {
            let script = self.script(Some(b')'))?;
            self.close(")")?;
            return Ok(Part::Output { script, quoted });
        }
        let braced = self.eat("{");
        let special = self.peek().is_some_and(|byte| b"0123456789?@*#$".contains(&byte));
        let name = self.take(if special { 1 } else { name_length(self.rest) }).to_vec();
        let default = (braced && self.eat(":-")).then(|| self.word(|byte| byte == b'}', quoted));
        let default = default.transpose()?;
        if braced && (name.is_empty() || !self.eat("}")) {
            return unsupported("forms of ${...} other than ${NAME} and ${NAME:-default}");
        }
        if name.is_empty() {
            return Ok(Part::Text(b"$".to_vec()));
        }
        Ok(Part::Variable { name, default, quoted })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_continues_after_a_backslash_an_operator_or_an_open_quote() {
        for line in ["a \\", "a &&", "a |", "a 'b", "a \"b", "a $(b"] {
            assert!(is_unfinished(line), "{line}");
        }
        for line in ["", "a;", "a \\\\", "a # it's", "| a", "a )"] {
            assert!(!is_unfinished(line), "{line}");
        }
    }

    #[test]
    fn deep_nesting_is_refused() {
        for open in ["$(", "${a:-\""] {
            let error = parse(open.repeat(100_000).as_bytes()).unwrap_err();
            assert_eq!(error, SyntaxError::Unsupported("more than 32 levels of nesting".into()));
        }
    }

    #[test]
    fn short_sequences_of_special_characters_never_panic() {
        let marks = b"a2= \n;&|<>(){}$\\'\"#";
        for number in 0..marks.len().pow(4) {
            let text = [0, 1, 2, 3].map(|at| marks[number / marks.len().pow(at) % marks.len()]);
            let _ = parse(&text);
        }
    }
}
