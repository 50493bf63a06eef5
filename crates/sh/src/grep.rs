//! A stand-in for `grep`, over one file or standard input.

use std::io::{Write, stdout};

use cli::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};
use regex_lite::RegexBuilder;

use crate::{input::each_line, variables::shown};

pub(crate) static GREP: Command =
    Command::new("grep [-EFacioqvw] PATTERN [FILE]", "", grep).flags(&[
        Flag::new("extended-regexp", Kind::Bool, "").short('E'),
        Flag::new("fixed-strings", Kind::Bool, "").short('F'),
        Flag::new("text", Kind::Bool, "").short('a'),
        Flag::new("count", Kind::Bool, "").short('c'),
        Flag::new("ignore-case", Kind::Bool, "").short('i'),
        Flag::new("only-matching", Kind::Bool, "").short('o'),
        Flag::new("quiet", Kind::Bool, "").short('q'),
        Flag::new("invert-match", Kind::Bool, "").short('v'),
        Flag::new("word-regexp", Kind::Bool, "").short('w'),
    ]);

fn grep(invocation: &Invocation) -> Outcome {
    let on = |name| invocation.flags().bool(name);
    let Some((pattern, file @ ([] | [_]))) = invocation.args().split_first() else {
        return Err(Failure::error("takes a pattern and at most one file"));
    };
    let mut pattern = match on("fixed-strings") {
        true => regex_lite::escape(&shown(pattern)),
        false => translated(&shown(pattern), on("extended-regexp")),
    };
    if on("word-regexp") {
        pattern = format!(r"\b{{start-half}}(?:{pattern})\b{{end-half}}");
    }
    let pattern = RegexBuilder::new(&pattern).case_insensitive(on("ignore-case")).build()?;
    let [invert, quiet, counts, only] = ["invert-match", "quiet", "count", "only-matching"].map(on);
    let (mut out, mut count) = (stdout().lock(), 0_u64);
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

/// Rewrites a pattern of POSIX for the library. In a basic one `(){}|+?` are operators only behind a
/// backslash; within brackets a backslash is itself.
fn translated(pattern: &str, extended: bool) -> String {
    let swapped = |c: char| !extended && "(){}|+?".contains(c);
    let (mut out, mut chars, mut brackets) = (String::new(), pattern.chars().peekable(), 0);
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
            '[' | '\\' if brackets > 0 => out.extend(['\\', c]),
            '\\' => match chars.next() {
                Some(next) if swapped(next) => out.push(next),
                next => out.extend([c].into_iter().chain(next)),
            },
            _ if swapped(c) || c == '*' && out.is_empty() => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    out
}
