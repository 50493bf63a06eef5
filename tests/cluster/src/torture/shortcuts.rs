//! Forces the members' shortcuts on and off, and checks in their logs that this had an effect.

use anyhow::{Result, ensure};
use rand::{SeedableRng, rngs::SmallRng, seq::IndexedRandom};

const NAMES: [&str; 5] = ["stand-in", "inline", "direct-send", "direct-watch", "migration"];
/// The modes to draw from. The default has double weight, because it is what users run.
const MODES: [&str; 5] = ["auto", "auto", "never", "always", "random"];

/// The mode of one shortcut.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Switch {
    /// The shortcut.
    pub name: &'static str,
    mode: &'static str,
}

impl std::str::FromStr for Switch {
    type Err = String;

    fn from_str(text: &str) -> Result<Switch, String> {
        let find = |known: &[&'static str], word| known.iter().copied().find(|it| *it == word);
        let switch = text.split_once('=').and_then(|(name, mode)| {
            Some(Switch { name: find(&NAMES, name)?, mode: find(&MODES, mode)? })
        });
        switch.ok_or_else(|| format!("expected {}={}", NAMES.join("|"), MODES[1..].join("|")))
    }
}

impl Switch {
    /// Returns whether the shortcut is forced on, at least some of the time.
    pub fn is_on(self) -> bool {
        matches!(self.mode, "always" | "random")
    }

    /// Returns whether every member of a cluster of this size has occasions for the shortcut.
    pub(super) fn suits(self, members: usize) -> bool {
        match self.name {
            "inline" => members == 1,
            "stand-in" | "direct-send" => members > 1,
            _ => true,
        }
    }

    /// Returns the highest count of uses in a member's log. It fails if that contradicts the mode.
    pub(super) fn check(self, log: &str, had_occasion: bool) -> Result<usize> {
        let Switch { name, mode } = self;
        let lines = log.lines().filter(|line| line.contains("took a shortcut"));
        let lines = lines.filter_map(|line| line.parse::<serde_json::Value>().ok());
        let counts = lines.filter(|line| line["shortcut"] == name);
        let uses = counts.filter_map(|line| line["uses"].as_u64()).max().unwrap_or(0);
        let is_wrong = if uses == 0 { self.is_on() && had_occasion } else { mode == "never" };
        ensure!(!is_wrong, "the shortcut {name}={mode} was used {uses} times");
        Ok(uses as usize)
    }
}

/// Formats switches for `--shortcuts` and `OXETCD_SHORTCUTS`.
pub fn text(switches: &[Switch]) -> String {
    Vec::from_iter(switches.iter().map(|Switch { name, mode }| format!("{name}={mode}"))).join(",")
}

/// Draws the switches of a member that are not `forced`, independently of the seed's other draws.
pub(super) fn draw(seed: u64, slot: usize, forced: &[Switch]) -> [Switch; NAMES.len()] {
    let mut rng = SmallRng::seed_from_u64(!seed.rotate_left(8) ^ slot as u64);
    NAMES.map(|name| {
        let drawn = Switch { name, mode: MODES.choose(&mut rng).expect("there are modes") };
        forced.iter().copied().find(|switch| switch.name == name).unwrap_or(drawn)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switch_without_effect_fails_the_run() {
        let log = r#"{"msg":"took a shortcut","shortcut":"inline","uses":4}"#;
        let check = |switch: &str| switch.parse::<Switch>().unwrap().check(log, true).ok();
        assert_eq!(["inline=always", "stand-in=never"].map(check), [Some(4), Some(0)]);
        assert_eq!(["inline=never", "stand-in=random"].map(check), [None, None]);
    }
}
