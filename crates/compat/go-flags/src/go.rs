//! The dialect of Go's `flag` package. One and two dashes are equivalent, the first positional
//! argument ends the flags, and a flag that is not a boolean may take the next word as its value.
//!
//! Go's `urfave/cli` library first moves flags in front of arguments ([`parse_reordered`]). While
//! doing so it treats the word after any flag as its value, even after a boolean. So a flag after
//! an argument is recognized, unless a boolean flag directly precedes that argument.

use std::{collections::VecDeque, fmt};

use go_text::{
    number::{self, NumberError},
    quote::quote,
};

use super::flag::{Flag, Flags, Kind};

/// The words of a command line that are still to be read.
pub type Words = VecDeque<Vec<u8>>;

/// The flags of a program, and the storage for their values.
pub trait FlagSet {
    type Flag: Copy;

    /// Looks a flag up by a name without dashes.
    fn find(&self, name: &str) -> Option<Self::Flag>;

    /// Returns whether the flag is a boolean, which needs no value.
    fn is_switch(flag: Self::Flag) -> bool;

    /// Stores the value of a flag that was given as `name`, or returns why it is invalid.
    fn set(&mut self, flag: Self::Flag, name: &str, value: &str) -> Result<(), String>;

    /// Rewrites the next words into a form that Go accepts. It is called wherever a flag may start.
    fn normalize(&mut self, _words: &mut Words) {}
}

/// A command-line error, which is displayed with Go's text.
#[derive(Debug)]
pub enum ParseError {
    /// No flag has this name.
    Undefined(String),
    Other(String),
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ParseError::Undefined(name) => write!(f, "flag provided but not defined: -{name}"),
            ParseError::Other(text) => f.write_str(text),
        }
    }
}

/// Consumes flags from the front of `words`, up to the first argument, `--` or error.
pub fn read<S: FlagSet>(flags: &mut S, words: &mut Words) -> Result<(), ParseError> {
    let next = |words: &mut Words| Some(String::from_utf8_lossy(&words.pop_front()?).into_owned());
    loop {
        flags.normalize(words);
        if !words.front().is_some_and(|word| word.len() > 1 && word[0] == b'-') {
            return Ok(());
        }
        let Some(word) = next(words).filter(|word| word != "--") else { return Ok(()) };
        let body = word.strip_prefix("--").unwrap_or(&word[1..]);
        if body.starts_with(['-', '=']) {
            return Err(ParseError::Other(format!("bad flag syntax: {word}")));
        }
        let (name, value) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (body, None),
        };
        let flag = flags.find(name).ok_or_else(|| ParseError::Undefined(name.to_owned()))?;
        let value = value
            .or_else(|| if S::is_switch(flag) { Some("true".to_owned()) } else { next(words) })
            .ok_or_else(|| ParseError::Other(format!("flag needs an argument: -{name}")))?;
        crate::secret::check(&format!("--{name}"), &value).map_err(ParseError::Other)?;
        flags.set(flag, name, &value).map_err(|why| {
            ParseError::Other(match S::is_switch(flag) {
                true => format!("invalid boolean value {} for -{name}: {why}", quote(&value)),
                false => format!("invalid value {} for flag -{name}: {why}", quote(&value)),
            })
        })?;
    }
}

#[derive(Debug, Default)]
pub struct Parsed {
    pub flags: Flags,
    /// The positional arguments.
    pub args: Vec<Vec<u8>>,
    /// The number of arguments before `--`, if it was given.
    pub before_dash: Option<usize>,
    pub error: Option<String>,
    /// The error if a flag was given under two of its names.
    pub twice: Option<String>,
}

/// Parses a command line whose flags precede its arguments.
pub fn parse(flags: Flags, words: &[Vec<u8>]) -> Parsed {
    let mut given = Given { flags, names: Vec::new() };
    let mut words = Words::from(words.to_vec());
    let error = read(&mut given, &mut words).err().map(|mistake| mistake.to_string());
    let twice = given.flags.all().find_map(|flag| twice(flag, &given.names));
    Parsed { flags: given.flags, args: words.into(), before_dash: None, error, twice }
}

/// Parses a command line whose flags may follow its arguments.
pub fn parse_reordered(flags: Flags, words: &[Vec<u8>]) -> Parsed {
    let (words, before_dash) = reorder(&flags, words);
    Parsed { before_dash, ..parse(flags, &words) }
}

/// The flags, and the names under which they were given.
struct Given {
    flags: Flags,
    names: Vec<String>,
}

impl FlagSet for Given {
    type Flag = &'static Flag;

    fn find(&self, name: &str) -> Option<&'static Flag> {
        self.flags.named(name)
    }

    fn is_switch(flag: &Flag) -> bool {
        matches!(flag.kind, Kind::Bool)
    }

    fn set(&mut self, flag: &'static Flag, name: &str, value: &str) -> Result<(), String> {
        self.flags.take(flag, value).map_err(|_| {
            let error = match flag.kind {
                Kind::Int => number::int(value, 0).err(),
                Kind::Uint => number::uint(value, 0, u64::MAX).err(),
                Kind::Uint32 => number::uint(value, 0, u32::MAX.into()).err(),
                _ => None,
            };
            error.unwrap_or(NumberError::Syntax).flag_text()
        })?;
        self.names.push(name.to_owned());
        Ok(())
    }
}

fn twice(flag: &Flag, seen: &[String]) -> Option<String> {
    let mut given = flag.names().filter(|name| seen.iter().any(|seen| seen == name));
    let first = given.next()?;
    let second = given.next()?;
    Some(format!("Cannot use two forms of the same flag: {second} {first}"))
}

/// Moves flags and their possible values in front of the arguments, and `--` between the two
/// groups.
fn reorder(flags: &Flags, words: &[Vec<u8>]) -> (Vec<Vec<u8>>, Option<usize>) {
    let mut moved: Vec<Vec<u8>> = Vec::new();
    let mut left: Vec<Vec<u8>> = Vec::new();
    let mut before_dash = None;
    let mut may_be_value = false;
    for (at, word) in words.iter().enumerate() {
        let is_flag = is_flag(flags, word);
        if may_be_value && !is_flag {
            may_be_value = false;
            moved.push(word.clone());
        } else if word == b"--" {
            before_dash = Some(left.len());
            left.insert(0, word.clone());
            left.extend_from_slice(&words[at + 1..]);
            break;
        } else if is_flag {
            moved.push(word.clone());
            may_be_value = !word.contains(&b'=');
        } else {
            left.push(word.clone());
        }
    }
    moved.append(&mut left);
    (moved, before_dash)
}

fn is_flag(flags: &Flags, word: &[u8]) -> bool {
    let word = String::from_utf8_lossy(word);
    let Some(body) = word.strip_prefix("--").or_else(|| word.strip_prefix('-')) else {
        return false;
    };
    let body = body.strip_prefix('-').unwrap_or(body);
    flags.named(body.split('=').next().unwrap_or(body)).is_some()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const FLAGS: &[Flag] = &[
        Flag::new("sort", Kind::Bool, ""),
        Flag::new("recursive", Kind::Bool, "").others(&["r"]),
        Flag::new("ttl", Kind::Int, ""),
        Flag::new("timeout", Kind::Duration, "").default("2s"),
        Flag::new("roles", Kind::Texts, ""),
    ];

    fn read(line: &str) -> Parsed {
        let words: Vec<_> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        parse_reordered(Flags::of(&[FLAGS]), &words)
    }

    #[track_caller]
    fn args(line: &str, expected: &[&str]) -> Parsed {
        let parsed = read(line);
        assert_eq!(parsed.error, None);
        let found: Vec<_> = parsed.args.iter().map(|w| String::from_utf8_lossy(w)).collect();
        assert_eq!(found, expected, "{line}");
        parsed
    }

    #[test]
    fn flags_may_precede_or_follow_arguments() {
        let parsed = args("k v --ttl 0x10 -sort", &["k", "v"]);
        assert_eq!(parsed.flags.int("ttl"), 16);
        assert!(parsed.flags.bool("sort") && !parsed.flags.bool("recursive"));
        assert!(args("-r k", &["k"]).flags.bool("recursive"));
        // The word after a boolean moves with it, and then ends the flags.
        assert!(!args("--sort k --recursive", &["k", "--recursive"]).flags.bool("recursive"));
        assert_eq!(args("k", &["k"]).flags.duration("timeout"), Duration::from_secs(2));
        let parsed = args("u --roles a,c --roles=b", &["u"]);
        assert_eq!(parsed.flags.list("roles"), ["a,c", "b"]);
    }

    #[test]
    fn words_after_a_double_dash_are_arguments() {
        assert_eq!(args("k -- -v --sort", &["k", "-v", "--sort"]).before_dash, Some(1));
        assert_eq!(args("-- k", &["k"]).before_dash, Some(0));
        assert_eq!(args("k -5", &["k", "-5"]).before_dash, None);
        args("-", &["-"]);
    }

    #[test]
    fn errors_match_go() {
        for (line, error) in [
            ("--nope", "flag provided but not defined: -nope"),
            ("-=x", "bad flag syntax: -=x"),
            ("---sort", "bad flag syntax: ---sort"),
            ("--ttl", "flag needs an argument: -ttl"),
            ("--ttl x", "invalid value \"x\" for flag -ttl: parse error"),
            (
                "--ttl 9223372036854775808",
                "invalid value \"9223372036854775808\" for flag -ttl: value out of range",
            ),
            ("--sort=x", "invalid boolean value \"x\" for -sort: parse error"),
            ("--timeout 5", "invalid value \"5\" for flag -timeout: parse error"),
        ] {
            assert_eq!(read(line).error.as_deref(), Some(error), "{line}");
        }
        let twice = "Cannot use two forms of the same flag: r recursive";
        assert_eq!(read("-r --recursive").twice.as_deref(), Some(twice));
        assert_eq!(read("-r -r").twice, None);
    }
}
