//! Finds the program for a name: this binary, a file, or a built-in utility.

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

/// Finds a program in the directories of `path`, relative to `dir`. Fails if there is none, or if it
/// is a built-in utility that does not support the `arguments` (`None` when they are not known yet).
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
