//! Splits the shell's input into commands and words.
//!
//! Whitespace separates words, `;` and newlines separate commands, `#` begins a comment, and `|`
//! pipes the output to a program. A backslash escapes the next character, and single quotes
//! preserve their contents. Double quotes support Go's escapes, so that any bytes can be typed.

use std::ops::Range;

use go_text::{
    quote::{quote, unquote},
    words::double_quoted,
};
use key_view::decode::text;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct CommandLine {
    pub(super) words: Vec<Vec<u8>>,
    /// The `sh` command line that receives the output.
    pub(super) pipe: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Token {
    Word {
        /// The word after quotes and escapes have been resolved.
        text: Vec<u8>,
        span: Range<usize>,
        /// Whether any part of it was quoted.
        quoted: bool,
    },
    /// The end of a command.
    End,
    /// The text after a `|`, which `sh` runs.
    Pipe(String),
}

/// The error for an unterminated quote or an invalid escape.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unfinished;

/// Parses a text of one or more lines.
pub(super) fn commands(text: &str) -> Result<Vec<CommandLine>, Unfinished> {
    let mut commands = vec![CommandLine::default()];
    for token in tokens(text)? {
        let last = commands.last_mut().expect("there is always a last command");
        match token {
            Token::Word { text, .. } => last.words.push(text),
            Token::End => commands.push(CommandLine::default()),
            Token::Pipe(program) => {
                last.pipe = Some(program);
                commands.push(CommandLine::default());
            }
        }
    }
    commands.retain(|command| !command.words.is_empty() || command.pipe.is_some());
    Ok(commands)
}

pub(super) fn tokens(text: &str) -> Result<Vec<Token>, Unfinished> {
    let mut tokens = Vec::new();
    let mut at = 0;
    while let Some(c) = text[at..].chars().next() {
        match c {
            ';' | '\n' => {
                tokens.push(Token::End);
                at += 1;
            }
            c if c.is_whitespace() => at += c.len_utf8(),
            '#' => at += line_end(&text[at..]),
            '|' => {
                let end = at + command_end(&text[at..]);
                tokens.push(Token::Pipe(text[at + 1..end].trim().to_owned()));
                at = end;
            }
            _ => {
                let word = word(text, at)?;
                if let Token::Word { span, .. } = &word {
                    at = span.end;
                }
                tokens.push(word);
            }
        }
    }
    Ok(tokens)
}

fn line_end(text: &str) -> usize {
    text.find('\n').unwrap_or(text.len())
}

/// Returns the position of the first `;` or newline outside quotes.
fn command_end(text: &str) -> usize {
    let mut quote = None;
    let mut escaped = false;
    for (at, c) in text.char_indices() {
        match (quote, c) {
            _ if escaped => escaped = false,
            (None | Some('"'), '\\') => escaped = true,
            (None, ';' | '\n') => return at,
            (None, '\'' | '"') => quote = Some(c),
            (Some(open), c) if open == c => quote = None,
            _ => {}
        }
    }
    text.len()
}

/// Parses the word that begins at `start`.
fn word(text: &str, start: usize) -> Result<Token, Unfinished> {
    let mut word = Vec::new();
    let mut quoted = false;
    let mut at = start;
    while let Some(c) = text[at..].chars().next() {
        match c {
            ';' | '|' => break,
            c if c.is_whitespace() => break,
            '\\' => {
                let next = text[at + 1..].chars().next().ok_or(Unfinished)?;
                word.extend_from_slice(next.encode_utf8(&mut [0; 4]).as_bytes());
                at += 1 + next.len_utf8();
            }
            '\'' => {
                quoted = true;
                let length = text[at + 1..].find('\'').ok_or(Unfinished)?;
                word.extend_from_slice(&text.as_bytes()[at + 1..at + 1 + length]);
                at += length + 2;
            }
            '"' => {
                quoted = true;
                let length = double_quoted(&text.as_bytes()[at..]).ok_or(Unfinished)?;
                word.extend(unquote(&text[at..at + length]).ok_or(Unfinished)?);
                at += length;
            }
            c => {
                word.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                at += c.len_utf8();
            }
        }
    }
    Ok(Token::Word { text: word, span: start..at, quoted })
}

/// Quotes or escapes a word, so that the shell parses it back to the same bytes.
pub(super) fn escaped(word: &[u8]) -> String {
    let shown = text::key(word);
    if word.is_empty() || shown.as_bytes() != word {
        return quote(word);
    }
    let special = |c: char| c.is_whitespace() || "\\'\";|".contains(c);
    let mut out = String::new();
    for (at, c) in shown.chars().enumerate() {
        if special(c) || (at == 0 && c == '#') {
            out.push('\\');
        }
        out.push(c);
    }
    out
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[track_caller]
    fn check(text: &str, expected: &[(&[&str], Option<&str>)]) {
        let expected: Vec<_> = expected
            .iter()
            .map(|(words, pipe)| CommandLine {
                words: words.iter().map(|word| word.as_bytes().to_vec()).collect(),
                pipe: pipe.map(str::to_owned),
            })
            .collect();
        assert_eq!(commands(text), Ok(expected), "{text}");
    }

    #[test]
    fn words_and_commands() {
        check("", &[]);
        check(" ; # nothing\n;", &[]);
        check("ls -l /a; cd b # go", &[(&["ls", "-l", "/a"], None), (&["cd", "b"], None)]);
        check(r#"put a\ b 'c "d;' "e\n\x66""#, &[(&["put", "a b", "c \"d;", "e\nf"], None)]);
        check("a#b ''x", &[(&["a#b", "x"], None)]);
        check(
            "cat x | grep 'a;b' | wc; pwd",
            &[(&["cat", "x"], Some("grep 'a;b' | wc")), (&["pwd"], None)],
        );
        for bad in ["'a", "\"a", "\"\\q\"", "a\\"] {
            assert_eq!(commands(bad), Err(Unfinished), "{bad}");
        }
        let bytes = commands(r#"get "\xff\x00""#).unwrap();
        assert_eq!(bytes[0].words[1], b"\xff\x00");
    }

    proptest! {
        #[test]
        fn any_word_can_be_typed(word in prop::collection::vec(any::<u8>(), 0..12)) {
            let line = format!("a {} b", escaped(&word));
            prop_assert_eq!(&commands(&line).unwrap()[0].words[1], &word);
        }

        #[test]
        fn words_with_special_characters_can_be_typed(word in "[ab#;|'\"\\\\ \u{e9}]{0,8}") {
            let line = format!("a {} b", escaped(word.as_bytes()));
            prop_assert_eq!(&commands(&line).unwrap()[0].words[1][..], word.as_bytes());
        }

        #[test]
        fn parsing_never_panics(line in any::<String>()) {
            let _ = commands(&line);
        }
    }
}
