//! Decides whether the shell runs a command itself, and otherwise finds its program: this binary, a
//! file, or a built-in utility.

use std::{
    ffi::CStr,
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    tools,
    variables::{os, shown},
};

/// The first argument of an `sh` process that runs one of the [`tools`].
pub(crate) const AS_TOOL: &str = "--tool";
/// Names of this binary. They need no `PATH`.
const OWN: [&[u8]; 5] = [b"etcd", b"etcdctl", b"etcdutl", b"oxetcd", b"sh"];
/// The directories that are searched when `PATH` is not set.
const USUAL_PATH: &[u8] = b"/usr/local/bin:/usr/bin:/bin";

/// Finds a program in the directories of `path`, relative to `dir`. Fails if there is none, or if
/// it is a built-in utility that does not support the `arguments` (`None` when they are not known
/// yet).
pub(crate) fn checked(
    name: &[u8],
    arguments: Option<&[Vec<u8>]>,
    path: Option<&[u8]>,
    dir: &Path,
) -> Result<Command, String> {
    let file = if OWN.contains(&name) {
        own_file()
    } else if name.contains(&b'/') {
        Some(dir.join(os(name))).filter(|file| file.exists())
    } else {
        let places = path.unwrap_or(USUAL_PATH).split(|byte| *byte == b':');
        places.map(|place| dir.join(os(place)).join(os(name))).find(|file| is_executable(file))
    };
    let not_found = || format!("{}: not found", shown(name));
    let mut command;
    if let Some(file) = file {
        command = Command::new(file);
        command.arg0(os(name));
    } else {
        let tool = tools::named(name).ok_or_else(not_found)?;
        if let Some(arguments) = arguments {
            drop(tools::parse(tool, arguments)?);
        }
        command = Command::new(own_file().ok_or_else(not_found)?);
        command.arg0("sh").arg(AS_TOOL).arg(os(name));
    }
    command.args(arguments.unwrap_or_default().iter().map(|word| os(word)));
    Ok(command)
}

fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// Returns the path of this executable, even if `/proc` is not mounted.
fn own_file() -> Option<PathBuf> {
    std::env::current_exe().ok().or_else(|| {
        // SAFETY: `getauxval(AT_EXECFN)` returns 0 or the address of a C string that lives as long
        // as the process, and 0 is not dereferenced.
        let name = unsafe {
            let name = libc::getauxval(libc::AT_EXECFN) as *const libc::c_char;
            (!name.is_null()).then(|| CStr::from_ptr(name))
        };
        // A relative path is still valid, because this process never changes its working directory.
        std::path::absolute(os(name?.to_bytes())).ok()
    })
}

/// The exit code for a missing program or an unsupported option.
pub(crate) const NOT_FOUND: u8 = 127;

/// Commands that the shell runs itself. With a program as their argument, `command` and `exec`
/// start it.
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
            let [name, first] = [name, first].map(|word| shown(word));
            Err(format!("{name} {first} is not supported"))
        }
        _ => Ok(()),
    }
}
