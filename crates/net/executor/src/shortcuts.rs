//! The switch that forces shortcuts on or off, for tests and measurements.
//!
//! A *shortcut* runs work on a different thread than usual when that is faster
//! (`docs/internals/request-paths.md`). `OXETCD_SHORTCUTS=stand-in=never,inline=random` overrides
//! that heuristic, but never a condition that correctness depends on. Uses of the named shortcuts
//! are counted in the server log, which survives a killed process.

use std::sync::{
    LazyLock,
    atomic::{AtomicU64, Ordering},
};

/// The names of the shortcuts, in the order of [`Shortcut`].
const NAMES: [&str; 5] = ["stand-in", "inline", "direct-send", "direct-watch", "migration"];

type Modes = [Option<Mode>; NAMES.len()];

static MODES: LazyLock<Result<Modes, String>> = LazyLock::new(|| {
    parse(&std::env::var_os("OXETCD_SHORTCUTS").unwrap_or_default().to_string_lossy())
});
static USES: [AtomicU64; NAMES.len()] = [const { AtomicU64::new(0) }; NAMES.len()];

/// Work that may run on another thread than the usual one.
#[derive(Clone, Copy, Debug)]
pub enum Shortcut {
    /// The thread that has an event runs the Raft step.
    StandIn,
    /// The node thread of a single member persists and applies entries.
    Inline,
    /// The sender of a peer message writes it to the socket.
    DirectSend,
    /// The thread that has applied changes delivers them to watchers.
    DirectWatch,
    /// A connection moves to a background thread.
    Migration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mode {
    /// The shortcut is only counted.
    Auto,
    Never,
    Always,
    Random,
}

impl Shortcut {
    /// Fails if the environment variable is invalid.
    pub fn check_switch() -> Result<(), String> {
        MODES.clone().map(drop)
    }

    /// Returns whether to take the shortcut this time, or `None` if the caller decides.
    pub fn forced(self) -> Option<bool> {
        match self.mode()? {
            Mode::Auto => None,
            Mode::Never => Some(false),
            Mode::Always => Some(true),
            Mode::Random => {
                yield_at_random();
                Some(rand::random())
            }
        }
    }

    /// Records a use, and logs the count whenever it has doubled.
    pub fn count(self) {
        let Some(mode) = self.mode() else { return };
        let uses = USES[self as usize].fetch_add(1, Ordering::Relaxed) + 1;
        if uses.is_power_of_two() {
            tracing::info!(shortcut = NAMES[self as usize], uses, "took a shortcut");
        }
        if mode == Mode::Random {
            yield_at_random();
        }
    }

    fn mode(self) -> Option<Mode> {
        MODES.as_ref().ok()?[self as usize]
    }
}

/// Lets other threads run in the middle of a hand-over.
fn yield_at_random() {
    if rand::random_ratio(1, 4) {
        std::thread::yield_now();
    }
}

fn parse(text: &str) -> Result<Modes, String> {
    let mut modes = Modes::default();
    for setting in text.split_terminator(',') {
        let invalid = || {
            format!(
                "invalid setting {setting:?}: expected NAME=auto|never|always|random, where NAME is \
                 one of {}",
                NAMES.join(", ")
            )
        };
        let (name, mode) = setting.split_once('=').ok_or_else(invalid)?;
        let index = NAMES.iter().position(|known| *known == name).ok_or_else(invalid)?;
        modes[index] = Some(match mode {
            "auto" => Mode::Auto,
            "never" => Mode::Never,
            "always" => Mode::Always,
            "random" => Mode::Random,
            _ => return Err(invalid()),
        });
    }
    Ok(modes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_shortcuts_are_switched_and_a_misspelling_is_an_error() {
        let mut modes = Modes::default();
        assert_eq!(parse(""), Ok(modes));
        modes[Shortcut::Inline as usize] = Some(Mode::Never);
        modes[Shortcut::DirectSend as usize] = Some(Mode::Random);
        assert_eq!(parse("direct-send=random,inline=never"), Ok(modes));
        for text in ["inline", "inline=off", "inlined=never"] {
            assert!(parse(text).unwrap_err().contains(text));
        }
    }
}
