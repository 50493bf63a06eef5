//! A minimal `sh` for a container image that holds only this binary. It runs the command lines of
//! tutorials, probes and runbooks (docs/operate/shell.md).
//!
//! `syntax` parses a whole script, `precheck` looks for missing programs, `shell` runs the script,
//! and `tools` provides a few utilities that the image lacks. It is not a POSIX shell, so it never
//! lets a script continue past something that it does not support.

mod condition;
mod date;
mod fields;
mod grep;
mod precheck;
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

use go_text::error::system;

pub use shell::{Exit, Shell};
pub use syntax::is_unfinished;

const HELP: &str = "\
Usage: sh [-eux] [-o pipefail] [-c LINE [NAME [ARG...]] | FILE [ARG...]]

A minimal shell for running etcd, etcdctl and etcdutl in the oxetcd container image.
On a terminal, it opens the interactive key browser (etcdctl shell).

  syntax     NAME=value  'a' \"a\" \\a  $NAME ${NAME:-default} $1 \"$@\" $? $(...)  ; && || |  < > >> 2> 2>&1
  commands   cd command exec exit export set unset
  utilities  cat date echo egrep env false grep head hostname ls pwd sleep tail test [ true wc
             (reduced versions, used only when PATH has no program of that name)

This is not a POSIX shell. It does not support if, for, while, case, functions, subshells, background jobs,
here-documents or arithmetic, and it does not expand * ? or ~.

A script with unsupported syntax exits with 2 before it runs. A script that needs a missing program or an
unsupported option of a utility exits with 127, before it runs if possible and otherwise at that command.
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
            eprintln!("sh: {why} (see sh --help)");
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
            read.map_err(|error| format!("cannot read standard input: {}", system(&error)))?;
            script
        }
    };
    Ok(shell.finish_with(&script).into())
}
