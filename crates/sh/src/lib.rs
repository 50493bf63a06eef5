//! `sh` for an image that has nothing but this binary: runs the lines of tutorials, probes and runbooks
//! (docs/operate/shell.md).
//!
//! `syntax` reads a script as a whole, `shell` runs it, `tools` stands in for a few programs that such
//! an image lacks. It is no POSIX shell: a script with syntax that is missing here is refused by the name
//! of that syntax before any of it runs.

mod fields;
mod grep;
mod input;
mod programs;
mod shell;
mod streams;
mod syntax;
mod tools;
mod variables;

use std::{
    ffi::OsString,
    io::{IsTerminal, Read, stdin},
    os::unix::ffi::OsStringExt,
    process::ExitCode,
};

use gotext::error::system;

pub use shell::{Exit, Shell};
pub use syntax::is_unfinished;

const HELP: &str = "\
Usage: sh [-eux] [-o pipefail] [-c LINE [NAME [ARG...]] | FILE [ARG...]]

The sh of oxetcd runs lines with etcd, etcdctl and etcdutl. On a terminal it opens the shell over the keys.

  syntax    NAME=value  'a' \"a\" \\a  $NAME ${NAME:-default} $1 \"$@\" $? $(...)  ; && || |  < > >> 2> 2>&1
  built in  cd command exec exit export set unset
  programs  those in PATH; without them, small forms of cat echo env false grep head ls pwd sleep tail true wc

It is no POSIX shell: it has no if, for, while, case, functions, subshells, background jobs, here-documents
or arithmetic, and * ? ~ stand for themselves.
";

/// Runs `sh` with these arguments, without the program's name. `console` takes over on a terminal.
pub fn main(args: Vec<OsString>, console: fn(Shell) -> ExitCode) -> ExitCode {
    let words: Vec<Vec<u8>> = args.into_iter().map(OsString::into_vec).collect();
    match &words[..] {
        [first, name, rest @ ..] if first == programs::AS_TOOL.as_bytes() => tools::run(name, rest),
        [only] if only == b"--help" => {
            print!("{HELP}");
            ExitCode::SUCCESS
        }
        _ => start(&words, console).unwrap_or_else(|why| {
            eprintln!("sh: {why}");
            ExitCode::from(shell::MISUSED)
        }),
    }
}

fn start(words: &[Vec<u8>], console: fn(Shell) -> ExitCode) -> Result<ExitCode, String> {
    let mut shell = Shell::of_process();
    let (letters, rest) = shell.set_options(words, b"cils")?;
    let script = match rest {
        [] if letters.contains(&b'c') => return Err("-c requires an argument".into()),
        [line, arguments @ ..] if letters.contains(&b'c') => {
            shell.set_arguments(arguments.first(), arguments.get(1..).unwrap_or_default());
            line.clone()
        }
        [file, arguments @ ..] if !letters.contains(&b's') => {
            shell.set_arguments(Some(file), arguments);
            std::fs::read(variables::os(file)).map_err(|error| {
                format!("cannot open {}: {}", variables::shown(file), system(&error))
            })?
        }
        _ if stdin().is_terminal() => return Ok(console(shell)),
        arguments => {
            shell.set_arguments(None, arguments);
            let mut script = Vec::new();
            let read = stdin().read_to_end(&mut script);
            read.map_err(|error| format!("read standard input: {}", system(&error)))?;
            script
        }
    };
    Ok(shell.finish_with(&script).into())
}
