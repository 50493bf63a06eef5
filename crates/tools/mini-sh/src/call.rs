//! Decides from the words of a command whether the shell runs it itself or starts a program.

/// The exit code for a missing program or an unsupported option.
pub(crate) const NOT_FOUND: u8 = 127;

/// Commands that the shell runs itself. With a program as their argument, `command` and `exec` start it.
const BUILT_IN: [&[u8]; 8] =
    [b":", b"cd", b"command", b"exec", b"exit", b"export", b"set", b"unset"];

/// The program that a command starts.
pub(crate) struct Call<'a> {
    /// The `NAME=value` arguments of a leading `env`.
    pub(crate) exports: &'a [Vec<u8>],
    pub(crate) name: &'a [u8],
    pub(crate) arguments: &'a [Vec<u8>],
}

impl<'a> Call<'a> {
    /// Returns `None` for a built-in command.
    pub(crate) fn of(words: &'a [Vec<u8>]) -> Option<Call<'a>> {
        let (name, rest) = words.split_first()?;
        let plain = |name, arguments| Some(Call { exports: &[], name, arguments });
        match (&name[..], rest) {
            (b"export" | b"set", []) => plain(b"env", &[]),
            (b"command" | b"exec", [name, rest @ ..]) if !name.starts_with(b"-") => {
                plain(name, rest)
            }
            (b"env", [first, ..]) if !first.starts_with(b"-") => {
                let count = rest.iter().take_while(|word| word.contains(&b'=')).count();
                let (exports, rest) = rest.split_at(count);
                let (name, arguments) = rest.split_first().unwrap_or((name, &[]));
                Some(Call { exports, name, arguments })
            }
            (name, _) if BUILT_IN.contains(&name) => None,
            (name, _) => plain(name, rest),
        }
    }
}

/// Rejects the forms of built-in commands that a POSIX shell has and this one lacks.
pub(crate) fn check_built_in(words: &[Vec<u8>]) -> Result<(), String> {
    let Some((name, rest)) = words.split_first() else { return Ok(()) };
    match (&name[..], rest) {
        (b"exec", []) => Err("exec without a program is not supported".into()),
        (b":" | b"exit" | b"set", _) => Ok(()),
        (b"unset", [first, ..]) if first == b"-v" => Ok(()),
        (_, [first, ..]) if first.starts_with(b"-") => {
            let [name, first] = [name, first].map(|word| crate::variables::shown(word));
            Err(format!("{name} {first} is not supported"))
        }
        _ => Ok(()),
    }
}
