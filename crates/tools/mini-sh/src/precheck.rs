//! Finds missing programs and unsupported options before any part of a script runs.
//!
//! Only literal words can be checked here. The shell checks every command again before it starts
//! it.

use std::path::Path;

use crate::{
    programs::{self, Call, check_built_in},
    syntax::{Part, Pipeline, Simple, Word},
};

/// Checks all commands, including those in branches that would not be taken.
pub(crate) fn check(script: &[Pipeline], path: Option<&[u8]>, dir: &Path) -> Result<(), String> {
    Precheck { path, dir, is_path_known: true }.script(script)
}

struct Precheck<'a> {
    path: Option<&'a [u8]>,
    dir: &'a Path,
    /// False after a command that may change where programs are found.
    is_path_known: bool,
}

impl Precheck<'_> {
    fn script(&mut self, script: &[Pipeline]) -> Result<(), String> {
        let mut commands = script.iter().flat_map(|pipeline| &pipeline.commands);
        commands.try_for_each(|command| self.simple(command))
    }

    fn simple(&mut self, simple: &Simple) -> Result<(), String> {
        let words: Vec<_> = simple.words.iter().map_while(literal).collect();
        self.is_path_known &= !self.changes_path(simple, words.first().map(Vec::as_slice));
        let values = simple.assignments.iter().map(|(_, word)| word);
        let files = simple.redirections.iter().map(|(.., word)| word);
        simple.words.iter().chain(values).chain(files).try_for_each(|word| self.word(word))?;
        let is_complete = words.len() == simple.words.len();
        match Call::of(&words) {
            // A path may lead to a file that an earlier command creates.
            Some(call) if self.is_path_known && !call.name.contains(&b'/') => {
                let arguments = is_complete.then_some(call.arguments);
                programs::checked(call.name, arguments, self.path, self.dir).map(drop)
            }
            None if is_complete => check_built_in(&words),
            _ => Ok(()),
        }
    }

    fn word(&mut self, word: &Word) -> Result<(), String> {
        word.iter().try_for_each(|part| match part {
            Part::Output { script, .. } => self.script(script),
            Part::Variable { default: Some(default), .. } => self.word(default),
            _ => Ok(()),
        })
    }

    fn changes_path(&self, simple: &Simple, name: Option<&[u8]>) -> bool {
        let may_name_path = |word: &Word| match word.first() {
            Some(Part::Text(text)) => text.starts_with(b"PATH=") || b"PATH".starts_with(text),
            _ => true,
        };
        let is_relative =
            |path: &[u8]| path.split(|byte| *byte == b':').any(|dir| !dir.starts_with(b"/"));
        simple.assignments.iter().any(|(name, _)| name == b"PATH")
            || match name {
                Some(b"export" | b"unset" | b"env") => simple.words[1..].iter().any(may_name_path),
                Some(b"cd") => self.path.is_some_and(is_relative),
                _ => false,
            }
    }
}

fn literal(word: &Word) -> Option<Vec<u8>> {
    let parts = word.iter().map(|part| match part {
        Part::Text(text) => Some(&text[..]),
        _ => None,
    });
    parts.collect::<Option<Vec<_>>>().map(|parts| parts.concat())
}
