//! Reads lines from a terminal, with editing, completion and a persistent history.
//!
//! Lines that begin with a space are not added to the history.

use std::{
    borrow::Cow,
    fs::{DirBuilder, OpenOptions},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::PathBuf,
};

use go_flags::exit::Failure;
use rustyline::{
    ColorMode, CompletionType, Config, Context, Helper, Result,
    completion::{Completer, Pair},
    error::ReadlineError,
    highlight::Highlighter,
    hint::Hinter,
    history::FileHistory,
    validate::Validator,
};
use tokio::runtime::Runtime;

use super::{complete::candidates, place::Place};

const HISTORY_LINES: usize = 2000;

pub(super) struct Editor<'a> {
    inner: rustyline::Editor<Completion<'a>, FileHistory>,
    history_file: Option<PathBuf>,
}

struct Completion<'a> {
    runtime: &'a Runtime,
    place: Option<Place>,
}

impl<'a> Editor<'a> {
    /// Creates an editor, and loads the history of earlier sessions.
    pub(super) fn open(runtime: &'a Runtime) -> std::result::Result<Self, Failure> {
        let failed = |error: ReadlineError| Failure::error(error);
        let builder = Config::builder().completion_type(CompletionType::List);
        let builder = builder.max_history_size(HISTORY_LINES).map_err(failed)?;
        let builder = builder.history_ignore_dups(true).map_err(failed)?;
        let config = builder.history_ignore_space(true).color_mode(ColorMode::Enabled).build();
        let history = FileHistory::with_config(&config);
        let mut inner = rustyline::Editor::with_history(config, history).map_err(failed)?;
        inner.set_helper(Some(Completion { runtime, place: None }));
        let history_file = history_file();
        if let Some(history_file) = &history_file {
            // The history is optional, and empty on the first run.
            let _ = inner.load_history(history_file);
        }
        Ok(Editor { inner, history_file })
    }

    /// Returns the next line, or `None` at the end of the input. Keys are completed only if there
    /// is a `place`.
    pub(super) fn line(
        &mut self,
        place: Option<&Place>,
    ) -> std::result::Result<Option<String>, Failure> {
        if let Some(helper) = self.inner.helper_mut() {
            helper.place = place.cloned();
        }
        loop {
            match self.inner.readline(&place.map_or_else(|| "etcd> ".to_owned(), Place::prompt)) {
                Ok(line) => {
                    // The history is optional.
                    let _ = self.inner.add_history_entry(&line);
                    return Ok(Some(line));
                }
                Err(ReadlineError::Interrupted) => {}
                Err(ReadlineError::Eof) => return Ok(None),
                Err(error) => return Err(Failure::error(error)),
            }
        }
    }

    /// Reads continuation lines while the text is `unfinished`. Returns `None` if the user cancels.
    pub(super) fn continued(
        &mut self,
        mut line: String,
        unfinished: fn(&str) -> bool,
    ) -> Option<String> {
        while unfinished(&line) {
            line = format!("{line}\n{}", self.inner.readline("> ").ok()?);
        }
        // A single line is already in the history, which ignores duplicates.
        let _ = self.inner.add_history_entry(&line);
        Some(line)
    }

    /// Asks a yes-or-no question. The default is no.
    pub(super) fn confirm(&mut self, question: &str) -> bool {
        let (text, prompt) = question.rsplit_once('\n').unwrap_or(("", question));
        println!("{text}");
        let reply = self.inner.readline(prompt).unwrap_or_default();
        ["y", "yes"].contains(&reply.trim().to_lowercase().as_str())
    }

    /// Appends the new lines to the history file.
    pub(super) fn save(&mut self) {
        if let Some(history_file) = &self.history_file {
            // If this fails, the history lasts only until the shell exits.
            let _ = self.inner.append_history(history_file);
        }
    }
}

/// Creates the history file if necessary, readable only by its owner, and returns its path.
fn history_file() -> Option<PathBuf> {
    let absolute = |name: &str| {
        let path = PathBuf::from(std::env::var_os(name)?);
        path.is_absolute().then_some(path)
    };
    let state =
        absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")))?;
    let dir = state.join("oxetcd");
    DirBuilder::new().recursive(true).mode(0o700).create(&dir).ok()?;
    let history_file = dir.join("shell_history");
    OpenOptions::new().create(true).append(true).mode(0o600).open(&history_file).ok()?;
    Some(history_file)
}

impl Completer for Completion<'_> {
    type Candidate = Pair;

    fn complete(&self, line: &str, at: usize, _: &Context<'_>) -> Result<(usize, Vec<Pair>)> {
        let Some(place) = &self.place else { return Ok((at, Vec::new())) };
        Ok(candidates(self.runtime, place, &line[..at]))
    }
}

impl Highlighter for Completion<'_> {
    fn highlight_prompt<'b, 's: 'b, 'p: 'b>(&'s self, prompt: &'p str, _: bool) -> Cow<'b, str> {
        let Some(place) = &self.place else { return prompt.into() };
        Cow::Owned(place.view.style.screen.paint.prefix(prompt))
    }
}

impl Hinter for Completion<'_> {
    type Hint = String;
}

impl Validator for Completion<'_> {}

impl Helper for Completion<'_> {}
