//! Reduced versions of the utilities that scripts use around etcdctl. Each runs as its own process,
//! and only when `PATH` has no program of its name.
//!
//! A utility first parses its arguments into a [`Job`], without side effects. The shell does the
//! same before it starts the process, so an unsupported option stops the script instead of becoming
//! an exit code.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, BufRead, BufReader, Write, stdout},
    os::unix::fs::MetadataExt,
    path::Path,
    process::ExitCode,
    time::Duration,
};

use go_flags::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};

use crate::{
    condition, date, grep,
    programs::NOT_FOUND,
    variables::{os, shown},
};

/// The work of a utility whose arguments are supported.
pub(crate) type Job = Box<dyn FnOnce() -> Outcome>;
/// A job, or the reason why the arguments are not supported.
pub(crate) type Parsed = Result<Job, String>;
type Tool = Command<Parsed>;

/// The exit code of a utility that failed. `grep` and `test` use 1 for "no match" and "false".
const FAILED: u8 = 2;
const LINES: &[Flag] = &[Flag::new("lines", Kind::Text, "").short('n').default("10")];
/// Utilities whose arguments do not follow the usual rules for flags.
const RAW_ARGUMENTS: [&str; 6] = ["[", "date", "echo", "false", "test", "true"];

static TOOLS: [&Tool; 17] = [
    &Tool::new("[ [!] CONDITION ]", "", condition::bracket),
    &Tool::new("cat [FILE...]", "", cat),
    &Tool::new("date [-u] [-d @SECONDS] [-I | -Iseconds | +FORMAT]", "", date::date),
    &Tool::new("echo [-n] [TEXT...]", "", echo),
    &Tool::new("egrep [-acioqvw] PATTERN [FILE]", "", grep::grep).flags(grep::FLAGS),
    &Tool::new("env", "", env),
    &Tool::new("false", "", |_| job(|| Err(Failure::silent(1)))),
    &Tool::new("grep [-EFacioqvw] PATTERN [FILE]", "", grep::grep).flags(grep::FLAGS),
    &Tool::new("head [-n N] [FILE]", "", head).flags(LINES),
    &Tool::new("hostname [-s]", "", hostname)
        .flags(&[Flag::new("short", Kind::Bool, "").short('s')]),
    &Tool::new("ls [-al] [PATH...]", "", ls).flags(&[
        Flag::new("all", Kind::Bool, "").short('a'),
        Flag::new("long", Kind::Bool, "").short('l'),
    ]),
    &Tool::new("pwd", "", pwd),
    &Tool::new("sleep SECONDS", "", sleep),
    &Tool::new("tail [-n [+]N] [FILE]", "", tail).flags(LINES),
    &Tool::new("test [!] CONDITION", "", condition::test),
    &Tool::new("true", "", |_| job(|| Ok(()))),
    &Tool::new("wc [-clw] [FILE]", "", wc).flags(&[
        Flag::new("lines", Kind::Bool, "").short('l'),
        Flag::new("words", Kind::Bool, "").short('w'),
        Flag::new("bytes", Kind::Bool, "").short('c'),
    ]),
];

pub(crate) fn named(name: &[u8]) -> Option<&'static Tool> {
    TOOLS.iter().copied().find(|tool| tool.name().as_bytes() == name)
}

/// Runs a utility in this process.
pub(crate) fn run(name: &[u8], words: &[Vec<u8>]) -> ExitCode {
    let tool = named(name).ok_or_else(|| format!("{}: not found", shown(name)));
    let job = match tool.and_then(|tool| parse(tool, words)) {
        Ok(job) => job,
        Err(why) => {
            eprintln!("sh: {why}");
            return NOT_FOUND.into();
        }
    };
    match job().and_then(|()| Ok(stdout().flush()?)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) if failure.message.is_empty() => failure.code.into(),
        Err(failure) => {
            eprintln!("{}: {failure}", shown(name));
            FAILED.into()
        }
    }
}

pub(crate) fn parse(tool: &'static Tool, words: &[Vec<u8>]) -> Parsed {
    let name = tool.name();
    let usage = tool.usage;
    if words == [b"--help"] && !["echo", "test"].contains(&name) {
        return job(move || Ok(writeln!(stdout(), "Usage: {usage}")?));
    }
    let mut words = words.to_vec();
    if RAW_ARGUMENTS.contains(&name) {
        words.insert(0, b"--".to_vec());
    }
    go_flags::parse(vec![tool], &words)
        .and_then(|invocation| tool.run.expect("every utility has a function")(&invocation))
        .map_err(|why| format!("{name}: {why} (the built-in version supports: {usage})"))
}

pub(crate) fn job(work: impl FnOnce() -> Outcome + 'static) -> Parsed {
    Ok(Box::new(work))
}

/// Returns the arguments that are not flags. The flag parser lets words such as `-5` through.
pub(crate) fn operands(invocation: &Invocation<Parsed>) -> Result<Vec<Vec<u8>>, String> {
    let words = &invocation.args;
    let before_dash = &words[..invocation.before_dash.unwrap_or(words.len())];
    match before_dash.iter().find(|word| matches!(word[..], [b'-', _, ..])) {
        Some(word) => Err(format!("unknown flag: {}", shown(word))),
        None => Ok(words.to_vec()),
    }
}

fn no_operands(invocation: &Invocation<Parsed>) -> Result<(), String> {
    let unexpected = |word: &Vec<u8>| Err(format!("unexpected argument {:?}", shown(word)));
    invocation.args.first().map_or(Ok(()), unexpected)
}

fn one_file(files: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, String> {
    if files.len() > 1 { Err("expected at most one file".into()) } else { Ok(files.to_vec()) }
}

fn cat(invocation: &Invocation<Parsed>) -> Parsed {
    let files = operands(invocation)?;
    job(move || each_line(&files, |line| stdout().write_all(line).map(|()| true)))
}

fn echo(invocation: &Invocation<Parsed>) -> Parsed {
    let (words, end) = match invocation.args.as_slice() {
        [first, rest @ ..] if first == b"-n" => (rest, ""),
        all => (all, "\n"),
    };
    if let Some(flag @ [b'-', letters @ ..]) = words.first().map(Vec::as_slice)
        && !letters.is_empty()
        && letters.iter().all(|letter| b"neE".contains(letter))
    {
        return Err(format!("unknown flag: {}", shown(flag)));
    }
    let line = [&words.join(&b' '), end.as_bytes()].concat();
    job(move || Ok(stdout().write_all(&line)?))
}

fn env(invocation: &Invocation<Parsed>) -> Parsed {
    no_operands(invocation)?;
    job(|| {
        for (name, value) in std::env::vars_os() {
            writeln!(stdout(), "{}={}", name.display(), value.display())?;
        }
        Ok(())
    })
}

fn hostname(invocation: &Invocation<Parsed>) -> Parsed {
    no_operands(invocation)?;
    let short = invocation.flags.bool("short");
    job(move || {
        let system = rustix::system::uname();
        let name = system.nodename().to_bytes().split(|byte| short && *byte == b'.').next();
        Ok(writeln!(stdout(), "{}", shown(name.unwrap_or_default()))?)
    })
}

fn pwd(invocation: &Invocation<Parsed>) -> Parsed {
    no_operands(invocation)?;
    job(|| {
        let dir = std::env::current_dir().map_err(|error| failed(b".", &error))?;
        Ok(writeln!(stdout(), "{}", dir.display())?)
    })
}

fn sleep(invocation: &Invocation<Parsed>) -> Parsed {
    let text = shown(&invocation.args.join(&b' ')).into_owned();
    match text.strip_suffix('s').unwrap_or(&text).parse::<f64>() {
        Ok(seconds @ 0.0..) => job(move || {
            std::thread::sleep(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX));
            Ok(())
        }),
        _ => Err(format!("invalid number of seconds {text:?}")),
    }
}

/// Parses the number of `-n 5` or `-5`, and the file.
fn line_count(invocation: &Invocation<Parsed>) -> Result<(usize, Vec<Vec<u8>>), String> {
    let (count, files) = match invocation.args.as_slice() {
        [first, rest @ ..] if matches!(first[..], [b'-', _, ..]) => (shown(&first[1..]), rest),
        [first, ..] if first.starts_with(b"+") => {
            return Err(format!("unexpected argument {:?}", shown(first)));
        }
        all => (invocation.flags.text("lines").into(), all),
    };
    let invalid = |_| format!("invalid number of lines {count:?}");
    Ok((count.parse().map_err(invalid)?, one_file(files)?))
}

fn head(invocation: &Invocation<Parsed>) -> Parsed {
    let (mut left, file) = line_count(invocation)?;
    job(move || {
        if left == 0 {
            return Ok(());
        }
        each_line(&file, |line| {
            left -= 1;
            stdout().write_all(line).map(|()| left > 0)
        })
    })
}

fn tail(invocation: &Invocation<Parsed>) -> Parsed {
    let (count, file) = line_count(invocation)?;
    let from_start = invocation.flags.text("lines").starts_with('+');
    job(move || {
        let mut last = VecDeque::new();
        let mut number = 0;
        each_line(&file, |line| {
            number += 1;
            if !from_start {
                last.push_back(line.to_vec());
                last.drain(..last.len().saturating_sub(count));
            } else if number >= count {
                stdout().write_all(line)?;
            }
            Ok(true)
        })?;
        Ok(last.iter().try_for_each(|line| stdout().write_all(line))?)
    })
}

fn wc(invocation: &Invocation<Parsed>) -> Parsed {
    let file = one_file(&operands(invocation)?)?;
    let selected = ["lines", "words", "bytes"].map(|name| invocation.flags.bool(name));
    job(move || {
        let mut counts = [0; 3];
        each_line(&file, |line| {
            counts[0] += usize::from(line.ends_with(b"\n"));
            counts[1] +=
                line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).count();
            counts[2] += line.len();
            Ok(true)
        })?;
        let columns = (0..3).filter(|at| selected[*at] || selected == [false; 3]);
        let mut columns: Vec<_> = columns.map(|at| counts[at].to_string()).collect();
        columns.extend(file.iter().map(|file| shown(file).into_owned()));
        Ok(writeln!(stdout(), "{}", columns.join(" "))?)
    })
}

fn ls(invocation: &Invocation<Parsed>) -> Parsed {
    let paths = operands(invocation)?;
    let [all, long] = ["all", "long"].map(|name| invocation.flags.bool(name));
    job(move || {
        let here = [b".".to_vec()];
        for word in if paths.is_empty() { &here } else { &paths[..] } {
            let lines =
                listing(Path::new(os(word)), all, long).map_err(|error| failed(word, &error));
            lines?.iter().try_for_each(|line| writeln!(stdout(), "{line}"))?;
        }
        Ok(())
    })
}

/// Lists a directory or a file. The long form adds mode, owner, group and size.
fn listing(path: &Path, all: bool, long: bool) -> io::Result<Vec<String>> {
    let mut files = Vec::new();
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            files.push((entry.file_name().display().to_string(), entry.metadata()?));
        }
        files.retain(|(name, _)| all || !name.starts_with('.'));
        files.sort_by(|left, right| left.0.cmp(&right.0));
    } else {
        files.push((path.display().to_string(), path.symlink_metadata()?));
    }
    let line = |(name, file): (String, fs::Metadata)| {
        if !long {
            return name;
        }
        let mode = file.mode() & 0o7777;
        let slash = if file.is_dir() { "/" } else { "" };
        format!("{mode:04o} {:5} {:5} {:12} {name}{slash}", file.uid(), file.gid(), file.len())
    };
    Ok(files.into_iter().map(line).collect())
}

/// Returns the failure for an I/O error on a file.
pub(crate) fn failed(file: &[u8], error: &io::Error) -> Failure {
    Failure::error(format!("{}: {}", shown(file), go_text::error::system(error)))
}

/// Calls `visit` for each line, including its newline, until it returns false.
pub(crate) fn each_line(
    files: &[Vec<u8>],
    mut visit: impl FnMut(&[u8]) -> io::Result<bool>,
) -> Outcome {
    let standard = [b"-".to_vec()];
    for file in if files.is_empty() { &standard } else { files } {
        let failed = |error| failed(file, &error);
        let mut input: Box<dyn BufRead> = match &file[..] {
            b"-" => Box::new(io::stdin().lock()),
            path => Box::new(BufReader::new(File::open(os(path)).map_err(failed)?)),
        };
        let mut line = Vec::new();
        while input.read_until(b'\n', &mut line).map_err(failed)? > 0 {
            if !visit(&line)? {
                return Ok(());
            }
            line.clear();
        }
    }
    Ok(())
}
