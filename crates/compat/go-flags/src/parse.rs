//! From a command's words to the values of its flags and its arguments.

use super::{
    Command, Invocation,
    find::known_flags,
    flag::{Flag, Flags},
};

/// Reads the words that follow the names of `path`. Flags may stand anywhere before `--`.
pub fn parse<R>(
    path: Vec<&'static Command<R>>,
    words: &[Vec<u8>],
) -> Result<Invocation<R>, String> {
    let mut flags = known_flags(&path);
    let mut before_dash = None;
    let mut args = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let text = String::from_utf8_lossy(word);
        // `put k -v`: behind a key stands a value more often than a flag that no command has.
        let or_text = |why: String| match !args.is_empty() && why.starts_with("unknown ") {
            true if !why.ends_with(')') => {
                format!("{why} (to pass it as an argument, put -- before it)")
            }
            _ => why,
        };
        if text == "--" {
            before_dash = Some(args.len());
            args.extend(words.by_ref().cloned());
        } else if !text.starts_with('-') || text == "-" || is_no_flag(&text, &flags) {
            args.push(word.clone());
        } else if let Some(long) = text.strip_prefix("--") {
            set_long(&mut flags, &text, long, &mut words).map_err(or_text)?;
        } else if let Some(long) = long_behind_one_dash(&text, &flags) {
            set_long(&mut flags, &text, long, &mut words).map_err(or_text)?;
        } else {
            set_short(&mut flags, &text[1..], &mut words).map_err(or_text)?;
        }
    }
    Ok(Invocation { path, flags, args, before_dash })
}

/// Whether a word that begins with a dash is a text none the less: `-100`, `-----BEGIN KEY-----`. No
/// name of a flag begins with a digit or has a blank in it; but flags may have been quoted together.
fn is_no_flag(word: &str, flags: &Flags) -> bool {
    if let Some(long) = word.strip_prefix("--") {
        let name = long.split('=').next().unwrap_or(long);
        let first = name.split(char::is_whitespace).next().unwrap_or(name);
        return first != name && flags.meant(first).or_else(|| flags.similar(first)).is_none();
    }
    let first = word.chars().nth(1);
    first.is_some_and(|c| c.is_ascii_digit() || c.is_whitespace())
}

/// The name in `-keys-only`: long names behind one dash are what Go's own flags look like.
pub(crate) fn long_behind_one_dash<'a>(word: &'a str, flags: &Flags) -> Option<&'a str> {
    let long = word.strip_prefix('-')?;
    let name = long.split('=').next().unwrap_or(long);
    (name.len() > 1 && flags.find(name).is_some()).then_some(long)
}

type Words<'a> = std::slice::Iter<'a, Vec<u8>>;

fn set_long(
    flags: &mut Flags,
    word: &str,
    long: &str,
    words: &mut Words<'_>,
) -> Result<(), String> {
    if long.starts_with(['-', '=']) {
        return Err(format!("bad flag syntax: {word}"));
    }
    let (name, value) = match long.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (long, None),
    };
    let flag = flags.meant(name).ok_or_else(|| unknown(name, flags))?;
    match (value, flag.value_alone()) {
        (Some(value), _) => set(flags, flag, value),
        (None, Some(value)) => set(flags, flag, value),
        (None, None) => {
            let value = words.next().ok_or_else(|| format!("flag needs an argument: --{name}"))?;
            set(flags, flag, &String::from_utf8_lossy(value))
        }
    }
}

fn set(flags: &mut Flags, flag: &'static Flag, value: &str) -> Result<(), String> {
    crate::secret::check(&format!("--{}", flag.name()), value)?;
    flags.set(flag, value)
}

fn unknown(name: &str, flags: &Flags) -> String {
    let meant =
        flags.similar(name).map(|flag: &Flag| format!(" (did you mean --{}?)", flag.name()));
    format!("unknown flag: --{name}{}", meant.unwrap_or_default())
}
/// One or more one-letter flags in one word; the last may have its value in it.
fn set_short(flags: &mut Flags, letters: &str, words: &mut Words<'_>) -> Result<(), String> {
    let mut rest = letters;
    while let Some(letter) = rest.chars().next() {
        let shown = rest;
        rest = &rest[letter.len_utf8()..];
        let flag = flags
            .find_short(letter)
            .ok_or_else(|| format!("unknown shorthand flag: '{letter}' in -{shown}"))?;
        if let Some(value) = rest.strip_prefix('=')
            && !value.is_empty()
        {
            return set(flags, flag, value);
        }
        if let Some(value) = flag.value_alone() {
            set(flags, flag, value)?;
            continue;
        }
        if !rest.is_empty() {
            return set(flags, flag, rest);
        }
        let value = words
            .next()
            .ok_or_else(|| format!("flag needs an argument: '{letter}' in -{shown}"))?;
        return set(flags, flag, &String::from_utf8_lossy(value));
    }
    Ok(())
}
