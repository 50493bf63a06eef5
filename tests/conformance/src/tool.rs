//! Our etcdctl, run against a member.

use std::{
    io::Write,
    path::PathBuf,
    process::{Command, Output, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
};

use anyhow::{Context, Result};

use crate::{PATIENCE, member::Member};

/// The executable of this build, whatever the one under test is.
pub fn oxetcd() -> Result<PathBuf> {
    cluster::binary::current_build()
}

/// Runs etcdctl with these words and this input.
pub fn etcdctl(member: &Member, words: &[&str], input: &[u8]) -> Result<Output> {
    let mut command = Command::new(oxetcd()?);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ETCDCTL_") {
            command.env_remove(name);
        }
    }
    command.envs(["ETCDCTL_DIAL_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT"].map(|name| (name, "60s")));
    command.args(["ctl", "--endpoints", &member.client_url()]).args(words);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("start etcdctl")?;
    // A tool that needs no input may have ended.
    let _ = child.stdin.take().context("stdin")?.write_all(input);
    // A command that waits for what never comes fails the test, not the machine.
    let id = libc::pid_t::try_from(child.id())?;
    let (done, wait) = mpsc::channel::<()>();
    let watchdog = std::thread::spawn(move || {
        if wait.recv_timeout(PATIENCE) == Err(RecvTimeoutError::Timeout) {
            // SAFETY: `kill` touches no memory.
            unsafe { libc::kill(id, libc::SIGKILL) };
        }
    });
    let output = child.wait_with_output();
    drop(done);
    watchdog.join().expect("the watchdog does not panic");
    Ok(output?)
}

/// What a command printed, errors and exit code included.
pub fn printed(output: &Output) -> String {
    let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    // The client's log has times in it.
    text.extend(errors.lines().filter(|line| !line.starts_with('{')).map(|l| format!("{l}\n")));
    match output.status.code() {
        Some(0) => {}
        code => text += &format!("exit {}\n", code.unwrap_or(-1)),
    }
    text
}
