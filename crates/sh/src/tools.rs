//! Stand-ins for the programs that tutorials put beside etcdctl. Each runs as a process of its own, and
//! only where `PATH` has no program of its name. A flag that one lacks is refused.

use std::{
    collections::VecDeque,
    fs,
    io::{self, Write, stdout},
    os::unix::fs::MetadataExt,
    path::Path,
    process::ExitCode,
    time::Duration,
};

use cli::{
    Command, Invocation,
    exit::{Failure, Outcome},
    flag::{Flag, Kind},
};

use crate::{
    grep::GREP,
    input::{each_line, failed},
    variables::{os, shown},
};

/// The exit code of a tool in trouble; 1 is `grep`'s answer that nothing matches.
const TROUBLE: u8 = 2;
const LINES: &[Flag] = &[Flag::new("lines", Kind::Text, "").short('n').default("10")];

static TOOLS: [&Command; 12] = [
    &Command::new("cat [FILE...]", "", cat),
    &Command::new("echo [-n] [TEXT...]", "", echo),
    &Command::new("env", "", env),
    &Command::new("false", "", |_| Err(Failure::silent(1))),
    &GREP,
    &Command::new("head [-n N] [FILE]", "", head).flags(LINES),
    &Command::new("ls [-al] [PATH...]", "", ls).flags(&[
        Flag::new("all", Kind::Bool, "").short('a'),
        Flag::new("long", Kind::Bool, "").short('l'),
    ]),
    &Command::new("pwd", "", pwd),
    &Command::new("sleep SECONDS", "", sleep),
    &Command::new("tail [-n [+]N] [FILE]", "", tail).flags(LINES),
    &Command::new("true", "", |_| Ok(())),
    &Command::new("wc [-clw] [FILE]", "", wc).flags(&[
        Flag::new("lines", Kind::Bool, "").short('l'),
        Flag::new("words", Kind::Bool, "").short('w'),
        Flag::new("bytes", Kind::Bool, "").short('c'),
    ]),
];

/// Finds a tool.
pub(crate) fn named(name: &[u8]) -> Option<&'static Command> {
    TOOLS.iter().copied().find(|tool| tool.name().as_bytes() == name)
}

/// Runs a tool as this process.
pub(crate) fn run(name: &[u8], words: &[Vec<u8>]) -> ExitCode {
    match outcome(name, words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) if failure.message().is_empty() => failure.code().into(),
        Err(failure) => {
            eprintln!("{}: {failure}", shown(name));
            TROUBLE.into()
        }
    }
}

fn outcome(name: &[u8], words: &[Vec<u8>]) -> Outcome {
    let tool = named(name).ok_or_else(|| Failure::error("not found"))?;
    let mut words = words.to_vec();
    if name == b"echo" {
        words.insert(0, b"--".to_vec());
    } else if words == [b"--help"] {
        return Ok(writeln!(stdout(), "Usage: {}", tool.usage())?);
    }
    let invocation = cli::parse(vec![tool], &words)
        .map_err(|why| Failure::error(format!("{why}; the sh of oxetcd has {}", tool.usage())))?;
    tool.run().expect("every tool does something")(&invocation)?;
    Ok(stdout().flush()?)
}

fn cat(invocation: &Invocation) -> Outcome {
    each_line(invocation.args(), |line| stdout().write_all(line).map(|()| true))
}

fn echo(invocation: &Invocation) -> Outcome {
    let (words, end) = match invocation.args() {
        [first, ..] if first == b"-e" => return Err(Failure::error("-e is missing in this sh")),
        [first, rest @ ..] if first == b"-n" => (rest, ""),
        all => (all, "\n"),
    };
    Ok(stdout().write_all(&[&words.join(&b' '), end.as_bytes()].concat())?)
}

fn env(invocation: &Invocation) -> Outcome {
    if !invocation.args().is_empty() {
        return Err(Failure::error("write NAME=value before the program instead"));
    }
    for (name, value) in std::env::vars_os() {
        writeln!(stdout(), "{}={}", name.display(), value.display())?;
    }
    Ok(())
}

fn pwd(_: &Invocation) -> Outcome {
    let folder = std::env::current_dir().map_err(|error| failed(b".", &error))?;
    Ok(writeln!(stdout(), "{}", folder.display())?)
}

fn sleep(invocation: &Invocation) -> Outcome {
    let text = shown(&invocation.args().join(&b' ')).into_owned();
    match text.strip_suffix('s').unwrap_or(&text).parse::<f64>() {
        Ok(seconds @ 0.0..) => {
            std::thread::sleep(Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX));
            Ok(())
        }
        _ => Err(Failure::error(format!("{text:?} is no number of seconds"))),
    }
}

/// Reads the number of `-n 5` or `-5`, and the files.
fn line_count(invocation: &Invocation) -> Result<(usize, &[Vec<u8>]), Failure> {
    let (count, files) = match invocation.args() {
        [first, rest @ ..] if matches!(first[..], [b'-', _, ..]) => (shown(&first[1..]), rest),
        all => (invocation.flags().text("lines").into(), all),
    };
    let wrong = |_| Failure::error(format!("{count:?} is no number of lines"));
    Ok((count.parse().map_err(wrong)?, one_file(files)?))
}

fn one_file(files: &[Vec<u8>]) -> Result<&[Vec<u8>], Failure> {
    if files.len() > 1 { Err(Failure::error("takes at most one file")) } else { Ok(files) }
}

fn head(invocation: &Invocation) -> Outcome {
    let (mut left, file) = line_count(invocation)?;
    if left == 0 {
        return Ok(());
    }
    each_line(file, |line| {
        left -= 1;
        stdout().write_all(line).map(|()| left > 0)
    })
}

fn tail(invocation: &Invocation) -> Outcome {
    let (count, file) = line_count(invocation)?;
    let from_start = invocation.flags().text("lines").starts_with('+');
    let (mut last, mut number) = (VecDeque::new(), 0);
    each_line(file, |line| {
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
}

fn wc(invocation: &Invocation) -> Outcome {
    let mut counts = [0; 3];
    each_line(one_file(invocation.args())?, |line| {
        counts[0] += usize::from(line.ends_with(b"\n"));
        counts[1] += line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).count();
        counts[2] += line.len();
        Ok(true)
    })?;
    let asked = ["lines", "words", "bytes"].map(|name| invocation.flags().bool(name));
    let columns = (0..3).filter(|at| asked[*at] || asked == [false; 3]);
    let mut columns: Vec<_> = columns.map(|at| counts[at].to_string()).collect();
    columns.extend(invocation.args().iter().map(|file| shown(file).into_owned()));
    Ok(writeln!(stdout(), "{}", columns.join(" "))?)
}

fn ls(invocation: &Invocation) -> Outcome {
    let here = [b".".to_vec()];
    for word in if invocation.args().is_empty() { &here } else { invocation.args() } {
        let lines = listing(Path::new(os(word)), invocation).map_err(|error| failed(word, &error));
        lines?.iter().try_for_each(|line| writeln!(stdout(), "{line}"))?;
    }
    Ok(())
}

/// Lists a folder or a file; the long form has mode, owner, group and bytes.
fn listing(path: &Path, invocation: &Invocation) -> io::Result<Vec<String>> {
    let mut files = Vec::new();
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            files.push((entry.file_name().display().to_string(), entry.metadata()?));
        }
        files.retain(|(name, _)| invocation.flags().bool("all") || !name.starts_with('.'));
        files.sort_by(|left, right| left.0.cmp(&right.0));
    } else {
        files.push((path.display().to_string(), path.symlink_metadata()?));
    }
    let line = |(name, file): (String, fs::Metadata)| {
        if !invocation.flags().bool("long") {
            return name;
        }
        let (mode, slash) = (file.mode() & 0o7777, if file.is_dir() { "/" } else { "" });
        format!("{mode:04o} {:5} {:5} {:12} {name}{slash}", file.uid(), file.gid(), file.len())
    };
    Ok(files.into_iter().map(line).collect())
}
