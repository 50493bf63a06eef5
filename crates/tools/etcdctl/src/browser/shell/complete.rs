//! Tab completion of commands, flags and keys.
//!
//! Only a limited number of keys of one level are offered, and the keys below them are not read.

use std::time::Duration;

use go_flags::Command;
use key_view::{
    children::{Child, Children},
    decode::text,
    keyspace::Keyspace,
};
use rustyline::completion::Pair;
use tokio::runtime::Runtime;

use super::{
    place::{Place, split},
    verbs::{ALIASES, VERBS, child, find_verb},
    words::{Token, escaped, tokens},
};
use crate::commands::ROOT;

/// The maximum number of keys that are offered.
const CANDIDATES_MAX: usize = 200;
/// A short timeout, because the user is waiting for the completion.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the position of the word to replace, and the candidates for it.
pub(super) fn candidates(runtime: &Runtime, place: &Place, line: &str) -> (usize, Vec<Pair>) {
    let Some(unfinished) = Unfinished::of(line) else { return (line.len(), Vec::new()) };
    let mut candidates: Vec<Pair> = match unfinished.names() {
        Some(names) => {
            let fits = |name: &String| name.as_bytes().starts_with(&unfinished.word);
            let pair = |name: String| Pair { display: name.clone(), replacement: name };
            names.into_iter().filter(fits).map(pair).collect()
        }
        None => runtime.block_on(unfinished.keys(place)),
    };
    if let [only] = &mut candidates[..]
        && !only.display.ends_with('/')
    {
        only.replacement.push(' ');
    }
    (unfinished.start, candidates)
}

/// The command at the end of a line that is being typed.
#[derive(Debug, PartialEq, Eq)]
struct Unfinished {
    /// The complete words before `word`.
    before: Vec<Vec<u8>>,
    /// The partial word at the cursor.
    word: Vec<u8>,
    /// The position of `word` in the line.
    start: usize,
}

impl Unfinished {
    /// Returns `None` directly after a closing quote, or after a `|`. An open quote is treated as
    /// if it were closed.
    fn of(line: &str) -> Option<Unfinished> {
        let closed = ["", "'", "\""].map(|end| format!("{line}{end}"));
        let (tokens, open) = closed
            .iter()
            .zip([false, true, true])
            .find_map(|(line, open)| tokens(line).ok().map(|tokens| (tokens, open)))?;
        let end = line.len() + usize::from(open);
        let mut unfinished = Unfinished { before: Vec::new(), word: Vec::new(), start: line.len() };
        for token in tokens {
            match token {
                Token::End => unfinished.before.clear(),
                Token::Pipe(_) => return None,
                Token::Word { text, span, quoted } if span.end == end => {
                    if quoted && !open {
                        return None;
                    }
                    unfinished.word = text;
                    unfinished.start = span.start;
                }
                Token::Word { text, .. } => unfinished.before.push(text),
            }
        }
        Some(unfinished)
    }

    /// Returns the command or flag names that are valid here, or `None` if a key is expected.
    fn names(&self) -> Option<Vec<String>> {
        let children = |command: &'static Command| {
            command.children.iter().map(|child| child.name().to_owned()).collect::<Vec<_>>()
        };
        let names = || VERBS.iter().map(|verb| verb.name().to_owned());
        let Some((name, rest)) = self.before.split_first() else {
            let mut names: Vec<_> = names()
                .chain(ALIASES.iter().map(|(name, _)| (*name).to_owned()))
                .chain(children(&ROOT))
                .collect();
            names.sort_unstable();
            names.dedup();
            return Some(names);
        };
        if name == b"help" {
            return Some(names().collect());
        }
        let verb = find_verb(name);
        let command = verb.unwrap_or_else(|| self.command(rest));
        if self.word.first() == Some(&b'-') {
            let flags = command.flags.iter().chain(command.persistent);
            return Some(flags.map(|flag| format!("--{}", flag.name)).collect());
        }
        (verb.is_none() && !command.children.is_empty()).then(|| children(command))
    }

    /// Returns the etcdctl command that the preceding words name.
    fn command(&self, rest: &[Vec<u8>]) -> &'static Command {
        let mut words = if self.before[0] == b"etcdctl" { rest } else { &self.before[..] };
        let mut command = &ROOT;
        while let Some((word, rest)) = words.split_first()
            && let Some(child) = child(command, word)
        {
            command = child;
            words = rest;
        }
        command
    }

    /// Returns the keys and prefixes of one level that start with the word.
    async fn keys(&self, place: &Place) -> Vec<Pair> {
        let (typed, start) = split(&self.word);
        let prefix = place.resolve(typed);
        let keys = Keyspace { timeout: READ_TIMEOUT, ..place.view.keys.clone() };
        let mut children = Children::matching(&keys, &prefix, start);
        let mut found = Vec::new();
        // A failed read only ends the list of candidates.
        while let (true, Ok(Some(child))) = (found.len() < CANDIDATES_MAX, children.next().await) {
            let (Child::Prefix(name) | Child::Key { name, .. }) = child;
            let replacement = escaped(&[typed, &name].concat());
            found.push(Pair { display: text::key(&name).into_owned(), replacement });
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unfinished(line: &str) -> Option<(Vec<String>, String, usize)> {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let unfinished = Unfinished::of(line)?;
        let before = unfinished.before.iter().map(|word| text(word)).collect();
        Some((before, text(&unfinished.word), unfinished.start))
    }

    #[test]
    fn the_last_word_of_a_line_is_completed() {
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        assert_eq!(unfinished(""), Some((vec![], String::new(), 0)));
        assert_eq!(unfinished("ls; ca"), Some((vec![], "ca".to_owned(), 4)));
        assert_eq!(unfinished("cat /a\\ b/c"), Some((words(&["cat"]), "/a b/c".to_owned(), 4)));
        assert_eq!(unfinished("cat x "), Some((words(&["cat", "x"]), String::new(), 6)));
        // An open quote is part of what is replaced.
        assert_eq!(unfinished("cat \"/a b/c"), Some((words(&["cat"]), "/a b/c".to_owned(), 4)));
        assert_eq!(unfinished("cat x '/it"), Some((words(&["cat", "x"]), "/it".to_owned(), 6)));
        for line in ["cat \"\\q", "cat x | le", "cat x | le 'y", "cat 'x'", "cat \"x\""] {
            assert_eq!(unfinished(line), None, "{line}");
        }
    }

    #[test]
    fn offered_names_depend_on_the_preceding_words() {
        let has = |line: &str, name: &str| {
            let names = Unfinished::of(line).unwrap().names();
            names.is_some_and(|names| names.iter().any(|other| other == name))
        };
        assert!(has("l", "ls") && has("", "member") && has("", "status"));
        assert!(has("member ", "add") && has("etcdctl member ", "add"));
        assert!(has("rm -", "--force") && has("member add --", "--learner"));
        assert!(has("help ", "cat"));
        assert!(Unfinished::of("cat ").unwrap().names().is_none());
        assert!(Unfinished::of("del /a").unwrap().names().is_none());
    }
}
