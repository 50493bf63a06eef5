//! The plain lines with which a member ends its start if somebody is trying it out: on a terminal,
//! and without any settings.

use std::{
    env,
    ffi::OsString,
    io::{IsTerminal, stderr},
    path::{self, Path},
    time::Duration,
};

use go_text::quote::shell_word;
use member_runtime::handle::Handle;

/// The start has ended once nothing has been logged for this long. Several tasks log after the
/// member is ready, and the last of them, the first scrub, begins a second later.
const QUIET: Duration = Duration::from_millis(1250);
/// How often to wait for [`QUIET`], because clients can keep the log busy.
const WAITS_MAX: usize = 4;
const CONSOLE_URL: &str = "http://127.0.0.1:2382";
/// Under these names, the binary is one program, and its first argument cannot select another.
const PROGRAM_NAMES: [&str; 4] = ["etcd", "etcdctl", "etcdutl", "sh"];

/// Returns whether this start ends with the greeting. `args` begins with the program's name.
pub(crate) fn is_wanted(args: &[OsString]) -> bool {
    stderr().is_terminal() && !has_settings(args, env::vars_os())
}

/// A configuration file is named by a flag or a variable. An empty variable sets nothing.
fn has_settings(
    args: &[OsString],
    mut variables: impl Iterator<Item = (OsString, OsString)>,
) -> bool {
    args.len() > 1
        || variables
            .any(|(name, value)| name.to_string_lossy().starts_with("ETCD_") && !value.is_empty())
}

/// Prints the greeting once the member serves and has logged its start, unless it stops before.
pub(crate) async fn print(handle: Handle, endpoint: String, data_dir: String) {
    let started = async {
        handle.progress().wait_ready().await;
        wait_for_quiet_log().await;
    };
    tokio::select! {
        () = started => {}
        () = handle.progress().wait_stopping() => return,
    }

    let write = move || {
        let binary = env::current_exe().unwrap_or_else(|_| "oxetcd".into());
        logging::to_stderr(&text(&binary, &endpoint, Path::new(&data_dir)));
    };
    let _written = executor::blocking(write).await;
}

async fn wait_for_quiet_log() {
    for _ in 0..WAITS_MAX {
        let before = logging::lines_logged();
        tokio::time::sleep(QUIET).await;
        if logging::lines_logged() == before {
            return;
        }
    }
}

fn text(binary: &Path, endpoint: &str, data_dir: &Path) -> String {
    let data_dir = path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let data_dir = data_dir.display();
    let put = command(binary, "etcdctl", "put greeting hello");
    let get = command(binary, "etcdctl", "get greeting");
    let console = command(binary, "etcd", &format!("--listen-console-urls={CONSOLE_URL}"));
    format!(
        "\noxetcd is ready. Press Ctrl-C to stop it.\n\n  \
         Endpoint:        {endpoint}\n  \
         Data directory:  {data_dir}\n\n\
         In another terminal, write a key and read it:\n\n  {put}\n  {get}\n\n\
         For the web console, stop it, start it as follows, and open {CONSOLE_URL}:\n\n  \
         {console}\n\n"
    )
}

/// Returns a command line that runs `program`, which is `etcd` or `etcdctl`, from any directory.
fn command(binary: &Path, program: &str, arguments: &str) -> String {
    let sibling = binary.with_file_name(program);
    if !PROGRAM_NAMES.iter().any(|name| binary.ends_with(name)) {
        let selector = if program == "etcdctl" { " ctl" } else { "" };
        format!("{}{selector} {arguments}", word(binary))
    } else if sibling.is_file() {
        format!("{} {arguments}", word(&sibling))
    } else {
        format!(
            "bash -c {}",
            shell_word(&format!("exec -a {program} {} {arguments}", word(binary)))
        )
    }
}

/// Returns the word by which a shell finds a program: its name if `PATH` leads to it, or its path.
fn word(program: &Path) -> String {
    let name = program.file_name().unwrap_or_default();
    let directories = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&directories).map(|it| it.join(name)).find(|it| it.is_file());
    let shortest = if found.as_deref() == Some(program) { name } else { program.as_os_str() };
    shell_word(&shortest.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_flag_or_variable_of_the_server_is_a_setting() {
        let has = |args: &[&str], name: &str, value: &str| {
            let args: Vec<_> = args.iter().map(OsString::from).collect();
            has_settings(&args, std::iter::once((OsString::from(name), OsString::from(value))))
        };
        assert!(has(&["etcd", "--name=default"], "HOME", "/"));
        assert!(has(&["etcd"], "ETCD_CONFIG_FILE", "etcd.yml"));
        assert!(!has(&["etcd"], "ETCD_NAME", ""));
        assert!(!has(&["etcd"], "ETCDCTL_API", "3"));
    }

    #[test]
    fn the_client_is_named_in_a_way_that_the_binary_understands() {
        let dir = tempfile::tempdir().unwrap();
        let get = |name: &str| {
            let line = command(&dir.path().join(name), "etcdctl", "get k");
            line.replace(dir.path().to_str().unwrap(), "DIR")
        };
        assert_eq!(get("oxetcd"), "DIR/oxetcd ctl get k");
        assert_eq!(get("my etcd"), "'DIR/my etcd' ctl get k");
        assert_eq!(get("etcd"), "bash -c 'exec -a etcdctl DIR/etcd get k'");

        std::fs::write(dir.path().join("etcdctl"), "").unwrap();
        assert_eq!(get("etcd"), "DIR/etcdctl get k");
    }
}
