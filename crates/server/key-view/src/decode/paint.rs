//! Colours and escapes output for a terminal, and leaves it unchanged for a pipe.

use std::{
    borrow::Cow,
    io::{IsTerminal, stdout},
};

use super::text;

/// The kind of output that keys are written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Screen {
    pub paint: Paint,
    pub terminal: bool,
}

impl Screen {
    /// A pipe or a file.
    pub const PIPE: Screen = Screen { paint: Paint::OFF, terminal: false };

    /// Enables colours if standard output is a terminal that supports them, and `NO_COLOR` is not
    /// set.
    pub fn stdout() -> Screen {
        let refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let dumb = std::env::var_os("TERM").is_some_and(|value| value == "dumb");
        let terminal = stdout().is_terminal();
        Screen { paint: Paint { on: terminal && !refused && !dumb }, terminal }
    }

    /// Formats a key. Unprintable keys are escaped for a terminal, and unchanged otherwise.
    pub fn key(self, key: &[u8]) -> Cow<'_, [u8]> {
        match self.terminal {
            true => Cow::Owned(text::key(key).into_owned().into_bytes()),
            false => Cow::Borrowed(key),
        }
    }

    /// Formats a prefix like a key, and colours it.
    pub fn prefix(self, key: &[u8]) -> Cow<'_, [u8]> {
        match self.terminal {
            true => Cow::Owned(self.paint.prefix(&text::key(key)).into_bytes()),
            false => Cow::Borrowed(key),
        }
    }
}

/// Applies ANSI colours, if they are enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Paint {
    on: bool,
}

impl Paint {
    pub const OFF: Paint = Paint { on: false };

    /// Colours the name of a field.
    pub fn name(self, text: &str) -> String {
        self.sgr("36", text)
    }

    /// Appends the name of a field, which `push` writes, and colours it.
    pub(super) fn push_name(self, out: &mut String, push: impl FnOnce(&mut String)) {
        let start = out.len();
        push(out);
        if self.on {
            out.replace_range(start.., &self.name(&out[start..]));
        }
    }

    pub fn prefix(self, text: &str) -> String {
        self.sgr("1;34", text)
    }

    pub fn added(self, text: &str) -> String {
        self.sgr("32", text)
    }

    pub fn removed(self, text: &str) -> String {
        self.sgr("31", text)
    }

    pub fn changed(self, text: &str) -> String {
        self.sgr("33", text)
    }

    pub fn faint(self, text: &str) -> String {
        self.sgr("2", text)
    }

    pub fn strong(self, text: &str) -> String {
        self.sgr("1", text)
    }

    fn sgr(self, code: &str, text: &str) -> String {
        match self.on {
            true => format!("\x1b[{code}m{text}\x1b[0m"),
            false => text.to_owned(),
        }
    }
}
