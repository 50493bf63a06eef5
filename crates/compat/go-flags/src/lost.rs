//! Recognizes command lines of which a part was lost before the program started.
//!
//! In a shell, a backslash that is followed by a blank or a carriage return does not continue the
//! line. That character becomes an argument, or the end of the last one, and the command ends
//! there.

use super::{
    Invocation,
    exit::{Failure, Outcome},
    flag::Kind,
    misread,
    parse::long_flag,
    path_text,
};

/// The remedy for an argument that is blank or ends with a blank.
pub const BACKSLASH: &str = "remove any blank or carriage return after a backslash, because the \
                             shell then drops the rest of the command";

/// The dashes that web pages substitute for `--`.
pub const TYPOGRAPHIC_DASHES: [char; 3] = ['\u{2013}', '\u{2014}', '\u{2212}'];

/// Returns whether a word ends with an invisible character that a backslash may have quoted. A
/// backslash never quotes a newline.
pub fn ends_with_blank(word: &str) -> bool {
    word.ends_with(|c: char| c != '\n' && is_invisible(c))
}

/// Returns whether a word is nothing but such characters. An empty word is not blank.
pub fn is_blank(word: &str) -> bool {
    ends_with_blank(word) && word.chars().all(is_invisible)
}

pub(crate) fn is_invisible(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{200b}' | '\u{feff}')
}

/// Returns the message for a flag whose value is the last argument, and ends with a blank.
pub fn cut_after(flag: &str) -> String {
    format!("the command line ends with a blank after --{flag}; {BACKSLASH}")
}

/// Returns the message for a flag that became the value of `flag`, or a part of it. It omits the
/// value, which may be a password.
pub fn swallowed(flag: &str, other: &str) -> String {
    format!(
        "--{other} is not in effect, because it was read as part of the value of --{flag}; give \
         that flag a value, as in --{flag}=VALUE, and pass each flag as an argument of its own"
    )
}

/// The kinds of commands, which differ in what they refuse.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sort {
    /// A command that etcd has. It runs whenever etcd's would.
    Etcd,
    /// One of oxetcd's own that only reads. It runs if the last word ends with a blank.
    OwnRead,
    /// One of oxetcd's own that changes something. It refuses every sign of lost flags.
    OwnWrite,
}

/// The flags whose values may well end with a blank: credentials, and the script of `shell -c`.
const FREE_TEXT: [&str; 4] = ["user", "password", "auth-jwt-token", "command"];

/// Looks for signs of lost flags in `words`, which were parsed into `invocation`. The result is a
/// warning if the command may run anyway, and otherwise an error.
pub fn check<R>(
    invocation: &Invocation<R>,
    words: &[Vec<u8>],
    sort: Sort,
) -> Result<Option<String>, String> {
    let count = invocation.before_dash.unwrap_or(invocation.args.len());
    let args: Vec<String> = (0..count).map(|at| invocation.arg(at)).collect();

    // cobra rejects an argument that starts with a dash, and the command would ignore this one.
    let mut surplus = args.iter().skip(most_arguments(invocation.command().usage));
    if surplus.any(|arg| arg.len() > 1 && arg.starts_with('-')) {
        let command = path_text(&invocation.path);
        return Err(format!("{command} got a surplus argument that starts with a dash"));
    }

    let doubt = invocation.swallowed.map(|(flag, other)| swallowed(flag.name, other.name));
    let doubt = doubt.or_else(|| invocation.shed.map(misread::shed));
    let doubt = doubt.or_else(|| args.iter().find_map(|arg| doubtful_argument(invocation, arg)));
    match doubt {
        Some(doubt) if sort != Sort::Etcd => Err(doubt),
        doubt => Ok(check_last_word(invocation, words, sort)?.or(doubt)),
    }
}

/// Reports a last word that ends with a blank, in the same way as [`check`].
fn check_last_word<R>(
    invocation: &Invocation<R>,
    words: &[Vec<u8>],
    sort: Sort,
) -> Result<Option<String>, String> {
    let is_cut = words.last().is_some_and(|last| ends_with_blank(&String::from_utf8_lossy(last)));
    let flag = invocation.last_flag;
    let is_free_text = flag.is_some_and(|flag| FREE_TEXT.contains(&flag.name));
    if !is_cut || is_free_text || invocation.before_dash.is_some() {
        return Ok(None);
    }

    let cut = match flag {
        Some(flag) => cut_after(flag.name),
        None => format!("the command line ends with a blank; {BACKSLASH}"),
    };
    let message = format!("{cut}; if the blank is meant, add -- as the last argument");
    match (sort, flag.map(|flag| (flag.kind, flag.name))) {
        (Sort::OwnWrite, _) => Err(message),
        (Sort::OwnRead, _) => Ok(Some(message)),
        (Sort::Etcd, Some((Kind::Duration, _))) => Err(cut),
        // The entries of these lists are trimmed. Any other value keeps its blank.
        (Sort::Etcd, Some((Kind::List, _) | (_, "endpoints" | "initial-cluster"))) => Ok(Some(cut)),
        (Sort::Etcd, _) => Ok(None),
    }
}

/// Fails if there is an argument. An empty one, which an unset variable leaves, is allowed.
pub fn no_arguments<R>(invocation: &Invocation<R>) -> Outcome {
    if invocation.args.iter().all(Vec::is_empty) {
        return Ok(());
    }
    let command = path_text(&invocation.path);
    Err(Failure::bad_args(format!("{command} takes only flags, but got an argument")))
}

/// Returns an upper bound for the number of arguments that a usage line describes.
fn most_arguments(usage: &str) -> usize {
    if usage.contains("..") {
        return usize::MAX;
    }
    let placeholders = usage.split('(').next().unwrap_or(usage).replace("[options]", "");
    placeholders.matches(['<', '[']).count()
}

/// Returns why an argument is probably not meant as one.
fn doubtful_argument<R>(invocation: &Invocation<R>, arg: &str) -> Option<String> {
    if is_blank(arg) {
        return Some(format!("an argument is blank; {BACKSLASH}, or put -- before the argument"));
    }

    let flag = long_flag(&invocation.flags, arg.trim_start_matches(is_invisible))?;
    Some(format!(
        "an argument has a blank before --{}; {BACKSLASH}, or put -- before the argument",
        flag.name
    ))
}
