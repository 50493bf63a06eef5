//! Finds the program of a name: this binary, a file, or a stand-in.

use std::{
    ffi::CStr,
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
};

use crate::{tools, variables::os};

/// The first argument of an `sh` that is to be one of [`tools`].
pub(crate) const AS_TOOL: &str = "--tool";
/// Names of this binary. They need no `PATH`.
const OWN: [&[u8]; 5] = [b"etcd", b"etcdctl", b"etcdutl", b"oxetcd", b"sh"];
/// The folders of programs without a `PATH`.
const USUAL_PATH: &[u8] = b"/usr/local/bin:/usr/bin:/bin";

/// Finds a program by the folders of `path`, seen from `folder`.
pub(crate) fn find(name: &[u8], path: Option<&[u8]>, folder: &Path) -> Option<Command> {
    let file = if OWN.contains(&name) {
        own_file()
    } else if name.contains(&b'/') {
        Some(folder.join(os(name))).filter(|file| file.exists())
    } else {
        let places = path.unwrap_or(USUAL_PATH).split(|byte| *byte == b':');
        places.map(|place| folder.join(os(place)).join(os(name))).find(|file| runs(file))
    };
    if file.is_none() && tools::named(name).is_some() {
        let mut command = Command::new(own_file()?);
        command.arg0("sh").arg(AS_TOOL).arg(os(name));
        return Some(command);
    }
    let mut command = Command::new(file?);
    command.arg0(os(name));
    Some(command)
}

fn runs(file: &Path) -> bool {
    file.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// Finds the file of this process, also in a root without `/proc`.
fn own_file() -> Option<PathBuf> {
    std::env::current_exe().ok().or_else(|| {
        // SAFETY: the entry is 0, or the address of a C string that lives as long as the process.
        let name = unsafe {
            let name = libc::getauxval(libc::AT_EXECFN) as *const libc::c_char;
            (!name.is_null()).then(|| CStr::from_ptr(name))
        };
        // The process itself never leaves the folder that it was started in.
        std::path::absolute(os(name?.to_bytes())).ok()
    })
}
