//! The `grep` and `egrep` utilities, for one file or standard input.

use std::io::{Write, stdout};

use go_flags::{
    Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Flags, Kind},
};
use regex_lite::{Regex, RegexBuilder};

use crate::{
    tools::{Parsed, each_line, job, operands},
    variables::shown,
};

pub(crate) const FLAGS: &[Flag] = &[
    Flag::new("extended-regexp", Kind::Bool, "").short('E'),
    Flag::new("fixed-strings", Kind::Bool, "").short('F'),
    Flag::new("text", Kind::Bool, "").short('a'),
    Flag::new("count", Kind::Bool, "").short('c'),
    Flag::new("ignore-case", Kind::Bool, "").short('i'),
    Flag::new("only-matching", Kind::Bool, "").short('o'),
    Flag::new("quiet", Kind::Bool, "").short('q'),
    Flag::new("invert-match", Kind::Bool, "").short('v'),
    Flag::new("word-regexp", Kind::Bool, "").short('w'),
];

pub(crate) fn grep(invocation: &Invocation<Parsed>) -> Parsed {
    let flags = invocation.flags.clone();
    let words = operands(invocation)?;
    let Some((pattern, file @ ([] | [_]))) = words.split_first() else {
        return Err("expected a pattern and at most one file".into());
    };
    let given = shown(pattern);
    let unsupported = |why: &str| format!("unsupported pattern {given:?}: {why}");
    if given.contains('\n') {
        return Err(unsupported("it has more than one line"));
    }
    let extended = flags.bool("extended-regexp") || invocation.command().name() == "egrep";
    let mut pattern = match flags.bool("fixed-strings") {
        true => regex_lite::escape(&given),
        false => translated(&given, extended).map_err(|why| unsupported(&why))?,
    };
    if flags.bool("word-regexp") {
        pattern = format!(r"\b{{start-half}}(?:{pattern})\b{{end-half}}");
    }
    let pattern = RegexBuilder::new(&pattern).case_insensitive(flags.bool("ignore-case")).build();
    let pattern = pattern.map_err(|why| unsupported(&why.to_string()))?;
    let file = file.to_vec();
    job(move || search(&pattern, &flags, &file))
}

fn search(pattern: &Regex, flags: &Flags, file: &[Vec<u8>]) -> Outcome {
    let on = |name| flags.bool(name);
    let [invert, quiet, counts, only] = ["invert-match", "quiet", "count", "only-matching"].map(on);
    let mut out = stdout().lock();
    let mut count = 0_u64;
    each_line(file, |line| {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let text = shown(line);
        if pattern.is_match(&text) == invert {
            return Ok(true);
        }
        count += 1;
        if quiet || counts {
            return Ok(!quiet);
        }
        if only {
            let mut found = pattern.find_iter(&text).filter(|found| !found.is_empty());
            found.try_for_each(|found| writeln!(out, "{}", found.as_str()))?;
        } else {
            out.write_all(&[line, b"\n"].concat())?;
        }
        Ok(true)
    })?;
    if counts && !quiet {
        writeln!(out, "{count}")?;
    }
    if count == 0 { Err(Failure::silent(1)) } else { Ok(()) }
}

/// Translates a POSIX pattern for the regex library. In a basic pattern `(){}|+?` are operators
/// only after a backslash. Inside brackets a backslash is literal. Fails where the library would
/// match other text.
fn translated(pattern: &str, extended: bool) -> Result<String, String> {
    let swapped = |c: char| !extended && "(){}|+?".contains(c);
    let mut out = String::new();
    let mut chars = pattern.chars().peekable();
    let mut brackets = 0;
    while let Some(c) = chars.next() {
        match c {
            '[' if brackets == 0 || chars.peek() == Some(&':') => {
                brackets += 1;
                out.push(c);
                out.extend(chars.next_if_eq(&'^'));
                out.extend(chars.next_if_eq(&']'));
            }
            ']' if brackets > 0 => {
                brackets -= 1;
                out.push(c);
            }
            '[' if matches!(chars.peek(), Some('=' | '.')) => {
                return Err("equivalence classes and collating symbols are not available".into());
            }
            '[' | '\\' if brackets > 0 => out.extend(['\\', c]),
            '\\' => match chars.next() {
                Some(next) if swapped(next) => out.push(next),
                Some(next) if next.is_ascii_alphanumeric() && !"bBsSwW".contains(next) => {
                    return Err(format!("\\{next} is not available"));
                }
                next => out.extend([c].into_iter().chain(next)),
            },
            _ if swapped(c) || c == '*' && out.is_empty() => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    Ok(out)
}
