//! The `test` and `[` utilities: POSIX expressions of one condition, optionally negated with `!`.

use std::{os::unix::fs::FileTypeExt, path::Path};

use go_flags::{Invocation, exit::Failure};
use rustix::fs::{Access, access};

use crate::{
    tools::{Parsed, job},
    variables::{os, shown},
};

type Condition = Box<dyn FnOnce() -> bool>;

pub(crate) fn test(invocation: &Invocation<Parsed>) -> Parsed {
    evaluate(&invocation.args)
}

pub(crate) fn bracket(invocation: &Invocation<Parsed>) -> Parsed {
    match invocation.args.as_slice() {
        [words @ .., last] if last == b"]" => evaluate(words),
        _ => Err("the closing ] is missing".into()),
    }
}

fn evaluate(words: &[Vec<u8>]) -> Parsed {
    let holds = parse(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
    job(|| if holds() { Ok(()) } else { Err(Failure::silent(1)) })
}

/// As in POSIX, the number of words decides which of them is the operator.
fn parse(words: &[&[u8]]) -> Result<Condition, String> {
    let constant = |holds: bool| Ok(Box::new(move || holds) as Condition);
    match *words {
        [] => constant(false),
        [text] | [b"-n", text] => constant(!text.is_empty()),
        [b"-z", text] => constant(text.is_empty()),
        [left, b"=" | b"==", right] => constant(left == right),
        [left, b"!=", right] => constant(left != right),
        [left, b"-eq", right] => constant(integer(left)? == integer(right)?),
        [left, b"-ne", right] => constant(integer(left)? != integer(right)?),
        [left, b"-lt", right] => constant(integer(left)? < integer(right)?),
        [left, b"-le", right] => constant(integer(left)? <= integer(right)?),
        [left, b"-gt", right] => constant(integer(left)? > integer(right)?),
        [left, b"-ge", right] => constant(integer(left)? >= integer(right)?),
        [b"!", ref rest @ ..] if rest.len() <= 3 => {
            let holds = parse(rest)?;
            Ok(Box::new(|| !holds()))
        }
        [operator, path] => file(operator, path),
        [_, operator, _] => Err(unsupported(operator)),
        _ => Err("too many arguments: quote variables, and join conditions with && or ||".into()),
    }
}

fn unsupported(operator: &[u8]) -> String {
    format!("unsupported operator {:?}", shown(operator))
}

fn integer(word: &[u8]) -> Result<i64, String> {
    shown(word).trim().parse().map_err(|_| format!("invalid integer {:?}", shown(word)))
}

fn file(operator: &[u8], path: &[u8]) -> Result<Condition, String> {
    let holds: fn(&Path) -> bool = match operator {
        b"-e" => Path::exists,
        b"-f" => Path::is_file,
        b"-d" => Path::is_dir,
        b"-L" | b"-h" => Path::is_symlink,
        b"-s" => |path| path.metadata().is_ok_and(|file| file.len() > 0),
        b"-S" => |path| path.metadata().is_ok_and(|file| file.file_type().is_socket()),
        b"-r" => |path| access(path, Access::READ_OK).is_ok(),
        b"-w" => |path| access(path, Access::WRITE_OK).is_ok(),
        b"-x" => |path| access(path, Access::EXEC_OK).is_ok(),
        _ => return Err(unsupported(operator)),
    };
    // The shell does not expand these characters, so the condition would be false for files that
    // exist.
    if path.starts_with(b"~") || path.iter().any(|byte| b"*?".contains(byte)) {
        return Err(format!("cannot test {:?}: * ? and ~ are not expanded", shown(path)));
    }
    let path = Path::new(os(path)).to_owned();
    Ok(Box::new(move || holds(&path)))
}
