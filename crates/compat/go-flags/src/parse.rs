//! Parses a command's flags and arguments in cobra's dialect.

use super::{
    Command, Invocation,
    find::known_flags,
    flag::{Flag, Flags},
    misread,
};

/// Parses the words that remain after the command names. Flags may appear anywhere before `--`.
pub fn parse<R>(
    path: Vec<&'static Command<R>>,
    words: &[Vec<u8>],
) -> Result<Invocation<R>, String> {
    let mut flags = known_flags(&path);
    let takes_command_line = path.last().is_some_and(|command| command.takes_command_line);
    let mut before_dash = None;
    let mut last_flag: Option<&Flag> = None;
    let mut swallowed = None;
    let mut shed = None;
    let mut bare_flag = None;
    let mut args = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let text = String::from_utf8_lossy(word);
        // In `put k -v`, the unknown flag is probably meant as a value, so suggest `--`.
        let hint =
            if args.is_empty() { "" } else { " (to pass it as an argument, put -- before it)" };
        let is_exact = takes_command_line && args.len() > 1;
        let rest = words.as_slice();
        last_flag = if text == "--" {
            before_dash = Some(args.len());
            args.extend(words.by_ref().cloned());
            None
        } else if !text.starts_with('-') || text == "-" || is_dashed_argument(&text, &flags) {
            let is_shed = |flag: &&Flag| misread::may_be_value(flag, &text, args.is_empty());
            shed = shed.or(bare_flag.filter(is_shed));
            args.push(word.clone());
            None
        } else if let Some(long) = text.strip_prefix("--") {
            let name = long.split('=').next().unwrap_or(long);
            if is_exact && flags.find(name).is_none() {
                return Err(format!("unknown flag: --{name}{hint}"));
            }
            Some(set_long(&mut flags, &text, long, &mut words, hint)?)
        } else if let Some(long) = long_behind_one_dash(&text, &flags).filter(|_| !is_exact) {
            Some(set_long(&mut flags, &text, long, &mut words, hint)?)
        } else {
            set_short(&mut flags, &text[1..], &mut words, hint)?
        };

        if swallowed.is_none() && words.len() < rest.len() {
            swallowed = last_flag.zip(long_flag(&flags, &String::from_utf8_lossy(&rest[0])));
        }
        bare_flag = last_flag.filter(|flag| flag.stands_alone() && !text.contains('='));
    }

    let invocation = Invocation { path, flags, args, before_dash, last_flag, swallowed, shed };
    misread::check(&invocation)?;
    Ok(invocation)
}

/// Returns whether a word that starts with a dash is nevertheless an argument, like `-100` or
/// `-----BEGIN KEY-----`. No flag's name starts with a digit or contains a space. A word that
/// starts like a known flag is not an argument, because it may be several flags quoted together.
fn is_dashed_argument(word: &str, flags: &Flags) -> bool {
    if let Some(long) = word.strip_prefix("--") {
        let name = long.split('=').next().unwrap_or(long);
        let first = name.split(char::is_whitespace).next().unwrap_or(name);
        return first != name && flags.meant(first).or_else(|| flags.similar(first)).is_none();
    }
    let first = word.chars().nth(1);
    first.is_some_and(|c| c.is_ascii_digit() || c.is_whitespace())
}

/// Returns the name in a long flag with a single dash, such as `-keys-only`, which is the style of
/// Go's `flag` package.
pub(crate) fn long_behind_one_dash<'a>(word: &'a str, flags: &Flags) -> Option<&'a str> {
    let long = word.strip_prefix('-')?;
    let name = long.split('=').next().unwrap_or(long);
    (name.len() > 1 && flags.find(name).is_some()).then_some(long)
}

/// Returns the flag that a word of the form `--name` or `--name=value` would set.
pub(crate) fn long_flag(flags: &Flags, word: &str) -> Option<&'static Flag> {
    flags.meant(word.strip_prefix("--")?.split('=').next()?.trim_end())
}

type Words<'a> = std::slice::Iter<'a, Vec<u8>>;

fn set_long(
    flags: &mut Flags,
    word: &str,
    long: &str,
    words: &mut Words<'_>,
    hint: &str,
) -> Result<&'static Flag, String> {
    if long.starts_with(['-', '=']) {
        return Err(format!("bad flag syntax: {word}"));
    }
    let (name, value) = match long.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (long, None),
    };
    let flag = flags.meant(name).ok_or_else(|| unknown(name, flags, hint))?;
    match (value, flag.value_alone()) {
        (Some(value), _) => set(flags, flag, value),
        (None, Some(value)) => set(flags, flag, value),
        (None, None) => {
            let value = words.next().ok_or_else(|| format!("flag needs an argument: --{name}"))?;
            set(flags, flag, &String::from_utf8_lossy(value))
        }
    }
}

fn set(flags: &mut Flags, flag: &'static Flag, value: &str) -> Result<&'static Flag, String> {
    crate::secret::check(&format!("--{}", flag.name), value)?;
    flags.set(flag, value).map(|()| flag)
}

fn unknown(name: &str, flags: &Flags, hint: &str) -> String {
    let meant = flags.similar(name).map(|flag: &Flag| format!(" (did you mean --{}?)", flag.name));
    format!("unknown flag: --{name}{}", meant.as_deref().unwrap_or(hint))
}

/// Parses one or more short flags in one word. Returns the last if its value follows it.
fn set_short(
    flags: &mut Flags,
    letters: &str,
    words: &mut Words<'_>,
    hint: &str,
) -> Result<Option<&'static Flag>, String> {
    let mut rest = letters;
    while let Some(letter) = rest.chars().next() {
        let shown = rest;
        rest = &rest[letter.len_utf8()..];
        let flag = flags
            .find_short(letter)
            .ok_or_else(|| format!("unknown shorthand flag: '{letter}' in -{shown}{hint}"))?;
        if let Some(value) = rest.strip_prefix('=')
            && !value.is_empty()
        {
            return set(flags, flag, value).map(Some);
        }
        if let Some(value) = flag.value_alone() {
            set(flags, flag, value)?;
            continue;
        }
        if !rest.is_empty() {
            return set(flags, flag, rest).map(Some);
        }
        let value = words
            .next()
            .ok_or_else(|| format!("flag needs an argument: '{letter}' in -{shown}"))?;
        return set(flags, flag, &String::from_utf8_lossy(value)).map(Some);
    }
    Ok(None)
}
